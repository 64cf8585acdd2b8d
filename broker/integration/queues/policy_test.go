package queues

import (
	"strconv"
	"strings"
	"testing"

	"warren/broker/brokertest"
	"warren/broker/shard"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

func TestPolicyAppliesToExistingMessages(t *testing.T) {
	for _, c := range []struct {
		name       string
		definition meta.PolicySet
		want       string
	}{
		{"messages", brokertest.PolicyOf("^q$", "max-length", int64(3)), "789"},
		{"bytes", brokertest.PolicyOf("^q$", "max-length-bytes", int64(4)), "6789"},
	} {
		t.Run(c.name, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.NewCluster(t, 3, 1)
				s := h.Nodes[1].Connect(t)
				for _, q := range []string{"q", "other"} {
					s.MustDeclare(t, mq.QueueDeclare{Name: q, Durable: true})
					for i := range 10 {
						s.PublishTo(t, "", q, strconv.Itoa(i), -1)
					}
				}
				h.SetLeader(1, h.Nodes[2]) // this node has not used either queue
				h.Administer(c.definition)
				testwait.For(t, "the excess to be dropped", func() bool { return s.ReadyCount(t, "q") == uint32(len(c.want)) })
				if n := s.ReadyCount(t, "other"); n != 10 {
					t.Errorf("the unmatched queue has %d messages, want 10", n)
				}
				if d := s.MustGet(t, "q"); string(d.Content.Body()) != c.want[:1] {
					t.Errorf("the head is %q, want %q", d.Content.Body(), c.want[:1])
				}
				h.Administer(meta.PolicyClear{VHost: "/", Name: "p"})
				for i := range 10 {
					s.PublishTo(t, "", "q", strconv.Itoa(i), -1)
				}
				if n := s.ReadyCount(t, "q"); int(n) != len(c.want)-1+10 {
					t.Errorf("%d messages ready after the policy was cleared, want none dropped", n)
				}
			})
		})
	}
}

func TestByteLimitCountsExistingMessages(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	s := h.Nodes[1].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	publishN := func(n int) {
		for range n {
			s.PublishTo(t, "", "q", "0123456789", -1)
		}
	}
	publishN(5)
	h.Administer(brokertest.PolicyOf("q", "max-length-bytes", int64(100)))
	publishN(3)
	h.Administer(meta.PolicyClear{VHost: "/", Name: "p"})
	publishN(4) // sizes are not tracked for these
	h.Administer(brokertest.PolicyOf("q", "max-length-bytes", int64(60)))
	testwait.For(t, "half of the messages to be dropped", func() bool { return s.ReadyCount(t, "q") == 6 })
	publishN(2)
	testwait.For(t, "two more to be dropped", func() bool { return s.ReadyCount(t, "q") == 6 })
}

func TestOperatorPolicyCapsArguments(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-max-length", int32(8))})
	operatorPolicy := brokertest.PolicyOf("q", "max-length", int64(2))
	operatorPolicy.Operator = true
	h.Administer(operatorPolicy)
	for i := range 6 {
		s.PublishTo(t, "", "q", strconv.Itoa(i), -1)
	}
	testwait.For(t, "the excess to be dropped", func() bool { return s.ReadyCount(t, "q") == 2 })
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-max-length", int32(8))}) // equivalence is checked against the declared arguments
}

func TestPolicyDeadLetterAndAlternateExchange(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 2)
	s := h.Nodes[2].Connect(t)
	for _, q := range []string{"q", "graves", "lost"} {
		s.MustDeclare(t, mq.QueueDeclare{Name: q, Durable: true})
	}
	s.MustChange(t, mq.ExchangeDeclare{Name: "ae", Type: "fanout"})
	s.MustChange(t, mq.QueueBind{Queue: "lost", Exchange: "ae"})
	h.Administer(brokertest.PolicyOf("^q$", "dead-letter-exchange", "", "dead-letter-routing-key", "graves"))
	alternate := brokertest.PolicyOf(`^amq\.direct$`, "alternate-exchange", "ae")
	alternate.Name = "alternate"
	h.Administer(alternate)
	s.PublishTo(t, "", "q", "x", -1)
	s.MustSettle(t, mq.Discard, s.MustGet(t, "q"))
	testwait.For(t, "the dead letter", func() bool { return s.ReadyCount(t, "graves") == 1 })
	s.PublishTo(t, "amq.direct", "nowhere", "y", -1)
	if d := s.MustGet(t, "lost"); string(d.Content.Body()) != "y" {
		t.Errorf("got %q by the alternate exchange, want %q", d.Content.Body(), "y")
	}
}

func TestPolicyTTLAppliesOnlyToNewMessages(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 1, 1)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		s.PublishTo(t, "", "q", "before", -1)
		h.Administer(brokertest.PolicyOf("q", "message-ttl", int64(1)))
		s.PublishTo(t, "", "q", "under", -1)
		if d := s.MustGet(t, "q"); string(d.Content.Body()) != "before" {
			t.Fatalf("body = %q, want %q", d.Content.Body(), "before")
		}
		testwait.For(t, "the second message to expire", func() bool { return s.ReadyCount(t, "q") == 0 })
		h.Administer(meta.PolicyClear{VHost: "/", Name: "p"})
		s.PublishTo(t, "", "q", "after", -1)
		if d := s.MustGet(t, "q"); string(d.Content.Body()) != "after" {
			t.Errorf("body = %q, want %q", d.Content.Body(), "after")
		}
	})
}

func TestPolicyExpiresOnlyUnusedQueues(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		s := h.Nodes[1].Connect(t)
		for _, q := range []string{"q1", "q2", "q3", "kept"} {
			s.MustDeclare(t, mq.QueueDeclare{Name: q, Durable: true})
		}
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q2", Prefetch: 1}, brokertest.NewInbox())
		h.Administer(brokertest.PolicyOf("^q3", "expires", int64(60000)))
		h.Administer(brokertest.PolicyOf("^q", "expires", int64(20))) // replaces the first
		isDeleted := func(q string) bool { return h.Nodes[1].View().Queue("/", q) == nil }
		testwait.For(t, "the unused queues to expire", func() bool { return isDeleted("q1") && isDeleted("q3") })
		if isDeleted("q2") || isDeleted("kept") {
			t.Error("a queue expired that is in use or does not match the policy")
		}
		s.MustDeclare(t, mq.QueueDeclare{Name: "q1", Durable: true, Args: brokertest.Args("x-expires", int32(60000))}) // the lower value applies
		testwait.For(t, "the queue declared under the policy to expire", func() bool { return isDeleted("q1") })
		h.Administer(brokertest.PolicyOf("^q", "expires", int64(60000)))
		s.MustDeclare(t, mq.QueueDeclare{Name: "q1", Durable: true})
		h.Administer(meta.PolicyClear{VHost: "/", Name: "p"})
		q := h.Nodes[0].View().Queue("/", "q1")
		if st := h.Nodes[0].Shard(1).Status(q.ID); !st.Known || st.ExpiresAtMs != 0 {
			t.Errorf("the queue still has an expiry without the policy: %+v", st)
		}
	})
}

func TestPolicyRejectPublish(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	s := h.Nodes[1].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	h.Administer(brokertest.PolicyOf("q", "max-length", int64(2), "overflow", "reject-publish"))
	c := brokertest.NewConfirms()
	for i := range 4 {
		s.MustPublish(t, "q", strconv.Itoa(i), c, uint64(i+1))
		testwait.For(t, "an outcome", func() bool { return c.Count() == i+1 })
	}
	if c.Outcome(2) != mq.Confirmed || c.Outcome(3) != mq.Refused || c.Outcome(4) != mq.Refused {
		t.Errorf("outcomes = %v %v %v %v, want the second confirmed and the last two refused", c.Outcome(1), c.Outcome(2), c.Outcome(3), c.Outcome(4))
	}
	if d := s.MustGet(t, "q"); string(d.Content.Body()) != "0" {
		t.Errorf("head = %q, want 0", d.Content.Body())
	}
}

func TestPolicyDeliveryLimitSetAndCleared(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	s := h.Nodes[1].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	h.Administer(brokertest.PolicyOf("q", "delivery-limit", int64(1)))
	s.PublishTo(t, "", "q", "x", -1)
	reject := func() { s.MustSettle(t, mq.Fail, s.MustGet(t, "q")) }
	awaitRequeue := func() { testwait.For(t, "the message again", func() bool { return s.ReadyCount(t, "q") == 1 }) }
	reject()
	awaitRequeue()
	h.Administer(meta.PolicyClear{VHost: "/", Name: "p"})
	reject()
	awaitRequeue()
	h.Administer(brokertest.PolicyOf("q", "delivery-limit", int64(1)))
	reject() // the second counted failure
	testwait.For(t, "the message to be dropped", func() bool { return s.ReadyCount(t, "q") == 0 })
}

// A requeue is proposed under a policy with a delivery limit, and applied after the policy is removed. The
// limit is then -1 (unlimited), and must not cause the message to be dropped.
func TestPendingReturnSurvivesPolicyClear(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	h.Administer(brokertest.PolicyOf("q", "delivery-limit", int64(5)))
	s.PublishTo(t, "", "q", "x", -1)
	d := s.MustGet(t, "q")
	blocked, commit := h.StallProposals(1)
	s.MustSettle(t, mq.Fail, d)
	<-blocked // the requeue is proposed but not committed
	h.Administer(meta.PolicyClear{VHost: "/", Name: "p"})
	commit()
	testwait.For(t, "the message to be ready", func() bool { return s.ReadyCount(t, "q") == 1 })
	if st := h.Nodes[0].Shard(1).Status(d.Queue); st.Withdrawn != 0 {
		t.Errorf("%d messages are withdrawn, want 0", st.Withdrawn)
	}
}

// A node that restores the metadata from a snapshot does not see the entry that set the policy, but must
// apply the policy to the queues that it leads.
func TestPolicyFromSnapshotApplies(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	for i := range 6 {
		s.PublishTo(t, "", "q", strconv.Itoa(i), -1)
	}
	state := meta.New()
	if err := state.Restore(h.Nodes[0].View().AppendTo(nil)); err != nil {
		t.Fatal(err)
	}
	p := brokertest.PolicyOf("q", "max-length", int64(2))
	if _, _, err := state.Apply(state.View().Index()+1, 1, meta.AppendEntry(nil, 1, 0, p)); err != nil {
		t.Fatal(err)
	}
	if err := h.Nodes[0].Metadata().Restore(strings.NewReader(string(state.AppendTo(nil)))); err != nil {
		t.Fatal(err)
	}
	testwait.For(t, "the excess to be dropped", func() bool { return h.Nodes[0].Shard(1).Stat(h.Nodes[0].View().Queue("/", "q").ID).Ready == 2 })
}

func TestPolicyValidationMessages(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	long := strings.Repeat("x", 4097)
	modifiedPolicy := func(change func(*meta.Policy)) meta.PolicySet {
		p := brokertest.PolicyOf("q", "max-length", int64(1))
		change(&p.Policy)
		return p
	}
	for _, c := range []struct {
		policy meta.PolicySet
		want   string
	}{
		{brokertest.PolicyOf("q", "max-length", int64(-10), "x", int64(1)), "-10 is not a valid maximum length"},
		{brokertest.PolicyOf("q", "nope", int64(1)), `The following keys are not recognised policy settings: "nope".`},
		{brokertest.PolicyOf("q", "max_length", int64(1)), `The following keys are not recognised policy settings: "max_length". Did you mean "max-length"?`},
		{brokertest.PolicyOf("q", "x-expires", int64(1), "messageTTL", int64(1)), `The following keys are not recognised policy settings: "x-expires", "messageTTL". Did you mean "expires"? Did you mean "message-ttl"?`},
		{brokertest.PolicyOf("q", "expires", []any{brokertest.Args("a", nil)}), `[{"a": null}] is not a valid queue expiry`},
		{brokertest.PolicyOf("q", "max-priority", int64(10)), `The following keys are not recognised policy settings: "max-priority".`},
		{brokertest.PolicyOf("q"), "no policy provided"},
		{brokertest.PolicyOf("q", "overflow", "x"), `"x" is not a valid overflow value. Must be one of: drop-head, reject-publish, reject-publish-dlx`},
		{brokertest.PolicyOf("q", "consumer-timeout", "a"), `"a" is not a valid consumer timeout`},
		{brokertest.PolicyOf("q", "dead-letter-strategy", "a"), `"a" is not a valid dead letter strategy. Must be one of: at-most-once, at-least-once`},
		{brokertest.PolicyOf("q", "delayed-retry-type", "x"), `"x" is not a valid delayed retry type. Must be one of: all, failed, returned, disabled`},
		{brokertest.PolicyOf("q", "delayed-retry-min", int64(0)), `0 is not a valid delayed retry minimum delay. Must be a positive integer`},
		{brokertest.PolicyOf("q", "delayed-retry-max", "x"), `"x" is not a valid delayed retry maximum delay. Must be a positive integer`},
		{brokertest.PolicyOf("q", "delayed-retry-type", "all"), `delayed-retry-min is required when delayed-retry-type is all`},
		{brokertest.PolicyOf("q", "delayed-retry-min", int64(5), "delayed-retry-max", int64(4)), `delayed-retry-max (4) must not be smaller than delayed-retry-min (5)`},
		{brokertest.PolicyOf("q", "message-ttl", true), `true is not a valid message TTL`},
		{brokertest.PolicyOf("q", "expires", int64(0)), `0 is not a valid queue expiry`},
		{brokertest.PolicyOf("q", "alternate-exchange", int64(0)), `0 is not a valid alternate exchange name`},
		{brokertest.PolicyOf("q", "max-length", int64(1), "max-length", int64(1)), `the policy has the key "max-length" more than once`},
		{brokertest.PolicyOf("^q(", "max-length", int64(1)), "pattern should be regular expression but is invalid: error parsing regexp: missing closing ): `^q(`"},
		{brokertest.PolicyOf(long, "max-length", int64(1)), "pattern should be regular expression but is invalid: 4097 bytes long, the limit is 4096"},
		{modifiedPolicy(func(p *meta.Policy) { p.ApplyTo = "foo" }), "apply-to 'foo' unrecognised; should be one of: 'queues', 'classic_queues', 'quorum_queues', 'streams', 'exchanges', or 'all'"},
		{modifiedPolicy(func(p *meta.Policy) { p.Name = "" }), "a policy's name must have 1 to 255 bytes"},
		{modifiedPolicy(func(p *meta.Policy) { p.Operator, p.Definition = true, brokertest.Args("dead-letter-exchange", "x") }), `The following keys are not recognised policy settings: "dead-letter-exchange". An operator policy cannot set "dead-letter-exchange": use a regular policy.`},
	} {
		_, err := h.Nodes[0].Operator().Administer(t.Context(), c.policy)
		brokertest.WantErrorText(t, err, "PRECONDITION_FAILED - Validation failed\n\n"+c.want+"\n")
	}
	if _, err := h.Nodes[0].Operator().Administer(t.Context(), meta.IncarnationEnd{}); err == nil {
		t.Error("Administer accepted IncarnationEnd")
	}
	p := brokertest.PolicyOf("q", "max-length", int64(1))
	p.VHost = "nope"
	_, err := h.Nodes[0].Operator().Administer(t.Context(), p)
	brokertest.WantErrorText(t, err, "NOT_FOUND - Virtual host 'nope' does not exist")
}

// A policy names a missing dead-letter exchange, and is then corrected.
func TestUnroutableDeadLettersFollowCorrectedPolicy(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 1, 1)
		s := h.Nodes[0].Connect(t)
		s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: true}, mq.QueueDeclare{Name: "dead", Durable: true})
		h.Administer(brokertest.PolicyOf("^q$", "dead-letter-exchange", "typo", "dead-letter-strategy", "at-least-once", "message-ttl", int64(1)))
		acks := brokertest.NewConfirms()
		for i := range shard.WithdrawnMax {
			s.MustPublish(t, "q", "m", acks, uint64(i+1))
		}
		replica, id := h.Nodes[0].Shard(1), h.Nodes[0].View().Queue("/", "q").ID
		testwait.For(t, "all messages to expire", func() bool { return replica.Status(id).Withdrawn == shard.WithdrawnMax })
		h.Administer(brokertest.PolicyOf("^q$", "dead-letter-exchange", "", "dead-letter-routing-key", "dead", "dead-letter-strategy", "at-least-once"))
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		s.PublishTo(t, "", "q", "new", -1)
		testwait.For(t, "a new message for the consumer", func() bool { return len(in.All()) > 0 })
		testwait.For(t, "the dead letters", func() bool { return s.ReadyCount(t, "dead") == shard.WithdrawnMax })
	})
}
