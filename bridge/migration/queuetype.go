package migration

import (
	"fmt"
	"slices"
	"strings"

	"warren/bridge/migration/policy"
	"warren/fsm/meta"
)

// RabbitMQ applies a policy only to the types of queue that support all of its keys, and gives other queues the
// next policy. Warren's classic and quorum queues accept each other's keys. An unchanged policy could therefore
// limit more queues than in RabbitMQ, or hide their dead-letter exchange, so the type becomes its apply-to.

const (
	// queueTypeKey holds the type in a policy that must keep its apply-to. The import ignores the key.
	queueTypeKey = "warren_queue_type"
	// neverMatches is a pattern that never matches.
	neverMatches = "a^"
)

// findQueueOfOtherType returns a classic or quorum queue among all that Warren may give a policy, and whose kind is not only.
func findQueueOfOtherType(p meta.Policy, only string, all []policy.Target) (_ policy.Target, ok bool) {
	if only != "" {
		for _, t := range policy.Warren.MatchingTargets(p, all) {
			if t.Kind != only && (t.Kind == meta.ApplyToClassic || t.Kind == meta.ApplyToQuorum) {
				return t, true
			}
		}
	}
	return policy.Target{}, false
}

// narrowPolicies restricts RabbitMQ's policies to the queues that they can have there.
func (inv inventory) narrowPolicies() {
	targets := targetsOf(inv.all)
	var forExchanges []meta.Policy
	for _, d := range onlyPolicies(inv.all) {
		if p := d.asPolicy(); changesExchanges(p) {
			forExchanges = append(forExchanges, p)
		}
	}
	for _, d := range onlyPolicies(inv.all) {
		p, narrowed := d.asPolicy(), d.policy()
		mayHide := func(other meta.Policy) bool {
			return p.VHost == other.VHost && p.Operator == other.Operator && p.Priority >= other.Priority
		}
		only, streamsToo := inv.broker.QueueType(p)
		switch to := p.ApplyTo; {
		case only == "" || to == only || to == meta.ApplyToExchanges || streamsToo && to == meta.ApplyToStreams:
		case streamsToo && slices.ContainsFunc(policy.Warren.MatchingTargets(p, targets), func(t policy.Target) bool { return t.Kind == meta.ApplyToStreams }),
			to == meta.ApplyToAll && only != policy.NoType && slices.ContainsFunc(forExchanges, mayHide):
			narrowed[queueTypeKey] = only
		case to == meta.ApplyToAll && only == policy.NoType && !p.Operator:
			narrowed["apply-to"] = meta.ApplyToExchanges
		case only != policy.NoType && (to == meta.ApplyToAll || to == meta.ApplyToQueues):
			narrowed["apply-to"] = only
		default:
			narrowed["pattern"] = neverMatches
		}
	}
}

func changesExchanges(p meta.Policy) bool {
	for _, f := range p.Definition {
		if f.Key == "alternate-exchange" || strings.HasPrefix(f.Key, "federation-") {
			return p.ApplyTo == meta.ApplyToAll || p.ApplyTo == meta.ApplyToExchanges
		}
	}
	return false
}

// checkQueueType refuses a policy that could not be narrowed, if it would reach another type of queue among all.
func (d definition) checkQueueType(all []definition) error {
	only := d.policy().text(queueTypeKey)
	if only == "" {
		return nil
	}
	if t, ok := findQueueOfOtherType(d.asPolicy(), only, targetsOf(all)); ok {
		return fmt.Errorf("RabbitMQ does not apply the policy '%s' to the %s %s, but Warren would: set its apply-to to one type of queue, "+
			"and give exchanges and streams policies of their own", d.text("name"), strings.TrimSuffix(t.Kind, "_queues"), t)
	}
	return nil
}
