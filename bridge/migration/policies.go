package migration

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/management/definitions"
)

// Only the matching policy with the highest priority applies to a queue, and a limit needs the queue for
// its dead letters. A part of RabbitMQ's changes can therefore discard messages that neither the former nor
// the new definitions would. So a vhost's changed policies arrive in one log entry, after its exchanges,
// queues and bindings. If anything fails, the vhost keeps all of its former policies.

// These bounds fit into one log entry.
const (
	policyChangesMax = 1000
	policyBytesMax   = 512 << 10
)

// importPolicies imports changed policies, and returns those that need no further attempt.
func (s *Service) importPolicies(ctx context.Context, changed []definition, o *outcome) (done []definition) {
	byVHost := map[string][]definition{}
	for _, d := range changed {
		byVHost[d.text("vhost")] = append(byVHost[d.text("vhost")], d)
	}
	for _, vhost := range slices.Sorted(maps.Keys(byVHost)) {
		if slices.Contains(o.failed, vhost) {
			o.problems = append(o.problems, fmt.Sprintf("vhost '%s' keeps its former policies until its other definitions are imported", vhost))
		} else if err := s.importTogether(ctx, byVHost[vhost]); err != nil {
			o.problems = append(o.problems, fmt.Sprintf("vhost '%s' keeps its former policies: %s", vhost, reason(err)))
			o.failed = append(o.failed, vhost)
		} else {
			done = append(done, byVHost[vhost]...)
		}
	}
	return done
}

func (s *Service) importTogether(ctx context.Context, policies []definition) error {
	file := fileOf(policies)
	plan, err := definitions.ReadRanked(file, s.Metadata)
	if err != nil {
		return err
	}
	if n := len(plan.Changes()); n > policyChangesMax || n > 1 && len(file) > policyBytesMax {
		return fmt.Errorf("%d changes are too many for one step: set the same policies on Warren", n)
	}
	return plan.CarryOut(ctx, importer)
}

func onlyPolicies(all []definition) []definition {
	return slices.DeleteFunc(slices.Clone(all), func(d definition) bool { return d.policy() == nil })
}

func (d definition) applyTo() string { return cmp.Or(d.policy().text("apply-to"), meta.ApplyToAll) }

// matcher returns a function that reports whether the policy d has the vhost of a queue, and a pattern that may match it.
func (d definition) matcher() func(q definition) bool {
	pattern, err := meta.CompilePattern(d.policy().text("pattern"))
	return func(q definition) bool {
		return q.section.name == "queues" && q.text("vhost") == d.text("vhost") && (err != nil || pattern.MatchString(q.text("name")))
	}
}

// mayDeadLetter reports whether an argument or one of the policies may give the queue d a dead-letter exchange.
func (d definition) mayDeadLetter(policies []definition) bool {
	return d.child("arguments")["x-dead-letter-exchange"] != nil || slices.ContainsFunc(policies, func(p definition) bool {
		return p.policy().child("definition")["dead-letter-exchange"] != nil && p.matcher()(d)
	})
}

// exposes returns the name of a queue that the import of the policy d may leave to another policy's limit, or "".
// ours are the definitions of v.
func (d definition) exposes(v *meta.View, ours []definition) string {
	old := v.Policy(d.text("vhost"), d.text("name"))
	if d.section.name != "policies" {
		old = v.OperatorPolicy(d.text("vhost"), d.text("name"))
	}
	if old == nil || old.Pattern == d.policy().text("pattern") && old.ApplyTo == d.applyTo() &&
		fmt.Sprint(old.Priority) == cmp.Or(d.policy().text("priority"), "0") {
		return ""
	}
	others := slices.DeleteFunc(onlyPolicies(ours), func(p definition) bool { return p.section.name != d.section.name || p.place() == d.place() })
	for _, q := range ours {
		if now := v.Queue(q.text("vhost"), q.text("name")); q.section.name == "queues" && now != nil && (now.Policy() == old || now.OperatorPolicy() == old) &&
			slices.ContainsFunc(others, func(p definition) bool { return p.limits([]definition{q}) }) {
			return now.Name
		}
	}
	return ""
}

// displaces describes a queue or an exchange of v that the import of the policy d may deprive of a key that
// keeps messages, or returns "". ours are the definitions of v.
func (d definition) displaces(v *meta.View, ours []definition) string {
	reached, policies := map[string]bool{}, map[place]definition{}
	for _, x := range d.reached(ours) {
		reached[x.identity()] = true
	}
	for _, p := range onlyPolicies(ours) {
		if p.section.name == d.section.name {
			policies[p.place()] = p
		}
	}
	for _, x := range ours {
		now := x.policyIn(v, d.section.name != "policies")
		if now == nil || now.VHost != d.text("vhost") {
			continue
		}
		old, matches := policies[place{now.VHost, now.Name}], reached[x.identity()]
		precedes := d.mayHide(old) && (!old.mayHide(d) || d.text("name") < now.Name)
		if d.text("name") != now.Name && !(matches && precedes) {
			continue
		}
		successor := d
		if !matches {
			successor = definition{}
		}
		if key := old.keyLostTo(successor, x); key != "" {
			return fmt.Sprintf("the %s of Warren's %s", key, x.describe())
		}
	}
	return ""
}

// hides describes a queue or an exchange among RabbitMQ's definitions that this cluster's policy d may
// deprive of a key that keeps messages, or returns "".
func (d definition) hides(theirs []definition) string {
	reached := d.reached(theirs)
	policies := slices.DeleteFunc(onlyPolicies(theirs), func(p definition) bool { return p.section.name != d.section.name })
	for _, p := range policies {
		if !d.mayHide(p) {
			continue
		}
		for _, x := range p.reached(reached) {
			precedes := func(other definition) bool {
				return other.mayHide(p) && !p.mayHide(other) && len(other.reached([]definition{x})) > 0
			}
			if key := p.keyLostTo(d, x); key != "" && !slices.ContainsFunc(policies, precedes) {
				return fmt.Sprintf("the %s of RabbitMQ's %s", key, x.describe())
			}
		}
	}
	return ""
}

// keyLostTo returns a key with which the policy d keeps messages of the queue or exchange x, and which
// another policy lacks or sets differently, or "".
func (d definition) keyLostTo(other, x definition) string {
	keys := []string{"dead-letter-exchange", "dead-letter-routing-key", "overflow", "delivery-limit"}
	if x.section.name == "exchanges" {
		keys = []string{"alternate-exchange"}
	}
	for _, key := range keys {
		if value := d.policy().child("definition")[key]; value != nil && fmt.Sprint(value) != fmt.Sprint(other.policy().child("definition")[key]) {
			return key
		}
	}
	return ""
}

// describe names the queue or exchange d.
func (d definition) describe() string {
	return fmt.Sprintf("%s '%s'", strings.TrimSuffix(d.section.name, "s"), d.text("name"))
}

// policyIn returns the policy or operator policy in force for the queue or exchange d, or nil.
func (d definition) policyIn(v *meta.View, operator bool) *meta.Policy {
	switch at := d.place(); {
	case d.section.name == "exchanges" && d.isIn(v) && !operator:
		return v.Exchange(at.vhost, at.name).Policy()
	case d.section.name != "queues" || !d.isIn(v):
		return nil
	case operator:
		return v.Queue(at.vhost, at.name).OperatorPolicy()
	default:
		return v.Queue(at.vhost, at.name).Policy()
	}
}

// exportObstacle returns the reason not to create the policy d in RabbitMQ, or "".
func (d definition) exportObstacle(broker product, ours, theirs []definition) string {
	if d.limits(theirs) {
		return fmt.Sprintf("its %s could discard messages in RabbitMQ: set it there if you need it", discardingKey(d.policy()))
	}
	if key := d.hides(theirs); key != "" {
		return fmt.Sprintf("it would hide %s, which could then discard messages", key)
	}
	// The next poll would import the narrowed policy, and leave that queue to policies of lower priority.
	only, _ := d.queueType(broker.Version)
	if q, ok := d.otherType(only, ours); ok && !broker.isWarren() {
		return fmt.Sprintf("RabbitMQ would not apply it to the %s: give each type of queue a policy with keys for that type", q.place())
	}
	return ""
}
