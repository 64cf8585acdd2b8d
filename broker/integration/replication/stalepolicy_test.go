package replication

import (
	"slices"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/internal/testwait"
	"warren/mq"
)

func TestStaleLeaderIgnoresClearedLengthLimit(t *testing.T) {
	for _, limit := range []string{"max-length", "max-length-bytes"} {
		for _, lag := range []time.Duration{100 * time.Millisecond, time.Minute} {
			brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
				s, catchUp := h.ClearPolicyWithLag(t, limit, int64(5))
				want := s.PublishNumbers(t, "q", 100)
				h.SetLeader(1, h.Nodes[1])
				time.AfterFunc(lag, catchUp)
				s.WantReady(t, "q", 100)
				first := s.MustGet(t, "q")
				if got := string(first.Content.Body()); got != "0" || first.Redelivered {
					t.Errorf("the first message is %q, redelivered=%v; want 0, not redelivered", got, first.Redelivered)
				}
				brokertest.AdvanceTime(lag + time.Second)
				if got := s.GetAll(t, "q"); !slices.Equal(got, want[1:]) {
					t.Errorf("limit %s, metadata lag %v: the queue has %q, want all remaining messages", limit, lag, got)
				}
			})
		}
	}
}

func TestLengthLimitAppliedAfterConfirmation(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		h.Administer(brokertest.PolicyOf("^q$", "max-length", int64(5)))
		h.SetLeader(1, h.Nodes[1])
		catchUp := h.Lag(mq.MetadataGroup, h.Nodes[1])
		s.MustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true})
		want := s.PublishNumbers(t, "q", 100)
		brokertest.AdvanceTime(time.Minute)
		catchUp()
		brokertest.AdvanceTime(time.Second)
		if got := s.GetAll(t, "q"); !slices.Equal(got, want[95:]) {
			t.Errorf("the queue has %q, want only the newest messages", got)
		}
	})
}

func TestStaleLeaderIgnoresClearedDeliveryLimit(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, catchUp := h.ClearPolicyWithLag(t, "delivery-limit", int64(0))
		h.SetLeader(1, h.Nodes[1])
		s.PublishNumbers(t, "q", 2)
		s.MustSettle(t, mq.Fail, s.MustGet(t, "q"))
		time.AfterFunc(100*time.Millisecond, catchUp)
		if got := s.GetAll(t, "q"); !slices.Equal(got, []string{"0", "1"}) {
			t.Errorf("the queue has %q, want [0 1]", got)
		}
	})
}

func TestStaleLeaderIgnoresClearedDeadLetterPolicy(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s, catchUp := h.ClearPolicyWithLag(t, "dead-letter-exchange", "", "dead-letter-routing-key", "dead")
		h.SetLeader(1, h.Nodes[1])
		s.PublishAndReject(t, 1)
		brokertest.AdvanceTime(100 * time.Millisecond)
		catchUp()
		h.AwaitQEmpty(t)
		s.WantReady(t, "dead", 0)
	})
}

// The node with stale metadata is the consumer's home, the leader, or both.
func TestStaleNodeHonoursNewDeadLetterPolicy(t *testing.T) {
	for _, c := range []struct{ home, leader int }{{1, 0}, {0, 1}, {1, 1}} {
		brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
			s, consumer, in := h.Nodes[2].Connect(t), h.Nodes[c.home].Connect(t), brokertest.NewInbox()
			s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: true}, mq.QueueDeclare{Name: "dead", Durable: true})
			h.SetLeader(1, h.Nodes[c.leader])
			consumer.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
			catchUp := h.Lag(mq.MetadataGroup, h.Nodes[1])
			h.Administer(brokertest.PolicyOf("^q$", "dead-letter-exchange", "", "dead-letter-routing-key", "dead"))
			s.PublishTo(t, "", "q", "rejected", -1)
			s.PublishTo(t, "", "q", "expired", 1)
			testwait.For(t, "a delivery", func() bool { return len(in.All()) == 1 })
			brokertest.AdvanceTime(10 * time.Millisecond)
			consumer.MustSettle(t, mq.Discard, in.All()[0])
			brokertest.AdvanceTime(5 * time.Second)
			catchUp()
			brokertest.AdvanceTime(time.Second)
			s.WantReady(t, "dead", 2)
		})
	}
}

// changePolicyWithLag replaces the policy of "dead", which gets the dead letters of "q". Its leader, node 1,
// does not apply the change until CatchUp.
func changePolicyWithLag(t *testing.T, h *brokertest.Cluster, before, after []any) (s *brokertest.Client, catchUp func()) {
	s = h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")})
	h.Nodes[1].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
	h.Administer(brokertest.PolicyOf("^dead$", before...))
	catchUp = h.Lag(mq.MetadataGroup, h.Nodes[1])
	h.Administer(brokertest.PolicyOf("^dead$", after...))
	return s, catchUp
}

func TestStaleLeaderHonoursRaisedLimit(t *testing.T) {
	for overflow, n := range map[string]int{"reject-publish": 600, "reject-publish-dlx": 3} {
		for _, lag := range []time.Duration{100 * time.Millisecond, time.Minute} {
			t.Run(overflow+"/"+lag.String(), func(t *testing.T) {
				brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
					s, catchUp := changePolicyWithLag(t, h,
						[]any{"max-length", int64(1), "overflow", overflow, "dead-letter-exchange", "amq.fanout"},
						[]any{"max-length", int64(1000), "overflow", "reject-publish"})
					want := s.PublishNumbers(t, "q", n)
					_, all := s.ConsumeUnacked(t, "q", n)
					s.MustSettle(t, mq.Discard, all...)
					brokertest.AdvanceTime(lag)
					catchUp()
					brokertest.WantSameElements(t, s.GetUntilIdle(t, "dead"), want)
				})
			})
		}
	}
}

// The leader of "q" can confirm its policies only after lag. The queue's arguments refuse the third message,
// and its policy, once confirmed, refuses the second.
func TestOnlyConfirmedPolicyRefuses(t *testing.T) {
	for lag, nAccepted := range map[time.Duration]int{100 * time.Millisecond: 1, time.Minute: 2} {
		brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
			s := h.Nodes[0].Connect(t)
			s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.RejectPublishArgs(2)})
			h.Administer(brokertest.PolicyOf("^q$", "max-length", int64(1)))
			h.SetLeader(1, h.Nodes[1])
			catchUp := h.Lag(mq.MetadataGroup, h.Nodes[1])
			s.MustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true})
			time.AfterFunc(lag, catchUp)
			sent := s.PublishNumbers(t, "q", 3)
			brokertest.AdvanceTime(lag)
			if got := s.GetAll(t, "q"); !slices.Equal(got, sent[:nAccepted]) {
				t.Errorf("metadata lag %v: the queue has %q, want %q", lag, got, sent[:nAccepted])
			}
		})
	}
}
