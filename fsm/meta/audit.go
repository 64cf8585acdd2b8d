package meta

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"warren/internal/safetext"
	"warren/mq"
)

// Audit says who changed what. Audits are kept as settings, which members of every level can
// read. The entry that makes a change has its audit, too: there is none without the other.
type Audit struct {
	TimeMs  int64  `json:"timestamp"` // by the clock of the node that was asked
	User    string `json:"user"`
	Address string `json:"address,omitempty"`
	Via     string `json:"via"`    // amqp, stomp, http or ctl
	Action  string `json:"action"` // as queue.declare
	VHost   string `json:"vhost,omitempty"`
	Name    string `json:"name,omitempty"`
	Detail  string `json:"detail,omitempty"`
	Others  int    `json:"others,omitempty"` // changes in the same vhost that were made together with this one
}

// storedAudit is the value of an audit's setting: one for each entry of the log.
type storedAudit struct {
	Audit
	// Elsewhere sums up the entry's changes in other vhosts, without time and author. Older releases ignore it.
	Elsewhere []Audit `json:"elsewhere,omitempty"`
}

const (
	auditPrefix = "audit:"
	// AuditsKept is how many audits are known: the latest.
	AuditsKept = 500
	// pruneInterval is how many changes there are, about, to one that makes room, for at most
	// pruneBatch audits: to find the oldest takes longer than to note a change.
	pruneInterval = 32
	pruneBatch    = 2 * pruneInterval
	// auditDetailMax is how many bytes of a change are shown.
	auditDetailMax = 500
)

// Put is the operation that keeps an audit. Audits are in the order of their time, and then of
// number, which no other of the same time may have. elsewhere are changes that the same author
// made at the same time in other vhosts.
func (a Audit) Put(number uint64, elsewhere ...Audit) SettingPut {
	stored := storedAudit{Audit: a.sanitized()}
	for _, other := range elsewhere[:min(len(elsewhere), AuditsKept-1)] {
		stored.Elsewhere = append(stored.Elsewhere, other.sanitized())
	}
	b, _ := json.Marshal(stored) // texts and numbers, which have a JSON form
	return SettingPut{Name: fmt.Sprintf("%s%016x%016x", auditPrefix, a.TimeMs, number), Value: string(b)}
}

func (a Audit) sanitized() Audit {
	a.Detail = safetext.Redact(a.Detail) // arguments can hold URLs
	if len(a.Detail) > auditDetailMax {
		a.Detail = strings.ToValidUTF8(a.Detail[:auditDetailMax], "") + "…"
	}
	return a
}

// OfLimits reports whether the audit is about the limits of a vhost.
func (a Audit) OfLimits() bool {
	return strings.HasPrefix(a.Action, "parameter.") && a.Detail == "" && strings.HasPrefix(a.Name, vhostLimitsPrefix) // a component is a Detail
}

// withLimitsVHost sets the vhost of an audit of limits, which is part of the setting's name.
func (a Audit) withLimitsVHost() Audit {
	if a.OfLimits() {
		a.VHost = strings.TrimPrefix(a.Name, vhostLimitsPrefix)
	}
	return a
}

// Audits are the latest AuditsKept, the latest first.
func (v *View) Audits() (all []Audit) {
	for _, s := range slices.Backward(slices.Collect(v.settings.each([]byte(auditPrefix)))) {
		var stored storedAudit
		if len(all) >= AuditsKept || json.Unmarshal([]byte(s.Value), &stored) != nil {
			continue
		}
		for _, a := range slices.Backward(stored.Elsewhere) {
			a.TimeMs, a.User, a.Address, a.Via = stored.TimeMs, stored.User, stored.Address, stored.Via
			all = append(all, a)
		}
		all = append(all, stored.withLimitsVHost()) // older releases stored limits without a vhost
	}
	return all[:min(len(all), AuditsKept)]
}

// ForgetAudits are the operations that make room for audits, and belong to a change that
// has one. chance is any number. Many clients can change something at once, and know
// nothing of each other's changes: few of them make room, and each forgets others.
func (v *View) ForgetAudits(random uint64) (ops []Op) {
	if random%pruneInterval != 0 || v.settings.len() <= AuditsKept {
		return nil
	}
	var names []string
	for s := range v.settings.each([]byte(auditPrefix)) {
		names = append(names, s.Name)
	}
	excess := names[:max(0, len(names)-AuditsKept)]
	for i := range min(len(excess), pruneBatch) {
		at := (random/pruneInterval + uint64(i)) % uint64(len(excess))
		ops = append(ops, SettingDelete{Name: excess[at]})
	}
	return ops
}

// AuditOf describes an operation that somebody asked for; false for one that is not noted,
// since what it makes or removes lasts no longer than a connection or a node.
func (v *View) AuditOf(op Op) (a Audit, ok bool) {
	switch op := op.(type) {
	case VHostPut:
		a = Audit{Action: "vhost.put", VHost: op.Name}
	case VHostDelete:
		a = Audit{Action: "vhost.delete", VHost: op.Name}
	case UserPut:
		a = Audit{Action: "user.put", Name: op.Name, Detail: "tags: " + strings.Join(op.Tags, " ")}
	case UserAdd:
		a = Audit{Action: "user.add", Name: op.Name, Detail: "tags: " + strings.Join(op.Tags, " ")}
	case UserPassword:
		a = Audit{Action: "user.password", Name: op.Name}
	case PasswordRotate:
		a = Audit{Action: "user.password", Name: op.Name, Detail: "the old one counts, too"}
	case OldPasswordPut:
		a = Audit{Action: "user.old_password", Name: op.User, Detail: "taken away"}
		if op.Hash != "" {
			a.Detail = "counts beside the present one"
		}
	case UserTags:
		a = Audit{Action: "user.tags", Name: op.Name, Detail: strings.Join(op.Tags, " ")}
	case UserDelete:
		a = Audit{Action: "user.delete", Name: op.Name}
	case PermissionSet:
		a = Audit{Action: "permission.set", VHost: op.VHost, Name: op.User, Detail: fmt.Sprintf("configure %q, write %q, read %q", op.Configure, op.Write, op.Read)}
	case PermissionClear:
		a = Audit{Action: "permission.clear", VHost: op.VHost, Name: op.User}
	case TopicPermissionSet:
		a = Audit{Action: "topic_permission.set", VHost: op.VHost, Name: op.User, Detail: fmt.Sprintf("exchange %q, write %q, read %q", op.Exchange, op.Write, op.Read)}
	case TopicPermissionClear:
		a = Audit{Action: "topic_permission.clear", VHost: op.VHost, Name: op.User, Detail: op.Exchange}
	case PolicySet:
		a = Audit{Action: "policy.set", VHost: op.VHost, Name: op.Name, Detail: fmt.Sprintf("pattern %q, %s", op.Pattern, formatTable(op.Definition))}
	case PolicyClear:
		a = Audit{Action: "policy.clear", VHost: op.VHost, Name: op.Name}
	case TracingSet:
		a = Audit{Action: "tracing.set", VHost: op.VHost, Detail: fmt.Sprint(op.On)}
	case NodeRemove:
		a = Audit{Action: "node.remove", Name: string(op.ID)}
	case SettingPut:
		return Audit{Action: "parameter.set", Name: op.Name}.withLimitsVHost(), isAudited(op.Name) // without its value, which may have a secret
	case SettingDelete:
		return Audit{Action: "parameter.clear", Name: op.Name}.withLimitsVHost(), isAudited(op.Name)
	case ExchangeDeclare:
		a = Audit{Action: "exchange.declare", VHost: op.VHost, Name: op.Name, Detail: op.Type + " " + formatTable(op.Args)}
	case ExchangeDeclareKeeping:
		return v.AuditOf(op.ExchangeDeclare)
	case ExchangeDelete:
		a = Audit{Action: "exchange.delete", VHost: op.VHost, Name: op.Name}
	case QueueDeclare:
		a = Audit{Action: "queue.declare", VHost: op.VHost, Name: op.Name, Detail: formatTable(op.Args)}
		return a, op.Owner == 0
	case QueueDelete:
		q := v.Queue(op.VHost, op.Name)
		return Audit{Action: "queue.delete", VHost: op.VHost, Name: op.Name}, q != nil && q.Owner == 0
	case Bind:
		return v.auditOfBinding("bind", &op.Binding)
	case Unbind:
		return v.auditOfBinding("unbind", &op.Binding)
	default:
		return auditOfParameter(op)
	}
	return a, true
}

// isAudited reports whether a setting is one that somebody asks for, and no part of something else.
func isAudited(setting string) bool {
	return setting != SessionKey && !IsRestoring(setting) && !strings.HasPrefix(setting, forgottenPrefix) &&
		!strings.HasPrefix(setting, userAbsentPrefix)
}

func (v *View) auditOfBinding(verb string, b *Binding) (a Audit, ok bool) {
	a = Audit{Action: "queue." + verb, VHost: b.VHost, Name: b.Destination, Detail: fmt.Sprintf("exchange %q, key %q", b.Source, b.Key)}
	if b.ToExchange {
		a.Action = "exchange." + verb
		return a, true
	}
	q := v.Queue(b.VHost, b.Destination)
	return a, q != nil && q.Owner == 0
}

// formatTable is a table for people.
func formatTable(t mq.Table) string {
	var all []string
	t, _ = CutGiven(t)
	for _, f := range t {
		all = append(all, fmt.Sprintf("%s: %v", f.Key, f.Value))
	}
	return strings.Join(all, ", ")
}
