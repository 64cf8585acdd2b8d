package meta

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"warren/internal/safetext"
	"warren/mq"
)

// Audit is an audit log record: one change and the user who requested it. Audits are stored as settings,
// which nodes of every feature level can read. A change and its audit are in the same log entry, so they
// commit atomically.
type Audit struct {
	TimeMs  int64  `json:"timestamp"` // by the clock of the node that received the request
	User    string `json:"user"`
	Address string `json:"address,omitempty"`
	Via     string `json:"via"`    // amqp, stomp, http or ctl
	Action  string `json:"action"` // for example queue.declare
	VHost   string `json:"vhost,omitempty"`
	Name    string `json:"name,omitempty"`
	Detail  string `json:"detail,omitempty"`
	Others  int    `json:"others,omitempty"` // number of other changes in the same vhost and entry
}

// storedAudit is the JSON value of an audit's setting. A log entry has at most one.
type storedAudit struct {
	Audit
	// Elsewhere summarizes the entry's changes in other vhosts, without time and author.
	Elsewhere []Audit `json:"elsewhere,omitempty"`
}

const (
	auditPrefix = "audit:"
	// AuditsKept is the number of recent audits that are retained.
	AuditsKept = 500
	// Finding the oldest audits costs more than recording a change, so only about one change in pruneInterval
	// also deletes old audits, up to pruneBatch at a time.
	pruneInterval = 32
	pruneBatch    = 2 * pruneInterval
	// auditDetailMax is the maximum length of Detail.
	auditDetailMax = 500
)

// Put returns the operation that stores the audit. Audits sort by time and then by number, which must be
// unique for that time. otherVHosts holds the changes that the same log entry makes in other vhosts.
func (a Audit) Put(number uint64, otherVHosts ...Audit) SettingPut {
	stored := storedAudit{Audit: a.sanitized()}
	for _, other := range otherVHosts[:min(len(otherVHosts), AuditsKept-1)] {
		stored.Elsewhere = append(stored.Elsewhere, other.sanitized())
	}
	b, _ := json.Marshal(stored) // cannot fail for strings and numbers
	return SettingPut{Name: fmt.Sprintf("%s%016x%016x", auditPrefix, a.TimeMs, number), Value: string(b)}
}

func (a Audit) sanitized() Audit {
	a.Detail = safetext.Redact(a.Detail) // arguments can hold URLs
	if len(a.Detail) > auditDetailMax {
		a.Detail = strings.ToValidUTF8(a.Detail[:auditDetailMax], "") + "…"
	}
	return a
}

// permanentMark begins the detail of a removal that has bypassed the trash. It comes first, because details are truncated.
const permanentMark = "permanent"

// MarkPermanent returns the detail of an audit or an event, for a removal that has bypassed the trash. Only the node
// that receives the request calls it: replicas store the text as it is.
func MarkPermanent(detail string) string {
	if detail == "" {
		return permanentMark
	}
	return permanentMark + "; " + detail
}

// UnmarkPermanent returns a detail without the addition of MarkPermanent.
func UnmarkPermanent(detail string) string {
	if detail == permanentMark {
		return ""
	}
	return strings.TrimPrefix(detail, permanentMark+"; ")
}

// IsVHostLimits reports whether the audit is about the limits of a vhost.
func (a Audit) IsVHostLimits() bool {
	return strings.HasPrefix(a.Action, "parameter.") && a.Detail == "" && strings.HasPrefix(a.Name, vhostLimitsPrefix) // a component's parameter has a Detail
}

// withLimitsVHost sets the VHost of an audit of vhost limits, from the setting's name.
func (a Audit) withLimitsVHost() Audit {
	if a.IsVHostLimits() {
		a.VHost = strings.TrimPrefix(a.Name, vhostLimitsPrefix)
	}
	return a
}

// Audits returns the latest AuditsKept audits, newest first.
func (v *View) Audits() (audits []Audit) {
	for _, s := range slices.Backward(slices.Collect(valuesOf(&v.settings, []byte(auditPrefix)))) {
		var stored storedAudit
		if len(audits) >= AuditsKept || json.Unmarshal([]byte(s.Value), &stored) != nil {
			continue
		}
		for _, a := range slices.Backward(stored.Elsewhere) {
			a.TimeMs, a.User, a.Address, a.Via = stored.TimeMs, stored.User, stored.Address, stored.Via
			audits = append(audits, a)
		}
		audits = append(audits, stored.withLimitsVHost()) // older releases stored limits without a vhost
	}
	return audits[:min(len(audits), AuditsKept)]
}

// PruneAudits returns the operations that delete excess audits, to be proposed with an audited change. random
// is any random number. It decides whether this change prunes at all, and which audits it deletes, so that
// concurrent changes rarely delete the same ones.
func (v *View) PruneAudits(random uint64) (ops []Op) {
	if random%pruneInterval != 0 || sizeOf(&v.settings) <= AuditsKept {
		return nil
	}
	var names []string
	for s := range valuesOf(&v.settings, []byte(auditPrefix)) {
		names = append(names, s.Name)
	}
	excess := names[:max(0, len(names)-AuditsKept)]
	for i := range min(len(excess), pruneBatch) {
		at := (random/pruneInterval + uint64(i)) % uint64(len(excess))
		ops = append(ops, SettingDelete{Name: excess[at]})
	}
	return ops
}

// AuditOf returns the audit for a requested operation. ok is false if the operation is not audited, for
// example because its object lasts no longer than a connection or a node.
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
		if op.Name == TrashRetentionSetting {
			ms, _ := strconv.ParseInt(op.Value, 10, 64)
			return Audit{Action: "trash.retention", Detail: mq.Duration(ms).String()}, true
		}
		if op.Name == replicaCountSetting {
			return Audit{Action: "cluster.replicas", Name: op.Value}, true
		}
		return Audit{Action: "parameter.set", Name: op.Name}.withLimitsVHost(), isAuditedSetting(op.Name) // omits the value, which may be secret
	case SettingDelete:
		return Audit{Action: "parameter.clear", Name: op.Name}.withLimitsVHost(), isAuditedSetting(op.Name)
	case ExchangeDeclare:
		a = Audit{Action: "exchange.declare", VHost: op.VHost, Name: op.Name, Detail: op.Type + " " + formatTable(op.Args)}
	case ExchangeDeclareWithQueue:
		return v.AuditOf(op.ExchangeDeclare)
	case ExchangeDelete:
		a = Audit{Action: "exchange.delete", VHost: op.VHost, Name: op.Name}
	case QueueDeclare:
		a = Audit{Action: "queue.declare", VHost: op.VHost, Name: op.Name, Detail: formatTable(op.Args)}
		return a, op.Owner == 0
	case QueueDelete:
		q := v.Queue(op.VHost, op.Name)
		return Audit{Action: "queue.delete", VHost: op.VHost, Name: op.Name}, q != nil && q.Owner == 0
	case QueuePause: // also of a transient queue, because only operators request it
		a = op.audit()
	case QueueChange:
		return v.auditOfChange(op)
	case QueueAccept:
		return Audit{Action: "queue.finish_change", VHost: op.VHost, Name: op.Name}, len(op.Former) == 0
	case Bind:
		return v.auditOfBinding("bind", &op.Binding)
	case Unbind:
		return v.auditOfBinding("unbind", &op.Binding)
	default:
		return auditOfParameter(op)
	}
	return a, true
}

// isAuditedSetting reports whether changes of a setting are audited. Internal settings, which change only as
// part of another request, are not.
func isAuditedSetting(setting string) bool {
	return !IsSessionSetting(setting) && setting != clockAheadSetting && !IsRestoringSetting(setting) && !strings.HasPrefix(setting, forgottenPrefix) &&
		!strings.HasPrefix(setting, userAbsentPrefix) && !strings.HasPrefix(setting, userNamePrefix) && !strings.HasPrefix(setting, zonePrefix)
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

func formatTable(t mq.Table) string {
	var pairs []string
	t, _ = CutGiven(t)
	for _, f := range t {
		pairs = append(pairs, fmt.Sprintf("%s: %v", f.Key, f.Value))
	}
	return strings.Join(pairs, ", ")
}
