package command

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"warren/broker/route/address"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/internal/sortby"
	"warren/management/api"
	"warren/mq"
)

func (t explainTask) previewPolicy(ctx context.Context) (r api.Reply, err error) {
	p, err := t.parsePolicy()
	if err != nil {
		return r, err
	}
	p.Operator = t.Options["operator"] != ""
	op := meta.PolicySet{Policy: p}
	if err := t.metadata.CheckChange(op); err != nil {
		return r, err
	}
	return t.previewPolicyChange(ctx, op)
}

func (t explainTask) previewClearPolicy(ctx context.Context) (api.Reply, error) {
	op := meta.PolicyClear{VHost: t.VHost, Name: t.arg(0), Operator: t.Options["operator"] != ""}
	kind, find := "policy", t.view.Unfiltered().Policy
	if op.Operator {
		kind, find = "operator policy", t.view.Unfiltered().OperatorPolicy
	}
	if find(op.VHost, op.Name) == nil {
		return api.Reply{}, api.Refused(api.ExitUnavailable, "%s '%s' does not exist in vhost '%s'", kind, op.Name, op.VHost)
	}
	return t.previewPolicyChange(ctx, op)
}

func policyPreviewColumns() []Term {
	return []Term{
		{"type", "queue or exchange"},
		{"name", "Name of the queue or exchange"},
		{"policy_before", "Policy that applies at present"},
		{"policy_after", "Policy that would apply"},
		{"key", "Argument that would change"},
		{"before", "Present value"},
		{"after", "New value"},
		{"removes", "Messages that the queue would lose, in its first row"},
	}
}

func (t explainTask) previewPolicyChange(ctx context.Context, op meta.Op) (r api.Reply, err error) {
	changes, err := PreviewPolicy(ctx, t.explainer, t.view.Unfiltered(), op)
	for _, c := range changes {
		row := api.Row{"type": c.Type, "name": c.Name, "policy_before": c.Before, "policy_after": c.After}
		row["removes"] = cmp.Or(c.Removals.describe(), "none")
		if len(c.Arguments) == 0 {
			r.Rows = append(r.Rows, row)
		}
		for _, a := range c.Arguments {
			argumentRow := maps.Clone(row)
			argumentRow["key"], argumentRow["before"], argumentRow["after"] = a.Key, a.Before, a.After
			r.Rows = append(r.Rows, argumentRow)
			row["removes"] = ""
		}
	}
	if err == nil && len(changes) == 0 {
		r.Warning = "no queue or exchange would change. Check the pattern, the vhost, and whether a policy with a higher priority applies."
	}
	total := SumRemovals(changes).describe()
	if total != "" {
		r.Warning = "messages that this change would remove: " + total
	}
	return r, err
}

// PolicyRemovals counts the messages that a policy change would remove from one or more queues. See api.Forecast.
type PolicyRemovals struct {
	Deleted       int64 `json:"deleted,omitempty"`
	DeadLettered  int64 `json:"dead_lettered,omitempty"`
	Estimated     bool  `json:"estimated,omitempty"`
	Exhausted     int64 `json:"exhausted,omitempty"`
	Expiring      int64 `json:"expiring,omitempty"`
	UnknownQueues int64 `json:"unknown_queues,omitempty"`

	remark string // about the dead-letter exchange; it continues the phrase for Deleted or DeadLettered
}

// removalsOf interprets the forecast for a queue of the proposed View.
func removalsOf(proposed *meta.View, q *meta.Queue, forecasts map[mq.QueueID]api.Forecast) PolicyRemovals {
	f, known := forecasts[q.ID]
	if !known {
		return PolicyRemovals{UnknownQueues: 1}
	}
	r := PolicyRemovals{Estimated: f.Estimated, Exhausted: f.Exhausted, Expiring: f.Expiring}
	kept, remark := predictDeadLetters(proposed, q)
	if f.Removed > 0 {
		r.remark = remark
	}
	if kept {
		r.DeadLettered = f.Removed
	} else {
		r.Deleted = f.Removed
	}
	return r
}

// predictDeadLetters reports whether the dead letters of a queue can reach another queue, with the condition or the obstacle.
func predictDeadLetters(v *meta.View, q *meta.Queue) (kept bool, remark string) {
	rules := arguments.RulesOf(q)
	if !rules.DeadLetter || q.IsStream() {
		return false, ""
	}
	missingExchange, missingQueue := address.MissingDeadLetterTarget(v, q)
	exchange, _ := q.EffectiveArgs().String(arguments.DeadLetterExchange)
	switch {
	case rules.NeverDropped:
		return true, ""
	case missingExchange != "":
		return false, ", because the dead-letter exchange does not exist"
	case missingQueue != "":
		return false, ", because the dead-letter queue does not exist"
	case !hasDestinations(v, q.VHost, exchange):
		return false, ", because the dead-letter exchange has no bindings"
	case exchange == "" || v.Exchange(q.VHost, exchange).Type == "fanout":
		return true, ""
	}
	return true, ", but lost unless a binding matches them"
}

// hasDestinations reports whether an existing exchange can route any message.
func hasDestinations(v *meta.View, vhost, exchange string) bool {
	if exchange == "" {
		return true
	}
	for range v.BindingsFrom(vhost, exchange) {
		return true
	}
	_, hasAlternate := v.Exchange(vhost, exchange).EffectiveArgs().String(exchangePolicyKey)
	return hasAlternate
}

// SumRemovals returns the total of all changes.
func SumRemovals(changes []PolicyChange) (sum PolicyRemovals) {
	for _, c := range changes {
		sum.Deleted += c.Removals.Deleted
		sum.DeadLettered += c.Removals.DeadLettered
		sum.Estimated = sum.Estimated || c.Removals.Estimated
		sum.Exhausted += c.Removals.Exhausted
		sum.Expiring += c.Removals.Expiring
		sum.UnknownQueues += c.Removals.UnknownQueues
	}
	return sum
}

func (r PolicyRemovals) weight() int64 {
	return r.Deleted + r.DeadLettered + r.Exhausted + r.Expiring + r.UnknownQueues
}

// describe returns "" if nothing would be removed.
func (r PolicyRemovals) describe() string {
	var parts []string
	add := func(n int64, format string) {
		if n > 0 {
			parts = append(parts, fmt.Sprintf(format, n))
		}
	}
	about := ""
	if r.Estimated {
		about = "about "
	}
	add(r.Deleted, about+"%d deleted at once"+r.remark)
	add(r.DeadLettered, about+"%d dead-lettered at once"+r.remark)
	add(r.Exhausted, "%d already over the delivery limit")
	add(r.Expiring, "%d deleted with their queue if it stays unused")
	add(r.UnknownQueues, "unknown for %d of the queues, whose leader did not respond")
	return strings.Join(parts, "; ")
}

// PolicyChange is the effect of a policy change on one queue or exchange.
type PolicyChange struct {
	Type      string           `json:"type"` // queue or exchange
	Name      string           `json:"name"`
	Before    string           `json:"policy_before"` // the applicable policy; "" for none
	After     string           `json:"policy_after"`
	Arguments []ArgumentChange `json:"arguments"`
	Removals  PolicyRemovals   `json:"removals,omitzero"`
}

// ArgumentChange is an effective argument before and after a change; nil means unset.
type ArgumentChange struct {
	Key    string `json:"key"`
	Before any    `json:"before"`
	After  any    `json:"after"`
}

// exchangePolicyKey is the only policy key that applies to exchanges. All others apply to queues.
const exchangePolicyKey = "alternate-exchange"

// PreviewPolicy returns the effects of setting or clearing a policy, beginning with the queues that lose the most
// messages. It omits exchanges for which only the policy's name changes.
func PreviewPolicy(ctx context.Context, e Explainer, v *meta.View, op meta.Op) (policyChanges []PolicyChange, err error) {
	vhost, operator := "", false
	switch op := op.(type) {
	case meta.PolicySet:
		vhost, operator = op.VHost, op.Operator
	case meta.PolicyClear:
		vhost, operator = op.VHost, op.Operator
	}
	next, r := v.With(op)
	if err := r.Error(); err != nil {
		return nil, err
	}
	var queues []*meta.Queue // one for each of policyChanges
	for q := range next.EachQueue(vhost) {
		old := v.Queue(vhost, q.Name)
		before, after := old.Policy(), q.Policy()
		if operator {
			before, after = old.OperatorPolicy(), q.OperatorPolicy()
		}
		if before != after {
			changes := argumentChanges(old.EffectiveArgs(), q.EffectiveArgs())
			changes = slices.DeleteFunc(changes, func(a ArgumentChange) bool { return a.Key == "x-"+exchangePolicyKey })
			policyChanges = append(policyChanges, PolicyChange{"queue", q.Name, policyName(before), policyName(after), changes, PolicyRemovals{}})
			queues = append(queues, q)
		}
	}
	forecasts := e.Forecast(ctx, v, queues)
	for i, q := range queues {
		policyChanges[i].Removals = removalsOf(next, q, forecasts)
	}
	sortby.StableFunc(policyChanges, func(a, b PolicyChange) int { return cmp.Compare(b.Removals.weight(), a.Removals.weight()) })
	for x := range next.EachExchange(vhost) {
		old := v.Exchange(vhost, x.Name)
		if old.Policy() == x.Policy() {
			continue
		}
		changes := argumentChanges(old.EffectiveArgs(), x.EffectiveArgs())
		changes = slices.DeleteFunc(changes, func(a ArgumentChange) bool { return a.Key != exchangePolicyKey })
		if len(changes) > 0 {
			policyChanges = append(policyChanges, PolicyChange{"exchange", x.Name, policyName(old.Policy()), policyName(x.Policy()), changes, PolicyRemovals{}})
		}
	}
	return policyChanges, nil
}

// argumentChanges returns the arguments that differ, sorted by key.
func argumentChanges(oldArgs, newArgs mq.Table) []ArgumentChange {
	before, after := api.Object(oldArgs), api.Object(newArgs)
	keys := maps.Clone(before)
	maps.Copy(keys, after)
	changes := []ArgumentChange{}
	for key := range keys {
		if !reflect.DeepEqual(before[key], after[key]) {
			changes = append(changes, ArgumentChange{key, before[key], after[key]})
		}
	}
	sortby.Func(changes, func(a, b ArgumentChange) int { return cmp.Compare(a.Key, b.Key) })
	return changes
}
