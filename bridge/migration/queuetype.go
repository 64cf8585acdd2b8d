package migration

import (
	"fmt"
	"slices"
	"strings"

	"warren/bridge/migration/policy"
	"warren/fsm/meta"
)

// RabbitMQ applies a policy only to the queue types that support all of its keys. Queues of other types get
// the next matching policy. Warren's classic and quorum queues accept each other's keys, so a policy that is
// imported unchanged could limit more queues than in RabbitMQ, or hide their dead-letter exchange. The import
// therefore narrows the policy: it sets apply-to to the supported queue type.

const (
	// queueTypeKey records the supported queue type in a policy whose apply-to cannot be narrowed. The import
	// ignores the key.
	queueTypeKey = "warren_queue_type"
	// neverMatches is a pattern that matches no name.
	neverMatches = "a^"
)

// findQueueOfOtherType returns a classic or quorum queue among all to which Warren may apply p although its
// kind differs from only.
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

// narrowPolicies edits RabbitMQ's policies so that Warren applies them only to the queues to which RabbitMQ
// would.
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

// checkQueueType returns an error if d is a policy that could not be narrowed, and Warren would apply it to a
// queue in all whose type RabbitMQ excludes.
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
