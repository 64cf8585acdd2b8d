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

// findQueueOfOtherType returns a classic or quorum queue among targets to which Warren may apply p although
// its kind differs from onlyType.
func findQueueOfOtherType(p meta.Policy, onlyType string, targets []policy.Target) (_ policy.Target, ok bool) {
	if onlyType != "" {
		for _, t := range policy.Warren.MatchingTargets(p, targets) {
			if t.Kind != onlyType && (t.Kind == meta.ApplyToClassic || t.Kind == meta.ApplyToQuorum) {
				return t, true
			}
		}
	}
	return policy.Target{}, false
}

// narrowPolicies edits RabbitMQ's policies so that they match the same queues in Warren as in RabbitMQ.
func (inv inventory) narrowPolicies() {
	targets := targetsOf(inv.defs)
	var exchangePolicies []meta.Policy
	for _, d := range onlyPolicies(inv.defs) {
		if p := d.asPolicy(); affectsExchanges(p) {
			exchangePolicies = append(exchangePolicies, p)
		}
	}
	for _, d := range onlyPolicies(inv.defs) {
		p, narrowed := d.asPolicy(), d.policy()
		mayHide := func(other meta.Policy) bool {
			return p.VHost == other.VHost && p.Operator == other.Operator && p.Priority >= other.Priority
		}
		onlyType, allowsStreams := inv.broker.QueueType(p)
		switch applyTo := p.ApplyTo; {
		case onlyType == "" || applyTo == onlyType || applyTo == meta.ApplyToExchanges || allowsStreams && applyTo == meta.ApplyToStreams:
		case allowsStreams && slices.ContainsFunc(policy.Warren.MatchingTargets(p, targets), func(t policy.Target) bool { return t.Kind == meta.ApplyToStreams }),
			applyTo == meta.ApplyToAll && onlyType != policy.NoType && slices.ContainsFunc(exchangePolicies, mayHide):
			narrowed[queueTypeKey] = onlyType
		case applyTo == meta.ApplyToAll && onlyType == policy.NoType && !p.Operator:
			narrowed["apply-to"] = meta.ApplyToExchanges
		case onlyType != policy.NoType && (applyTo == meta.ApplyToAll || applyTo == meta.ApplyToQueues):
			narrowed["apply-to"] = onlyType
		default:
			narrowed["pattern"] = neverMatches
		}
	}
}

func affectsExchanges(p meta.Policy) bool {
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
	onlyType := d.policy().text(queueTypeKey)
	if onlyType == "" {
		return nil
	}
	if t, ok := findQueueOfOtherType(d.asPolicy(), onlyType, targetsOf(all)); ok {
		return fmt.Errorf("RabbitMQ does not apply the policy '%s' to the %s %s, but Warren would: set its apply-to to one type of queue, "+
			"and give exchanges and streams policies of their own", d.text("name"), strings.TrimSuffix(t.Kind, "_queues"), t)
	}
	return nil
}
