package broker

import (
	"strconv"
	"strings"
	"testing"

	"warren/broker/shard"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

func (h *testCluster) administer(op meta.Op) {
	h.t.Helper()
	if _, err := h.nodes[len(h.nodes)-1].Operator().Administer(h.t.Context(), op); err != nil {
		h.t.Fatalf("%T: %v", op, err)
	}
}

func policyOf(pattern string, kv ...any) meta.PolicySet {
	return meta.PolicySet{Policy: meta.Policy{VHost: "/", Name: "p", Pattern: pattern, ApplyTo: meta.ApplyToAll, Definition: args(kv...)}}
}

func TestPolicyAppliesToExistingMessages(t *testing.T) {
	for _, c := range []struct {
		name       string
		definition meta.PolicySet
		want       string
	}{
		{"messages", policyOf("^q$", "max-length", int64(3)), "789"},
		{"bytes", policyOf("^q$", "max-length-bytes", int64(4)), "6789"},
	} {
		t.Run(c.name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h := newCluster(t, 3, 1)
				s := h.nodes[1].open(t)
				for _, q := range []string{"q", "other"} {
					s.mustDeclare(t, mq.QueueDeclare{Name: q, Durable: true})
					for i := range 10 {
						s.publishTo(t, "", q, strconv.Itoa(i), -1)
					}
				}
				h.setLeader(1, h.nodes[2]) // this node has not used either queue
				h.administer(c.definition)
				testwait.For(t, "the excess to be dropped", func() bool { return s.readyCount(t, "q") == uint32(len(c.want)) })
				if n := s.readyCount(t, "other"); n != 10 {
					t.Errorf("the unmatched queue has %d messages, want 10", n)
				}
				if d := s.mustGet(t, "q"); string(d.Content.Body()) != c.want[:1] {
					t.Errorf("the head is %q, want %q", d.Content.Body(), c.want[:1])
				}
				h.administer(meta.PolicyClear{VHost: "/", Name: "p"})
				for i := range 10 {
					s.publishTo(t, "", "q", strconv.Itoa(i), -1)
				}
				if n := s.readyCount(t, "q"); int(n) != len(c.want)-1+10 {
					t.Errorf("%d messages ready after the policy was cleared, want none dropped", n)
				}
			})
		})
	}
}

func TestByteLimitCountsExistingMessages(t *testing.T) {
	h := newCluster(t, 3, 1)
	s := h.nodes[1].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	publishN := func(n int) {
		for range n {
			s.publishTo(t, "", "q", "0123456789", -1)
		}
	}
	publishN(5)
	h.administer(policyOf("q", "max-length-bytes", int64(100)))
	publishN(3)
	h.administer(meta.PolicyClear{VHost: "/", Name: "p"})
	publishN(4) // sizes are not tracked for these
	h.administer(policyOf("q", "max-length-bytes", int64(60)))
	testwait.For(t, "half of the messages to be dropped", func() bool { return s.readyCount(t, "q") == 6 })
	publishN(2)
	testwait.For(t, "two more to be dropped", func() bool { return s.readyCount(t, "q") == 6 })
}

func TestOperatorPolicyCapsArguments(t *testing.T) {
	h := newCluster(t, 1, 1)
	s := h.nodes[0].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-max-length", int32(8))})
	operatorPolicy := policyOf("q", "max-length", int64(2))
	operatorPolicy.Operator = true
	h.administer(operatorPolicy)
	for i := range 6 {
		s.publishTo(t, "", "q", strconv.Itoa(i), -1)
	}
	testwait.For(t, "the excess to be dropped", func() bool { return s.readyCount(t, "q") == 2 })
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-max-length", int32(8))}) // equivalence is checked against the declared arguments
}

func TestPolicyDeadLetterAndAlternateExchange(t *testing.T) {
	h := newCluster(t, 3, 2)
	s := h.nodes[2].open(t)
	for _, q := range []string{"q", "graves", "lost"} {
		s.mustDeclare(t, mq.QueueDeclare{Name: q, Durable: true})
	}
	s.mustDo(t, mq.ExchangeDeclare{Name: "ae", Type: "fanout"})
	s.mustDo(t, mq.QueueBind{Queue: "lost", Exchange: "ae"})
	h.administer(policyOf("^q$", "dead-letter-exchange", "", "dead-letter-routing-key", "graves"))
	alternate := policyOf(`^amq\.direct$`, "alternate-exchange", "ae")
	alternate.Name = "alternate"
	h.administer(alternate)
	s.publishTo(t, "", "q", "x", -1)
	s.settle(t, mq.Discard, s.mustGet(t, "q"))
	testwait.For(t, "the dead letter", func() bool { return s.readyCount(t, "graves") == 1 })
	s.publishTo(t, "amq.direct", "nowhere", "y", -1)
	if d := s.mustGet(t, "lost"); string(d.Content.Body()) != "y" {
		t.Errorf("got %q by the alternate exchange, want %q", d.Content.Body(), "y")
	}
}

func TestPolicyTTLAppliesOnlyToNewMessages(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 1, 1)
		s := h.nodes[0].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		s.publishTo(t, "", "q", "before", -1)
		h.administer(policyOf("q", "message-ttl", int64(1)))
		s.publishTo(t, "", "q", "under", -1)
		if d := s.mustGet(t, "q"); string(d.Content.Body()) != "before" {
			t.Fatalf("body = %q, want %q", d.Content.Body(), "before")
		}
		testwait.For(t, "the second message to expire", func() bool { return s.readyCount(t, "q") == 0 })
		h.administer(meta.PolicyClear{VHost: "/", Name: "p"})
		s.publishTo(t, "", "q", "after", -1)
		if d := s.mustGet(t, "q"); string(d.Content.Body()) != "after" {
			t.Errorf("body = %q, want %q", d.Content.Body(), "after")
		}
	})
}

func TestPolicyExpiresOnlyUnusedQueues(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1)
		s := h.nodes[1].open(t)
		for _, q := range []string{"q1", "q2", "q3", "kept"} {
			s.mustDeclare(t, mq.QueueDeclare{Name: q, Durable: true})
		}
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q2", Prefetch: 1}, newInbox())
		h.administer(policyOf("^q3", "expires", int64(60000)))
		h.administer(policyOf("^q", "expires", int64(20))) // replaces the first
		isDeleted := func(q string) bool { return h.nodes[1].View().Queue("/", q) == nil }
		testwait.For(t, "the unused queues to expire", func() bool { return isDeleted("q1") && isDeleted("q3") })
		if isDeleted("q2") || isDeleted("kept") {
			t.Error("a queue expired that is in use or does not match the policy")
		}
		s.mustDeclare(t, mq.QueueDeclare{Name: "q1", Durable: true, Args: args("x-expires", int32(60000))}) // the lower value applies
		testwait.For(t, "the queue declared under the policy to expire", func() bool { return isDeleted("q1") })
		h.administer(policyOf("^q", "expires", int64(60000)))
		s.mustDeclare(t, mq.QueueDeclare{Name: "q1", Durable: true})
		h.administer(meta.PolicyClear{VHost: "/", Name: "p"})
		q := h.nodes[0].View().Queue("/", "q1")
		if st := h.nodes[0].Shard(1).Status(q.ID); !st.Known || st.ExpiresAtMs != 0 {
			t.Errorf("the queue still has an expiry without the policy: %+v", st)
		}
	})
}

func TestPolicyRejectPublish(t *testing.T) {
	h := newCluster(t, 2, 1)
	s := h.nodes[1].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	h.administer(policyOf("q", "max-length", int64(2), "overflow", "reject-publish"))
	c := newConfirms()
	for i := range 4 {
		s.mustPublish(t, "q", strconv.Itoa(i), c, uint64(i+1))
		testwait.For(t, "an outcome", func() bool { return c.count() == i+1 })
	}
	if c.outcome(2) != mq.Confirmed || c.outcome(3) != mq.Refused || c.outcome(4) != mq.Refused {
		t.Errorf("outcomes = %v %v %v %v, want the second confirmed and the last two refused", c.outcome(1), c.outcome(2), c.outcome(3), c.outcome(4))
	}
	if d := s.mustGet(t, "q"); string(d.Content.Body()) != "0" {
		t.Errorf("head = %q, want 0", d.Content.Body())
	}
}

func TestPolicyDeliveryLimitSetAndCleared(t *testing.T) {
	h := newCluster(t, 2, 1)
	s := h.nodes[1].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	h.administer(policyOf("q", "delivery-limit", int64(1)))
	s.publishTo(t, "", "q", "x", -1)
	reject := func() { s.settle(t, mq.Fail, s.mustGet(t, "q")) }
	awaitRequeue := func() { testwait.For(t, "the message again", func() bool { return s.readyCount(t, "q") == 1 }) }
	reject()
	awaitRequeue()
	h.administer(meta.PolicyClear{VHost: "/", Name: "p"})
	reject()
	awaitRequeue()
	h.administer(policyOf("q", "delivery-limit", int64(1)))
	reject() // the second counted failure
	testwait.For(t, "the message to be dropped", func() bool { return s.readyCount(t, "q") == 0 })
}

// A requeue is proposed under a policy with a delivery limit, and applied after the policy is removed. The
// limit is then -1 (unlimited), and must not cause the message to be dropped.
func TestPendingReturnSurvivesPolicyClear(t *testing.T) {
	h := newCluster(t, 1, 1)
	s := h.nodes[0].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	h.administer(policyOf("q", "delivery-limit", int64(5)))
	s.publishTo(t, "", "q", "x", -1)
	d := s.mustGet(t, "q")
	blocked, commit := h.stallProposals(1)
	s.settle(t, mq.Fail, d)
	<-blocked // the requeue is proposed but not committed
	h.administer(meta.PolicyClear{VHost: "/", Name: "p"})
	commit()
	testwait.For(t, "the message to be ready", func() bool { return s.readyCount(t, "q") == 1 })
	if st := h.nodes[0].Shard(1).Status(d.Queue); st.Withdrawn != 0 {
		t.Errorf("%d messages are withdrawn, want 0", st.Withdrawn)
	}
}

// A node that restores the metadata from a snapshot does not see the entry that set the policy, but must
// apply the policy to the queues that it leads.
func TestPolicyFromSnapshotApplies(t *testing.T) {
	h := newCluster(t, 1, 1)
	s := h.nodes[0].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	for i := range 6 {
		s.publishTo(t, "", "q", strconv.Itoa(i), -1)
	}
	state := meta.New()
	if err := state.Restore(h.nodes[0].View().AppendTo(nil)); err != nil {
		t.Fatal(err)
	}
	p := policyOf("q", "max-length", int64(2))
	if _, _, err := state.Apply(state.View().Index()+1, 1, meta.AppendEntry(nil, 1, 0, p)); err != nil {
		t.Fatal(err)
	}
	if err := h.nodes[0].Metadata().Restore(strings.NewReader(string(state.AppendTo(nil)))); err != nil {
		t.Fatal(err)
	}
	testwait.For(t, "the excess to be dropped", func() bool { return h.nodes[0].Shard(1).Stat(h.nodes[0].View().Queue("/", "q").ID).Ready == 2 })
}

func TestPolicyValidationMessages(t *testing.T) {
	h := newCluster(t, 1, 1)
	long := strings.Repeat("x", 4097)
	modifiedPolicy := func(change func(*meta.Policy)) meta.PolicySet {
		p := policyOf("q", "max-length", int64(1))
		change(&p.Policy)
		return p
	}
	for _, c := range []struct {
		policy meta.PolicySet
		want   string
	}{
		{policyOf("q", "max-length", int64(-10), "x", int64(1)), "-10 is not a valid maximum length"},
		{policyOf("q", "nope", int64(1)), `The following keys are not recognised policy settings: "nope".`},
		{policyOf("q", "max_length", int64(1)), `The following keys are not recognised policy settings: "max_length". Did you mean "max-length"?`},
		{policyOf("q", "x-expires", int64(1), "messageTTL", int64(1)), `The following keys are not recognised policy settings: "x-expires", "messageTTL". Did you mean "expires"? Did you mean "message-ttl"?`},
		{policyOf("q", "expires", []any{args("a", nil)}), `[{"a": null}] is not a valid queue expiry`},
		{policyOf("q", "max-priority", int64(10)), `The following keys are not recognised policy settings: "max-priority".`},
		{policyOf("q"), "no policy provided"},
		{policyOf("q", "overflow", "x"), `"x" is not a valid overflow value. Must be one of: drop-head, reject-publish, reject-publish-dlx`},
		{policyOf("q", "consumer-timeout", "a"), `"a" is not a valid consumer timeout`},
		{policyOf("q", "dead-letter-strategy", "a"), `"a" is not a valid dead letter strategy. Must be one of: at-most-once, at-least-once`},
		{policyOf("q", "delayed-retry-type", "x"), `"x" is not a valid delayed retry type. Must be one of: all, failed, returned, disabled`},
		{policyOf("q", "delayed-retry-min", int64(0)), `0 is not a valid delayed retry minimum delay. Must be a positive integer`},
		{policyOf("q", "delayed-retry-max", "x"), `"x" is not a valid delayed retry maximum delay. Must be a positive integer`},
		{policyOf("q", "delayed-retry-type", "all"), `delayed-retry-min is required when delayed-retry-type is all`},
		{policyOf("q", "delayed-retry-min", int64(5), "delayed-retry-max", int64(4)), `delayed-retry-max (4) must not be smaller than delayed-retry-min (5)`},
		{policyOf("q", "message-ttl", true), `true is not a valid message TTL`},
		{policyOf("q", "expires", int64(0)), `0 is not a valid queue expiry`},
		{policyOf("q", "alternate-exchange", int64(0)), `0 is not a valid alternate exchange name`},
		{policyOf("q", "max-length", int64(1), "max-length", int64(1)), `the policy has the key "max-length" more than once`},
		{policyOf("^q(", "max-length", int64(1)), "pattern should be regular expression but is invalid: error parsing regexp: missing closing ): `^q(`"},
		{policyOf(long, "max-length", int64(1)), "pattern should be regular expression but is invalid: 4097 bytes long, the limit is 4096"},
		{modifiedPolicy(func(p *meta.Policy) { p.ApplyTo = "foo" }), "apply-to 'foo' unrecognised; should be one of: 'queues', 'classic_queues', 'quorum_queues', 'streams', 'exchanges', or 'all'"},
		{modifiedPolicy(func(p *meta.Policy) { p.Name = "" }), "a policy's name must have 1 to 255 bytes"},
		{modifiedPolicy(func(p *meta.Policy) { p.Operator, p.Definition = true, args("dead-letter-exchange", "x") }), `The following keys are not recognised policy settings: "dead-letter-exchange". An operator policy cannot set "dead-letter-exchange": use a regular policy.`},
	} {
		_, err := h.nodes[0].Operator().Administer(t.Context(), c.policy)
		wantErrorText(t, err, "PRECONDITION_FAILED - Validation failed\n\n"+c.want+"\n")
	}
	if _, err := h.nodes[0].Operator().Administer(t.Context(), meta.IncarnationEnd{}); err == nil {
		t.Error("Administer accepted IncarnationEnd")
	}
	p := policyOf("q", "max-length", int64(1))
	p.VHost = "nope"
	_, err := h.nodes[0].Operator().Administer(t.Context(), p)
	wantErrorText(t, err, "NOT_FOUND - Virtual host 'nope' does not exist")
}

func (s *client) mustDo(t *testing.T, op mq.Op) {
	t.Helper()
	if _, err := s.Change(t.Context(), op); err != nil {
		t.Fatalf("%T: %v", op, err)
	}
}

// A policy names a missing dead-letter exchange, and is then corrected.
func TestUnroutableDeadLettersFollowCorrectedPolicy(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 1, 1)
		s := h.nodes[0].open(t)
		s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: true}, mq.QueueDeclare{Name: "dead", Durable: true})
		h.administer(policyOf("^q$", "dead-letter-exchange", "typo", "dead-letter-strategy", "at-least-once", "message-ttl", int64(1)))
		acks := newConfirms()
		for i := range shard.WithdrawnMax {
			s.mustPublish(t, "q", "m", acks, uint64(i+1))
		}
		replica, id := h.nodes[0].Shard(1), h.nodes[0].View().Queue("/", "q").ID
		testwait.For(t, "all messages to expire", func() bool { return replica.Status(id).Withdrawn == shard.WithdrawnMax })
		h.administer(policyOf("^q$", "dead-letter-exchange", "", "dead-letter-routing-key", "dead", "dead-letter-strategy", "at-least-once"))
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		s.publishTo(t, "", "q", "new", -1)
		testwait.For(t, "a new message for the consumer", func() bool { return len(in.all()) > 0 })
		testwait.For(t, "the dead letters", func() bool { return s.readyCount(t, "dead") == shard.WithdrawnMax })
	})
}
