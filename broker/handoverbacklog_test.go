package broker

import (
	"fmt"
	"testing"
	"time"

	"warren/broker/shard"
	"warren/broker/shard/handover"
	"warren/fsm/meta"
	"warren/internal/longtest"
	"warren/mq"
	"warren/storage/vfs"
)

func deadLetterArgs(extraArgs ...any) mq.Table {
	return args(append(extraArgs, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")...)
}

// The metadata group commits the deletion sooner than the queue's group commits the rejects.
func TestUncommittedRejectsOutliveQueue(t *testing.T) {
	for name, deleteOp := range map[string]mq.Op{"delete": mq.QueueDelete{Name: "q"}, "if-empty": mq.QueueDelete{Name: "q", IfEmpty: true}} {
		t.Run(name, func(t *testing.T) {
			atOldestAndNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
				s, other := h.nodes[1].open(t), h.nodes[2].open(t)
				s.mustChange(t, mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueDeclare{Name: "q", Durable: true, Args: deadLetterArgs()})
				want := s.publishNumbers(t, "q", 10)
				_, all := s.consumeUnacked(t, "q", 10)
				h.setCommitDelay(1, 20*time.Millisecond)
				s.settle(t, mq.Discard, all...)
				advanceTime(time.Millisecond) // the rejects reach the leader
				other.mustChange(t, deleteOp)
				wantSameElements(t, s.getUntilIdle(t, "dead"), want)
			})
		})
	}
}

func TestDeadLetterBacklogOutlivesQueue(t *testing.T) {
	longtest.Require(t, "dead-letters over WithdrawnMax messages in each case")
	const n = shard.WithdrawnMax + 500
	for _, reason := range []string{"x-message-ttl", "x-max-length"} {
		for _, exclusive := range []bool{false, true} {
			t.Run(fmt.Sprint(reason, " exclusive ", exclusive), func(t *testing.T) {
				atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
					other, s := h.nodes[1].open(t), h.nodes[0].open(t)
					other.mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
					s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: !exclusive, Exclusive: exclusive, Args: deadLetterArgs(reason, int32(0))})
					h.setCommitDelay(2, 100*time.Millisecond)
					s.publishNumbers(t, "q", n)
					if exclusive {
						s.Close()
					} else {
						s.mustChange(t, mq.QueueDelete{Name: "q"})
					}
					advanceTime(time.Minute)
					other.wantReady(t, "dead", n)
				})
			})
		}
	}
}

// withSlowDisks runs a test on nodes that keep few bodies in memory, and on which each disk read takes the
// given time.
func withSlowDisks(t *testing.T, readDelay time.Duration, test func(t *testing.T, h *testCluster)) {
	runSimulated(t, func(t *testing.T) {
		h := newPagingCluster(t, 3, 1, tinyMemory).withNewestLevel(t)
		h.awaitLeaders(t)
		for _, n := range h.nodes {
			n.disk.Inject(func(op vfs.Op, _ string) error {
				if op == vfs.OpRead {
					<-time.After(readDelay)
				}
				return nil
			})
		}
		test(t, h)
	})
}

func TestExpiredOnDiskDeadLetteredBeforeQueueExpires(t *testing.T) {
	withSlowDisks(t, 20*time.Millisecond, func(t *testing.T, h *testCluster) {
		const n = 5000
		s := h.nodes[0].open(t)
		s.mustChange(t, mq.QueueDeclare{Name: "dead", Durable: true},
			mq.QueueDeclare{Name: "q", Durable: true, Args: deadLetterArgs("x-message-ttl", int32(10_000), "x-expires", int32(10_050))})
		s.publishBacklog(t, "q", n)
		h.awaitPageOut(t, 1)
		advanceTime(5 * time.Minute)
		s.wantReady(t, "dead", n)
		if h.nodes[0].View().Queue("/", "q") != nil {
			t.Error("the queue has not expired")
		}
	})
}

// The message is still being read from disk when the queue is deleted, so only the Begin operation of its
// handover has been proposed.
func TestQueueRemovalWaitsForRetriedHandover(t *testing.T) {
	withSlowDisks(t, time.Second, func(t *testing.T, h *testCluster) {
		const n = 5000
		s := h.nodes[0].open(t)
		s.mustChange(t, mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueDeclare{Name: "q", Durable: true, Args: deadLetterArgs()})
		s.publishBacklog(t, "q", n)
		h.awaitPageOut(t, 1)
		h.setCommitDelay(1, 200*time.Millisecond)
		h.failOneProposal(1, 0)
		h.administer(policyOf("^q$", "max-length", int64(n-1)))
		advanceTime(100 * time.Millisecond)
		if _, err := h.nodes[0].Propose(t.Context(), meta.QueueDelete{VHost: "/", Name: "q"}); err != nil {
			t.Fatal(err)
		}
		advanceTime(time.Minute)
		s.wantReady(t, "dead", 1)
	})
}

// failOneProposal makes a group fail one proposal, after the given number of successful ones.
func (h *testCluster) failOneProposal(g mq.GroupID, successes int) {
	l := h.groups[g]
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shouldFail = func() bool { successes--; return successes == -1 }
}

// The log rejects one entry and accepts the next, which was proposed before the rejection.
func TestHandoverContinuesAfterFailedProposal(t *testing.T) {
	for failingProposal := range 4 {
		withSlowDisks(t, time.Millisecond, func(t *testing.T, h *testCluster) {
			const n = 1000
			s := h.nodes[0].open(t)
			s.mustChange(t, mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueDeclare{Name: "q", Durable: true, Args: deadLetterArgs()})
			s.publishBacklog(t, "q", n)
			h.awaitPageOut(t, 1)
			h.setCommitDelay(1, 20*time.Millisecond)
			h.failOneProposal(1, failingProposal)
			h.administer(policyOf("^q$", "max-length", int64(0)))
			advanceTime(time.Minute)
			s.wantReady(t, "dead", n)
		})
	}
}

func TestRejectPublishBoundsQueueWithBlockedDeadLetters(t *testing.T) {
	for _, limit := range []string{"x-max-length", "x-max-length-bytes"} {
		atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
			s := h.nodes[0].open(t)
			s.mustChange(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: rejectPublishArgs(0)}, mq.QueueDeclare{Name: "q", Durable: true,
				Args: deadLetterArgs(limit, int32(2000), "x-overflow", "reject-publish", "x-dead-letter-strategy", "at-least-once", "x-message-ttl", int32(1))})
			for range 20 {
				s.publishNumbers(t, "q", 500)
				advanceTime(time.Second)
			}
			q := h.nodes[0].View().Queue("/", "q")
			if n := h.nodes[0].state(t, q.Group).Queue(q.ID).Count(); n > shard.WithdrawnMax+2500 {
				t.Errorf("with %s the queue holds %d messages, want at most WithdrawnMax+2500", limit, n)
			}
		})
	}
}

func TestDeadLettersOfDeletedQueuesAreBounded(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s := h.nodes[0].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: rejectPublishArgs(0)})
		for range handover.RefusedOfGroupMax/handover.RefusedMax + 2 {
			s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: deadLetterArgs("x-max-length", int32(0))})
			s.publishNumbers(t, "q", handover.RefusedMax)
			s.mustChange(t, mq.QueueDelete{Name: "q"})
		}
		advanceTime(2 * handover.RefusedWait)
		st, n := h.nodes[0].state(t, 1), uint64(0)
		for _, id := range st.Queues() {
			n += st.Queue(id).Count()
		}
		if n != handover.RefusedOfGroupMax {
			t.Errorf("%d dead letters wait, want %d", n, handover.RefusedOfGroupMax)
		}
	})
}

func TestPartlyDeliveredTransfersDoNotThrottleGroup(t *testing.T) {
	longtest.Require(t, "publishes twice WithdrawnMax messages one by one")
	for _, failover := range []bool{false, true} {
		t.Run(fmt.Sprint("failover ", failover), func(t *testing.T) {
			atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
				const delayed, unrelated = 2*shard.WithdrawnMax + 100, 2000
				s := h.nodes[0].open(t)
				s.mustChange(t, mq.ExchangeDeclare{Name: "later", Type: "x-delayed-message", Durable: true, Args: args("x-delayed-type", "fanout")},
					mq.QueueDeclare{Name: "full", Durable: true, Args: rejectPublishArgs(0)}, mq.QueueBind{Queue: "full", Exchange: "later"},
					mq.QueueDeclare{Name: "free", Durable: true}, mq.QueueBind{Queue: "free", Exchange: "later"},
					mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueDeclare{Name: "q", Durable: true, Args: deadLetterArgs()})
				s.publishNumbers(t, "q", unrelated)
				for range delayed {
					s.publishWithHeaders(t, "later", "", "m", args("x-delay", int32(1000)))
				}
				advanceTime(5 * time.Second)
				if failover {
					h.setLeader(1, h.nodes[1])
					advanceTime(5 * time.Second)
				}
				s.wantReady(t, "free", delayed)

				h.setCommitDelay(1, 10*time.Millisecond)
				h.administer(policyOf("^q$", "max-length", int64(0)))
				advanceTime(time.Second)
				s.wantReady(t, "dead", unrelated)
			})
		})
	}
}
