package transfer

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/shard"
	"warren/broker/shard/handover"
	"warren/internal/longtest"
	"warren/internal/tuning"
	"warren/mq"
)

func TestLengthLimitHoldsAndKeepsDeadLettersInBurst(t *testing.T) {
	longtest.Require(t, "dead-letters twice WithdrawnMax messages")
	for _, overflow := range []string{"drop-head", "reject-publish-dlx"} {
		t.Run(overflow, func(t *testing.T) {
			brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
				const n, limit = 2 * shard.WithdrawnMax, 10
				brokertest.SetUpDeadLettering(t, h, "x-max-length", int32(limit), "x-overflow", overflow)
				s := h.Nodes[0].Connect(t)
				h.SetCommitDelay(1, 10*time.Millisecond)
				h.SetCommitDelay(2, 100*time.Millisecond)
				s.PublishBacklog(t, "q", n)
				if got := s.Node.Shard(1).Stat(s.Node.View().Queue("/", "q").ID).Ready; got != limit {
					t.Errorf("%d messages are ready at the last confirm, want %d", got, limit)
				}
				brokertest.AdvanceTime(time.Minute)
				s.WantReady(t, "dead", n-limit)
			})
		})
	}
}

// declareFullDestination declares "q", whose messages expire at once, and its dead-letter queue "dead", which
// takes 100 messages. With withCopy, the unlimited queue "copy" gets the dead letters too.
func declareFullDestination(t *testing.T, s *brokertest.Client, withCopy bool) {
	t.Helper()
	s.MustChange(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: brokertest.RejectPublishArgs(100)}, mq.QueueBind{Queue: "dead", Exchange: "amq.fanout"},
		mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "amq.fanout", "x-message-ttl", int32(1), "x-max-length", int32(5000), "x-overflow", "reject-publish")})
	if withCopy {
		s.MustChange(t, mq.QueueDeclare{Name: "copy", Durable: true}, mq.QueueBind{Queue: "copy", Exchange: "amq.fanout"})
	}
}

// With a copy, the next leader must not add the waiting dead letters to it again.
func TestBurstWaitsForFullDestination(t *testing.T) {
	for _, withCopy := range []bool{false, true} {
		t.Run(fmt.Sprint("copy ", withCopy), func(t *testing.T) {
			brokertest.WithLimits(t, tuning.Limits{WithdrawnMax: 16, RefusedMax: 4}, func(t *testing.T, h *brokertest.Cluster) {
				s := h.Nodes[0].Connect(t)
				declareFullDestination(t, s, withCopy)
				want := s.PublishNumbers(t, "q", 600)
				brokertest.AdvanceTime(10 * time.Second)
				q := s.Node.View().Queue("/", "q")
				if withCopy {
					s.WantReady(t, "copy", 600)
				}
				h.SetLeader(q.Group, h.Nodes[2])
				brokertest.WantSameElements(t, s.GetUntilIdle(t, "dead"), want)
				if withCopy {
					brokertest.WantSameElements(t, s.GetAll(t, "copy"), want)
				}
			})
		})
	}
}

func TestPartlyDeliveredDeadLetterIsNotRoutedAnew(t *testing.T) {
	brokertest.WithLimits(t, tuning.Limits{WithdrawnMax: 16, RefusedMax: 4}, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[0].Connect(t)
		declareFullDestination(t, s, true)
		s.PublishNumbers(t, "q", 600)
		brokertest.AdvanceTime(10 * time.Second)
		h.SetLeader(h.GroupOf("q"), h.Nodes[2])
		s.MustChange(t, mq.QueueDelete{Name: "dead"})
		brokertest.AdvanceTime(time.Minute)
		s.WantReady(t, "copy", 600)
		s.WantReady(t, "q", 0)
	})
}

func TestDestinationThatStaysFullBoundsSource(t *testing.T) {
	for _, withCopy := range []bool{false, true} {
		t.Run(fmt.Sprint("copy ", withCopy), func(t *testing.T) {
			brokertest.WithLimits(t, tuning.Limits{WithdrawnMax: 16, RefusedMax: 4}, func(t *testing.T, h *brokertest.Cluster) {
				const rate, seconds = 10, 200
				s := h.Nodes[0].Connect(t)
				declareFullDestination(t, s, withCopy)
				for range seconds {
					s.PublishNumbers(t, "q", rate)
					brokertest.AdvanceTime(time.Second)
				}
				q := s.Node.View().Queue("/", "q")
				perWait := rate * uint64(handover.RefusedWait/time.Second)
				if n := s.Node.State(t, q.Group).Queue(q.ID).Count(); n < perWait || n > perWait+10*rate {
					t.Errorf("%d dead letters wait, want about %d", n, perWait)
				}
				brokertest.AdvanceTime(2 * handover.RefusedWait)
				removed := s.Node.State(t, q.Group).Removals(q.ID)
				if want := (mq.Removals{mq.DeadLettered: 100, mq.DestinationFull: rate*seconds - 100 - 4}); removed != want {
					t.Errorf("removals = %v, want %v", removed, want)
				}
			})
		})
	}
}

func TestUnavailableDestinationDelaysOnlyItsMessages(t *testing.T) {
	withSmallBudget(t, 2, tuning.Limits{OutboxBytes: 64 << 10}, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[0].Connect(t)
		h.Nodes[1].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "far", Durable: true})
		s.MustChange(t, mq.QueueDeclare{Name: "near", Durable: true},
			mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-message-ttl", int32(1), "x-dead-letter-exchange", "amq.direct")},
			mq.QueueBind{Queue: "q", Exchange: "amq.fanout"},
			mq.QueueBind{Queue: "near", Exchange: "amq.direct", RoutingKey: "near"}, mq.QueueBind{Queue: "far", Exchange: "amq.direct", RoutingKey: "q"})
		h.RemoveLeader(2)
		want := s.PublishNumbers(t, "q", 3000)
		s.PublishTo(t, "amq.fanout", "near", "m", -1)
		brokertest.AdvanceTime(time.Second)
		s.WantReady(t, "near", 1)
		h.SetLeader(2, h.Nodes[1])
		s.PublishTo(t, "", "q", "last", -1)
		if got := s.GetUntilIdle(t, "far"); !slices.Equal(got, append(want, "last")) {
			t.Errorf("got %d dead letters, want %d in the original order", len(got), len(want)+1)
		}
	})
}

// One dead letter goes to two groups. The group that has stored it must not count as unavailable with the other.
func TestSharedDeadLetterDoesNotDelayAvailableGroup(t *testing.T) {
	for _, nearWasUnavailable := range []bool{false, true} {
		brokertest.WithCluster(t, 3, func(t *testing.T, h *brokertest.Cluster) {
			s := h.Nodes[0].Connect(t)
			h.Nodes[1].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "far", Durable: true})
			h.Nodes[2].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "near", Durable: true})
			s.MustChange(t, mq.QueueBind{Queue: "near", Exchange: "amq.fanout"}, mq.QueueBind{Queue: "far", Exchange: "amq.fanout"},
				mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-message-ttl", int32(1), "x-dead-letter-exchange", "amq.fanout")},
				mq.QueueDeclare{Name: "other", Durable: true, Args: brokertest.Args("x-message-ttl", int32(1), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "near")})
			h.RemoveLeader(2)
			if nearWasUnavailable {
				h.RemoveLeader(3)
			}
			s.PublishNumbers(t, "q", 1)
			brokertest.AdvanceTime(time.Second)
			if nearWasUnavailable {
				h.SetLeader(3, h.Nodes[2])
			}
			s.PublishNumbers(t, "other", 1)
			s.PublishNumbers(t, "q", 1)
			brokertest.AdvanceTime(10 * time.Second)
			s.WantReady(t, "near", 3)
			h.SetLeader(2, h.Nodes[1])
			brokertest.AdvanceTime(10 * time.Second)
			s.WantReady(t, "far", 2)
		})
	}
}

func TestPurgeKeepsWaitingDeadLetters(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		brokertest.SetUpDeadLettering(t, h, "x-max-length", int32(10))
		s := h.Nodes[0].Connect(t)
		h.RemoveLeader(2)
		want := s.PublishNumbers(t, "q", 100)[:90]
		if r, err := s.Change(t.Context(), mq.QueuePurge{Name: "q"}); err != nil || r.Messages != 10 {
			t.Errorf("purge = %+v, %v; want 10 messages", r, err)
		}
		h.SetLeader(2, h.Nodes[1])
		brokertest.WantSameElements(t, s.GetUntilIdle(t, "dead"), want)
	})
}
