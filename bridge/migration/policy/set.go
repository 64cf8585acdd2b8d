package policy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"warren/fsm/meta"
	"warren/mq"
)

// Target is a queue or an exchange.
type Target struct {
	VHost, Name string
	Kind        string // the apply-to that selects its type
	Args        mq.Table
}

// String names the target and its vhost.
func (t Target) String() string {
	noun := "queue"
	if t.Kind == meta.ApplyToExchanges {
		noun = "exchange"
	}
	return fmt.Sprintf("%s '%s' in vhost '%s'", noun, t.Name, t.VHost)
}

// Set has the policies and operator policies of a broker. It is immutable.
type Set struct {
	broker       Broker
	rulesByScope map[scope][]*rule // by descending priority, and then by name
}

// scope identifies a group of policies that compete for a target.
type scope struct {
	vhost    string
	operator bool
}

type rule struct {
	meta.Policy
	onlyType           string // see Broker.QueueType
	patternUnsupported bool   // only RabbitMQ can evaluate the pattern
}

// NewSet returns a set that contains the given policies of broker b.
func NewSet(b Broker, all ...meta.Policy) Set {
	return Set{broker: b, rulesByScope: map[scope][]*rule{}}.With(all...)
}

// FromView returns the policies of this cluster.
func FromView(v *meta.View) Set {
	var all []meta.Policy
	for vhost := range v.VHosts() {
		for _, p := range slices.AppendSeq(slices.Collect(v.Policies(vhost.Name)), v.OperatorPolicies(vhost.Name)) {
			all = append(all, *p)
		}
	}
	return NewSet(Warren, all...)
}

// With returns a copy of s with the given policies added. Each replaces an existing policy of the same name.
func (s Set) With(changed ...meta.Policy) Set {
	s.rulesByScope = maps.Clone(s.rulesByScope)
	byScope := map[scope]map[string]*rule{}
	for _, p := range changed {
		key, r := scope{p.VHost, p.Operator}, &rule{Policy: p}
		r.onlyType, _ = s.broker.QueueType(p)
		r.patternUnsupported = s.broker.compile(&r.Policy) != nil
		if byScope[key] == nil {
			byScope[key] = map[string]*rule{}
			for _, old := range s.rulesByScope[key] {
				byScope[key][old.Name] = old
			}
		}
		byScope[key][p.Name] = r
	}
	for key, rules := range byScope {
		s.rulesByScope[key] = slices.SortedFunc(maps.Values(rules), func(a, b *rule) int {
			return cmp.Or(cmp.Compare(b.Priority, a.Priority), cmp.Compare(a.Name, b.Name))
		})
	}
	return s
}

func (r *rule) mayMatch(b Broker, t Target) bool {
	if r.onlyType != "" && r.onlyType != t.Kind && (t.Kind == meta.ApplyToClassic || t.Kind == meta.ApplyToQuorum) {
		return false
	}
	return r.Matches(t.Kind, b.regexpText(t.Name)) || r.patternUnsupported && r.AppliesToKind(t.Kind)
}

// MatchingTargets returns the targets that a policy may match.
func (b Broker) MatchingTargets(p meta.Policy, all []Target) []Target {
	r := NewSet(b, p).rulesByScope[scope{p.VHost, p.Operator}][0]
	return slices.DeleteFunc(slices.Clone(all), func(t Target) bool { return t.VHost != p.VHost || !r.mayMatch(b, t) })
}

// candidates returns the policies that may apply to a target. A nil element means that possibly no policy
// applies. Among policies of equal priority, Warren chooses by name, and RabbitMQ's choice is undefined.
func (s Set) candidates(t Target, operator bool) (all []*meta.Policy) {
	var definiteMatch *rule
	for _, r := range s.rulesByScope[scope{t.VHost, operator}] {
		if definiteMatch != nil && (s.broker == Warren || r.Priority < definiteMatch.Priority) {
			break
		}
		if !r.HasOnlyOwnKeys() && r.mayMatch(s.broker, t) {
			if all = append(all, &r.Policy); !r.patternUnsupported {
				definiteMatch = r
			}
		}
	}
	if definiteMatch == nil {
		all = append(all, nil)
	}
	return all
}

// Apply returns the settings that a target may get. There can be several results only for RabbitMQ, whose
// choice of a policy cannot always be predicted.
func (s Set) Apply(t Target) (all []Settings) {
	operators := s.candidates(t, true)
	for _, p := range s.candidates(t, false) {
		for _, operator := range operators {
			all = append(all, Settings{s.broker, t.Kind, meta.ArgsWithPolicies(p, operator, t.Kind, t.Args), p, operator})
		}
	}
	return all
}
