package migration

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"warren/bridge/migration/policy"
	"warren/fsm/meta"
	"warren/management/definitions"
	"warren/mq"
)

// A policy is not imported if it would make an existing queue or exchange discard more messages. An operator
// who sets a limit on one broker may not know the backlog on the other, and a poll can see an edit of several
// policies half done. Such a policy takes effect in this cluster only when the operator sets it here too.
//
// The changed policies of a vhost are imported in one log entry, after its exchanges, queues and bindings. A
// policy with a limit is safe only together with the policies that exempt queues from it, and with the queue
// for its dead letters. If anything fails, the vhost keeps its former policies.

// These limits keep the policy changes of a vhost within one log entry.
const (
	policyChangesMax = 1000
	policyBytesMax   = 512 << 10
)

// importPolicies imports changed policies, and returns those that need no further attempt. created has the
// identities of the queues and exchanges that this poll has created.
func (s *Service) importPolicies(ctx context.Context, changed []definition, created map[string]bool, result *importResult) (done []definition) {
	byVHost := map[string][]definition{}
	for _, d := range changed {
		byVHost[d.text("vhost")] = append(byVHost[d.text("vhost")], d)
	}
	for _, vhost := range slices.Sorted(maps.Keys(byVHost)) {
		if slices.Contains(result.failedVHosts, vhost) {
			result.problems = append(result.problems, fmt.Sprintf("vhost '%s' keeps its former policies until its other definitions are imported", vhost))
		} else if err := s.importVHostPolicies(ctx, vhost, byVHost[vhost], created); err != nil {
			result.problems = append(result.problems, fmt.Sprintf("vhost '%s' keeps its former policies: %s", vhost, errorLine(err)))
			result.failedVHosts = append(result.failedVHosts, vhost)
		} else {
			done = append(done, byVHost[vhost]...)
		}
	}
	return done
}

func (s *Service) importVHostPolicies(ctx context.Context, vhost string, policies []definition, created map[string]bool) error {
	file := encodeDefinitions(policies)
	plan, err := definitions.ReadKeepingEmptyPolicies(file, s.Metadata)
	if err != nil {
		return err
	}
	if n := len(plan.Changes()); n > policyChangesMax || n > 1 && len(file) > policyBytesMax {
		return fmt.Errorf("%d changes are too many for one step: set the same policies on Warren", n)
	}
	v := s.Metadata.View()
	existing := slices.DeleteFunc(localTargets(v, vhost), func(t policy.Target) bool { return created[identityOf(t)] })
	if risks := importRisks(v, plan, existing); len(risks) > 0 {
		return fmt.Errorf("they would change %s, and could discard messages; if you intend that, set the same policies on Warren", risks[0])
	}
	return plan.Apply(ctx, importer)
}

// importRisks returns the ways in which plan's policies could make targets discard more messages than in v.
func importRisks(v *meta.View, plan *definitions.Plan, targets []policy.Target) []policy.Risk {
	before := policy.FromView(v)
	return before.RisksOf(before.With(plan.Policies()...), targets)
}

// discardRisks returns the ways in which this cluster could discard messages that RabbitMQ's queues and
// exchanges would keep. This cluster is described by v and localPolicies. A queue or exchange that v lacks is
// assumed to be declared as in RabbitMQ.
func (inv inventory) discardRisks(v *meta.View, localPolicies policy.Set) (risks []policy.Risk) {
	policies, targets := inv.policies(), targetsOf(inv.defs)
	for _, d := range inv.defs {
		if d.section.name != "vhosts" {
			continue
		}
		for x := range v.EachExchange(d.text("name")) {
			if strings.HasPrefix(x.Name, "amq.") { // a definitions file omits them
				targets = append(targets, policy.Target{VHost: x.VHost, Name: x.Name, Kind: meta.ApplyToExchanges})
			}
		}
	}
	for _, t := range targets {
		local, _ := localTarget(v, t)
		if risk, found := policy.Compare(local, localPolicies.Apply(local), policies.Apply(t)); found {
			risks = append(risks, risk)
		}
	}
	for _, d := range inv.defs {
		if local, remote, ok := inv.bufferTargets(d); ok {
			local, _ = localTarget(v, local)
			// A shovel's retries do not count towards Warren's delivery limit.
			if risk, found := policy.Compare(local, localPolicies.Apply(local), policies.Apply(remote)); found && risk.Key != "delivery-limit" {
				risks = append(risks, risk)
			}
		}
	}
	return risks
}

// policies returns the broker's policies. narrowPolicies may have edited them, but that does not change the
// limits and routes that RabbitMQ would apply.
func (inv inventory) policies() policy.Set {
	var all []meta.Policy
	for _, d := range onlyPolicies(inv.defs) {
		all = append(all, d.asPolicy())
	}
	return policy.NewSet(inv.broker, all...)
}

func onlyPolicies(all []definition) []definition {
	return slices.DeleteFunc(slices.Clone(all), func(d definition) bool { return d.policy() == nil })
}

// policy returns the policy or operator policy that d defines, or nil.
func (d definition) policy() object {
	switch {
	case d.section.name == "policies":
		return d.object
	case d.text("component") == definitions.PolicyComponent:
		return d.child("value")
	}
	return nil
}

func (d definition) asPolicy() meta.Policy {
	p := d.policy().asPolicy(d.section.name != "policies")
	p.VHost, p.Name = d.text("vhost"), d.text("name")
	return p
}

// asPolicy converts a policy of the management API.
func (o object) asPolicy(operator bool) meta.Policy {
	priority, _ := json.Number(o.text("priority")).Int64() // the default is 0
	return meta.Policy{
		VHost: o.text("vhost"), Name: o.text("name"), Operator: operator, Pattern: o.text("pattern"),
		ApplyTo: cmp.Or(o.text("apply-to"), meta.ApplyToAll), Priority: priority, Definition: o.child("definition").table(),
	}
}

// table converts arguments or the keys of a policy. Values other than integers become text.
func (o object) table() (t mq.Table) {
	for _, key := range slices.Sorted(maps.Keys(o)) {
		f := mq.Field{Key: key, Value: o.text(key)}
		if number, isNumber := o[key].(json.Number); isNumber {
			if n, err := number.Int64(); err == nil {
				f.Value = n
			}
		}
		t = append(t, f)
	}
	return t
}

// target returns the queue or exchange that d defines.
func (d definition) target() policy.Target {
	args := d.child("arguments")
	t := policy.Target{VHost: d.text("vhost"), Name: d.text("name"), Kind: meta.ApplyToExchanges, Args: args.table()}
	if d.section.name == "queues" {
		t.Kind = kindOf(cmp.Or(args.text("x-queue-type"), d.text("type")))
	}
	return t
}

// kindOf returns the apply-to that selects a type of queue.
func kindOf(queueType string) string {
	return meta.KindOf(mq.Table{{Key: "x-queue-type", Value: queueType}})
}

func targetsOf(all []definition) (targets []policy.Target) {
	for _, d := range all {
		if d.section.name == "queues" || d.section.name == "exchanges" {
			targets = append(targets, d.target())
		}
	}
	return targets
}

// identityOf returns the identity of a target's definition.
func identityOf(t policy.Target) string {
	if t.Kind == meta.ApplyToExchanges {
		return identity("exchanges", t.VHost, t.Name)
	}
	return identity("queues", t.VHost, t.Name)
}

// localTarget returns the queue or exchange of v that has the name of t, or else t.
func localTarget(v *meta.View, t policy.Target) (_ policy.Target, exists bool) {
	if x := v.Exchange(t.VHost, t.Name); x != nil && t.Kind == meta.ApplyToExchanges {
		t.Args, exists = x.Args, true
	} else if q := v.Queue(t.VHost, t.Name); q != nil && t.Kind != meta.ApplyToExchanges {
		t.Kind, t.Args, exists = meta.KindOf(q.Args), q.Args, true
	}
	return t, exists
}

// localTargets returns all queues and exchanges of a vhost.
func localTargets(v *meta.View, vhost string) (all []policy.Target) {
	for q := range v.EachQueue(vhost) {
		all = append(all, policy.Target{VHost: vhost, Name: q.Name, Kind: meta.KindOf(q.Args), Args: q.Args})
	}
	for x := range v.EachExchange(vhost) {
		all = append(all, policy.Target{VHost: vhost, Name: x.Name, Kind: meta.ApplyToExchanges, Args: x.Args})
	}
	return all
}
