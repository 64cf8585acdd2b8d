package meta

import (
	"bytes"

	"warren/internal/fields"
	"warren/mq"
	"warren/mq/queuearg"
)

// RabbitMQ's apply-to values. All queues share one engine, so a queue's kind is its declared x-queue-type.
const (
	ApplyToAll       = "all"
	ApplyToQueues    = "queues"
	ApplyToClassic   = "classic_queues"
	ApplyToQuorum    = "quorum_queues"
	ApplyToStreams   = "streams"
	ApplyToExchanges = "exchanges"
)

// Policy adds arguments to the queues and exchanges of a vhost whose names match. Matching policies rank by priority,
// and then by name. RabbitMQ's keys all come from the first policy that has any of them. Each of Warren's own keys
// comes from the first policy that has it. Operator policies are chosen in the same way, and apply in addition.
type Policy struct {
	VHost, Name string
	Operator    bool
	Pattern     string // a regular expression, validated by the proposer
	ApplyTo     string
	Priority    int64
	Definition  mq.Table // sorted by key; keys are without "x-"
	Given       mq.Table // the original form of Definition's values; see WithGiven

	// pattern is the compiled Pattern. It is not serialized.
	pattern *Pattern
	// The remaining fields are derived from Definition by Compile.
	claims                              claims
	hasQueueOnlyKeys, hasStreamOnlyKeys bool
}

func (p *Policy) layout(c *fields.Codec) {
	c.Text(&p.VHost, &p.Name)
	c.Flags(&p.Operator)
	c.Text(&p.Pattern, &p.ApplyTo)
	c.Int(&p.Priority)

	table := p.Definition
	if len(p.Given) > 0 { // sorted, to match the snapshot of a build that treats the annotation as a plain key
		table = sortedArgs(WithGiven(p.Definition, p.Given))
	}
	tableLayout(&table, c)
	if c.IsDecoding() {
		p.Definition, p.Given = CutGiven(sortedArgs(table))
	}
}

func policyPrefix(vhost string, operator bool) []byte {
	return fields.AppendBool(fields.AppendString(nil, vhost), operator)
}

func policyKey(vhost string, operator bool, name string) []byte {
	return append(policyPrefix(vhost, operator), name...)
}

func (s *State) policySet(op PolicySet) Result {
	if err := checkName("policy", op.Name); err != nil {
		return errResult(err)
	}
	if _, ok := s.vhosts.get([]byte(op.VHost)); !ok {
		return errResult(NoVHost(op.VHost))
	}
	p := op.Policy
	old, existed := s.policies.get(policyKey(p.VHost, p.Operator, p.Name))
	if existed && bytes.Equal(encodeRecord(old), encodeRecord(&p)) {
		return Result{Value: false}
	}
	s.putPolicy(&p)
	s.replacePolicy(old, &p)
	return Result{Value: !existed}
}

func (s *State) policyClear(op PolicyClear) Result {
	key := policyKey(op.VHost, op.Operator, op.Name)
	old, ok := s.policies.get(key)
	if !ok {
		return Result{Value: false}
	}
	s.policies.delete(key)
	s.updateRanking(old, nil)
	s.replacePolicy(old, nil)
	return Result{Value: true}
}

// Compile prepares a policy for AppliesToKind and Matches. After an error, the policy matches nothing.
func (p *Policy) Compile() (err error) {
	p.claims = claimsOf(p.Definition)
	p.hasQueueOnlyKeys, p.hasStreamOnlyKeys = false, false
	for _, f := range p.Definition {
		row := queuearg.PolicyKey(f.Key)
		p.hasQueueOnlyKeys = p.hasQueueOnlyKeys || row.Streams == queuearg.QueuesOnly
		p.hasStreamOnlyKeys = p.hasStreamOnlyKeys || row.Support == queuearg.StreamsOnly
	}
	p.pattern, err = CompilePattern(p.Pattern)
	return err
}

func (s *State) putPolicy(p *Policy) {
	_ = p.Compile() // the proposer has checked the pattern
	key := policyKey(p.VHost, p.Operator, p.Name)
	old, _ := s.policies.get(key)
	s.policies.put(key, p)
	s.updateRanking(old, p)
}

// KindOf returns the apply-to value for the queue type that args declare.
func KindOf(args mq.Table) string {
	switch v, _ := args.String("x-queue-type"); v {
	case "quorum":
		return ApplyToQuorum
	case "stream":
		return ApplyToStreams
	}
	return ApplyToClassic
}

// AppliesToKind reports whether the policy is for a kind of queue, or for ApplyToExchanges. As in RabbitMQ, a
// policy with a queue-only key does not apply to streams, and vice versa.
func (p *Policy) AppliesToKind(kind string) bool {
	if kind == ApplyToStreams && p.hasQueueOnlyKeys || (kind == ApplyToClassic || kind == ApplyToQuorum) && p.hasStreamOnlyKeys {
		return false
	}
	return p.ApplyTo == kind || p.ApplyTo == ApplyToAll || p.ApplyTo == ApplyToQueues && kind != ApplyToExchanges
}

// Matches reports whether the policy matches a queue or an exchange, regardless of other policies.
func (p *Policy) Matches(kind, name string) bool {
	return p.AppliesToKind(kind) && p.pattern.MatchString(name)
}

func (s *State) deletePolicies(vhost string) {
	for _, operator := range []bool{false, true} {
		for _, p := range s.policies.list(policyPrefix(vhost, operator)) {
			s.policies.delete(policyKey(p.VHost, p.Operator, p.Name))
		}
	}
	s.rankedPolicies.delete([]byte(vhost))
}
