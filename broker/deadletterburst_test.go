package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"warren/broker/shard"
	"warren/broker/shard/handover"
	"warren/fsm/queue"
	"warren/internal/longtest"
	"warren/internal/tuning"
	"warren/mq"
)

func TestLengthLimitHoldsAndKeepsDeadLettersInBurst(t *testing.T) {
	longtest.Require(t, "dead-letters twice WithdrawnMax messages")
	for _, overflow := range []string{"drop-head", "reject-publish-dlx"} {
		t.Run(overflow, func(t *testing.T) {
			atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
				const n, limit = 2 * shard.WithdrawnMax, 10
				setUpDeadLettering(t, h, "x-max-length", int32(limit), "x-overflow", overflow)
				s := h.nodes[0].open(t)
				h.setCommitDelay(1, 10*time.Millisecond)
				h.setCommitDelay(2, 100*time.Millisecond)
				s.publishBacklog(t, "q", n)
				if got := s.node.Shard(1).Stat(s.node.View().Queue("/", "q").ID).Ready; got != limit {
					t.Errorf("%d messages are ready at the last confirm, want %d", got, limit)
				}
				advanceTime(time.Minute)
				s.wantReady(t, "dead", n-limit)
			})
		})
	}
}

// declareFullDestination declares "q", whose messages expire at once, and its dead-letter queue "dead", which
// takes 100 messages. With withCopy, the unlimited queue "copy" gets the dead letters too.
func (s *client) declareFullDestination(t *testing.T, withCopy bool) {
	t.Helper()
	s.mustChange(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: rejectPublishArgs(100)}, mq.QueueBind{Queue: "dead", Exchange: "amq.fanout"},
		mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-dead-letter-exchange", "amq.fanout", "x-message-ttl", int32(1), "x-max-length", int32(5000), "x-overflow", "reject-publish")})
	if withCopy {
		s.mustChange(t, mq.QueueDeclare{Name: "copy", Durable: true}, mq.QueueBind{Queue: "copy", Exchange: "amq.fanout"})
	}
}

// With a copy, the waiting dead letters are narrowed, and the next leader must not send them to it again.
func TestBurstWaitsForFullDestination(t *testing.T) {
	for _, withCopy := range []bool{false, true} {
		t.Run(fmt.Sprint("copy ", withCopy), func(t *testing.T) {
			withLimits(t, tuning.Limits{WithdrawnMax: 16, RefusedMax: 4}, func(t *testing.T, h *testCluster) {
				s := h.nodes[0].open(t)
				s.declareFullDestination(t, withCopy)
				want := s.publishNumbers(t, "q", 600)
				advanceTime(10 * time.Second)
				q := s.node.View().Queue("/", "q")
				if withCopy {
					s.wantReady(t, "copy", 600)
					if n := countTickets(s.node.state(t, q.Group).Queue(q.ID)); n > 100 {
						t.Errorf("%d of 500 waiting dead letters have a ticket, want few", n)
					}
				}
				h.setLeader(q.Group, h.nodes[2])
				wantSameElements(t, s.getUntilIdle(t, "dead"), want)
				if withCopy {
					wantSameElements(t, s.getAll(t, "copy"), want)
				}
			})
		})
	}
}

func TestNarrowedDeadLetterIsNotRoutedAnew(t *testing.T) {
	withLimits(t, tuning.Limits{WithdrawnMax: 16, RefusedMax: 4}, func(t *testing.T, h *testCluster) {
		s := h.nodes[0].open(t)
		s.declareFullDestination(t, true)
		s.publishNumbers(t, "q", 600)
		advanceTime(10 * time.Second)
		h.setLeader(h.groupOf("q"), h.nodes[2])
		s.mustChange(t, mq.QueueDelete{Name: "dead"})
		advanceTime(time.Minute)
		s.wantReady(t, "copy", 600)
		s.wantReady(t, "q", 0)
	})
}

func TestDestinationThatStaysFullBoundsSource(t *testing.T) {
	for _, withCopy := range []bool{false, true} {
		t.Run(fmt.Sprint("copy ", withCopy), func(t *testing.T) {
			withLimits(t, tuning.Limits{WithdrawnMax: 16, RefusedMax: 4}, func(t *testing.T, h *testCluster) {
				const rate, seconds = 10, 200
				s := h.nodes[0].open(t)
				s.declareFullDestination(t, withCopy)
				for range seconds {
					s.publishNumbers(t, "q", rate)
					advanceTime(time.Second)
				}
				q := s.node.View().Queue("/", "q")
				perWait := rate * uint64(handover.RefusedWait/time.Second)
				if n := s.node.state(t, q.Group).Queue(q.ID).Count(); n < perWait || n > perWait+10*rate {
					t.Errorf("%d dead letters wait, want about %d", n, perWait)
				}
				advanceTime(2 * handover.RefusedWait)
				removed := s.node.state(t, q.Group).Removals(q.ID)
				if want := (mq.Removals{mq.DeadLettered: 100, mq.DestinationFull: rate*seconds - 100 - 4}); removed != want {
					t.Errorf("removals = %v, want %v", removed, want)
				}
			})
		})
	}
}

func TestUnavailableDestinationDelaysOnlyItsMessages(t *testing.T) {
	withSmallBudget(t, 2, tuning.Limits{OutboxBytes: 64 << 10}, func(t *testing.T, h *testCluster) {
		s := h.nodes[0].open(t)
		h.nodes[1].open(t).mustDeclare(t, mq.QueueDeclare{Name: "far", Durable: true})
		s.mustChange(t, mq.QueueDeclare{Name: "near", Durable: true},
			mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-message-ttl", int32(1), "x-dead-letter-exchange", "amq.direct")},
			mq.QueueBind{Queue: "q", Exchange: "amq.fanout"},
			mq.QueueBind{Queue: "near", Exchange: "amq.direct", RoutingKey: "near"}, mq.QueueBind{Queue: "far", Exchange: "amq.direct", RoutingKey: "q"})
		h.removeLeader(2)
		want := s.publishNumbers(t, "q", 3000)
		s.publishTo(t, "amq.fanout", "near", "m", -1)
		advanceTime(time.Second)
		s.wantReady(t, "near", 1)
		h.setLeader(2, h.nodes[1])
		s.publishTo(t, "", "q", "last", -1)
		if got := s.getUntilIdle(t, "far"); !slices.Equal(got, append(want, "last")) {
			t.Errorf("got %d dead letters, want %d in the original order", len(got), len(want)+1)
		}
	})
}

// One dead letter goes to two groups. The group that has stored it must not count as unavailable with the other.
func TestSharedDeadLetterDoesNotDelayAvailableGroup(t *testing.T) {
	for _, nearWasUnavailable := range []bool{false, true} {
		atNewestLevel(t, 3, func(t *testing.T, h *testCluster) {
			s := h.nodes[0].open(t)
			h.nodes[1].open(t).mustDeclare(t, mq.QueueDeclare{Name: "far", Durable: true})
			h.nodes[2].open(t).mustDeclare(t, mq.QueueDeclare{Name: "near", Durable: true})
			s.mustChange(t, mq.QueueBind{Queue: "near", Exchange: "amq.fanout"}, mq.QueueBind{Queue: "far", Exchange: "amq.fanout"},
				mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-message-ttl", int32(1), "x-dead-letter-exchange", "amq.fanout")},
				mq.QueueDeclare{Name: "other", Durable: true, Args: args("x-message-ttl", int32(1), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "near")})
			h.removeLeader(2)
			if nearWasUnavailable {
				h.removeLeader(3)
			}
			s.publishNumbers(t, "q", 1)
			advanceTime(time.Second)
			if nearWasUnavailable {
				h.setLeader(3, h.nodes[2])
			}
			s.publishNumbers(t, "other", 1)
			s.publishNumbers(t, "q", 1)
			advanceTime(10 * time.Second)
			s.wantReady(t, "near", 3)
			h.setLeader(2, h.nodes[1])
			advanceTime(10 * time.Second)
			s.wantReady(t, "far", 2)
		})
	}
}

func TestPurgeKeepsWaitingDeadLetters(t *testing.T) {
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		setUpDeadLettering(t, h, "x-max-length", int32(10))
		s := h.nodes[0].open(t)
		h.removeLeader(2)
		want := s.publishNumbers(t, "q", 100)[:90]
		if r, err := s.Change(t.Context(), mq.QueuePurge{Name: "q"}); err != nil || r.Messages != 10 {
			t.Errorf("purge = %+v, %v; want 10 messages", r, err)
		}
		h.setLeader(2, h.nodes[1])
		wantSameElements(t, s.getUntilIdle(t, "dead"), want)
	})
}

func countTickets(q *queue.Queue) (n int) {
	for h := range q.Handovers() {
		if h.Ticket != 0 {
			n++
		}
	}
	return n
}
