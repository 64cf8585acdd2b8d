package command

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/column"
	"warren/management/definitions"
	"warren/mq"
	"warren/mq/queuearg"
)

// PolicyChange is the effect of a policy change on one queue or exchange.
type PolicyChange struct {
	Type      string           `json:"type"` // queue or exchange
	VHost     string           `json:"vhost"`
	Name      string           `json:"name"`
	Before    string           `json:"policy_before"` // the applicable policy; "" for none
	After     string           `json:"policy_after"`
	Arguments []ArgumentChange `json:"arguments"`
	Removals  PolicyRemovals   `json:"removals,omitzero"`
	// DisplacesDeadLettering is set if the queue loses the dead-letter exchange of a policy that still exists.
	DisplacesDeadLettering bool `json:"displaces_dead_lettering,omitempty"`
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
func PreviewPolicy(ctx context.Context, e Explainer, v *meta.View, op meta.Op) ([]PolicyChange, error) {
	next, r := v.With(op)
	if err := r.Error(); err != nil {
		return nil, err
	}

	vhost := ""
	switch op := op.(type) {
	case meta.PolicySet:
		vhost = op.VHost
	case meta.PolicyClear:
		vhost = op.VHost
	}
	return comparePolicies(ctx, e, v, next, []string{vhost}), nil
}

// PreviewImport is PreviewPolicy for all policies of an import. An import sets them before it declares anything, so the
// exchanges and bindings of the file do not save the dead letters that a new limit causes at once.
func PreviewImport(ctx context.Context, e Explainer, v *meta.View, plan *definitions.Plan) ([]PolicyChange, error) {
	next, vhosts := v, map[string]bool{}
	for _, p := range plan.Policies() {
		if v.VHost(p.VHost) == nil { // it has no queues yet
			continue
		}

		var r meta.Result
		next, r = next.With(meta.PolicySet{Policy: p})
		if err := cmp.Or(r.Error(), ctx.Err()); err != nil {
			return nil, err
		}
		vhosts[p.VHost] = true
	}
	return comparePolicies(ctx, e, v, next, slices.Sorted(maps.Keys(vhosts))), nil
}

// comparePolicies returns the changes from v to next, which differ only in the policies of the given vhosts.
func comparePolicies(ctx context.Context, e Explainer, v, next *meta.View, vhosts []string) (changes []PolicyChange) {
	var queues []*meta.Queue // one for each of changes
	for _, vhost := range vhosts {
		for q := range next.EachQueue(vhost) {
			if c, isChanged := compareQueue(v.Queue(vhost, q.Name), q, next); isChanged {
				changes, queues = append(changes, c), append(queues, q)
			}
		}
	}

	forecasts := e.Forecast(ctx, v, queues)
	for i, q := range queues {
		changes[i].Removals = removalsOf(next, q, forecasts)
	}
	slices.SortStableFunc(changes, compareDamage)

	for _, vhost := range vhosts {
		for x := range next.EachExchange(vhost) {
			if c, isChanged := compareExchange(v.Exchange(vhost, x.Name), x); isChanged {
				changes = append(changes, c)
			}
		}
	}
	return changes
}

// compareDamage puts the greater damage first.
func compareDamage(a, b PolicyChange) int {
	switch {
	case a.Removals.weight() != b.Removals.weight():
		return cmp.Compare(b.Removals.weight(), a.Removals.weight())
	case a.DisplacesDeadLettering == b.DisplacesDeadLettering:
		return 0
	case a.DisplacesDeadLettering:
		return -1
	}
	return 1
}

// compareQueue compares two records of a queue, of which q is from next.
func compareQueue(old, q *meta.Queue, next *meta.View) (_ PolicyChange, isChanged bool) {
	if slices.Equal(old.Policies(), q.Policies()) {
		return PolicyChange{}, false
	}

	before, after := old.Policy(), q.Policy()
	if before == after {
		before, after = old.OperatorPolicy(), q.OperatorPolicy()
	}
	if before == after {
		before, after = findLackingPolicy(old, q), findLackingPolicy(q, old)
	}

	changes := argumentChanges(old.EffectiveArgs(), q.EffectiveArgs())
	changes = slices.DeleteFunc(changes, func(a ArgumentChange) bool { return a.Key == "x-"+exchangePolicyKey })
	return PolicyChange{
		Type:                   "queue",
		VHost:                  q.VHost,
		Name:                   q.Name,
		Before:                 column.PolicyName(before),
		After:                  column.PolicyName(after),
		Arguments:              changes,
		DisplacesDeadLettering: displacesDeadLettering(old, q, next),
	}, true
}

// findLackingPolicy returns a policy of q that other lacks, or nil.
func findLackingPolicy(q, other *meta.Queue) *meta.Policy {
	for _, p := range q.Policies() {
		if !slices.Contains(other.Policies(), p) {
			return p
		}
	}
	return nil
}

// displacesDeadLettering reports whether a queue loses its dead-letter exchange only because another policy takes
// precedence. People expect policies to add up. If they edit or delete the policy that names the exchange, they know.
func displacesDeadLettering(old, q *meta.Queue, next *meta.View) bool {
	displaced := old.Policy()
	losesExchange := !q.IsStream() && arguments.RulesOf(old).DeadLetter && !arguments.RulesOf(q).DeadLetter
	if displaced == nil || !losesExchange {
		return false
	}

	present := next.Policy(q.VHost, displaced.Name)
	stillMatches := present != nil && present.Matches(meta.KindOf(q.Args), q.Name)
	return stillMatches && present != q.Policy()
}

func compareExchange(old, x *meta.Exchange) (_ PolicyChange, isChanged bool) {
	if old.Policy() == x.Policy() {
		return PolicyChange{}, false
	}

	changes := argumentChanges(old.EffectiveArgs(), x.EffectiveArgs())
	changes = slices.DeleteFunc(changes, func(a ArgumentChange) bool { return a.Key != exchangePolicyKey })
	return PolicyChange{
		Type:      "exchange",
		VHost:     x.VHost,
		Name:      x.Name,
		Before:    column.PolicyName(old.Policy()),
		After:     column.PolicyName(x.Policy()),
		Arguments: changes,
	}, len(changes) > 0
}

// describeDisplacements returns one sentence for each pair of policies of which one displaces the other's dead-letter exchange.
func describeDisplacements(changes []PolicyChange) (sentences []string) {
	type pair struct{ vhost, before, after string }
	var pairs []pair
	queues := map[pair][]string{}
	for _, c := range changes {
		if !c.DisplacesDeadLettering {
			continue
		}
		p := pair{c.VHost, c.Before, c.After}
		if queues[p] == nil {
			pairs = append(pairs, p)
		}
		queues[p] = append(queues[p], c.Name)
	}

	for _, p := range pairs {
		affected := fmt.Sprintf("queue '%s'", queues[p][0])
		if others := len(queues[p]) - 1; others > 0 {
			affected += fmt.Sprintf(" and %d more", others)
		}
		sentences = append(sentences, fmt.Sprintf("policy '%s' would displace the dead-letter exchange of policy '%s' from %s in vhost '%s'. "+
			"Only one policy applies to a queue, so put all keys into one, or set limits with an operator policy.", p.after, p.before, affected, p.vhost))
	}
	return sentences
}

// describeSideEffects returns the warnings about changes, apart from the messages that they remove from queues.
func describeSideEffects(changes []PolicyChange) []string {
	sentences := describeDisplacements(changes)

	shortened := slices.DeleteFunc(slices.Clone(changes), func(c PolicyChange) bool { return !c.shortensKeepingAcks() })
	if len(shortened) == 0 {
		return sentences
	}

	affected := fmt.Sprintf("queue '%s' in vhost '%s'", shortened[0].Name, shortened[0].VHost)
	if others := len(shortened) - 1; others > 0 {
		affected += fmt.Sprintf(" and %d more", others)
	}
	return append(sentences, fmt.Sprintf("%s would lose keep-acknowledged or get a shorter one, which erases kept messages for good.", affected))
}

func (c *PolicyChange) shortensKeepingAcks() bool {
	toMs := func(value any) int64 {
		age, _ := value.(string)
		ms, _ := queuearg.ParseAge(age)
		return ms
	}
	return slices.ContainsFunc(c.Arguments, func(a ArgumentChange) bool {
		return a.Key == queuearg.KeepAcknowledged && toMs(a.After) < toMs(a.Before)
	})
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
	slices.SortFunc(changes, func(a, b ArgumentChange) int { return cmp.Compare(a.Key, b.Key) })
	return changes
}
