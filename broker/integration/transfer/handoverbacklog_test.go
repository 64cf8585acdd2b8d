package transfer

import (
	"fmt"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/shard"
	"warren/broker/shard/handover"
	"warren/fsm/meta"
	"warren/internal/longtest"
	"warren/mq"
)

// The metadata group commits the deletion sooner than the queue's group commits the rejects.
func TestUncommittedRejectsOutliveQueue(t *testing.T) {
	for name, deleteOp := range map[string]mq.Op{"delete": mq.QueueDelete{Name: "q"}, "if-empty": mq.QueueDelete{Name: "q", IfEmpty: true}} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
				s, other := h.Nodes[1].Connect(t), h.Nodes[2].Connect(t)
				s.MustChange(t, mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.DeadLetterArgs()})
				want := s.PublishNumbers(t, "q", 10)
				_, all := s.ConsumeUnacked(t, "q", 10)
				h.SetCommitDelay(1, 20*time.Millisecond)
				s.MustSettle(t, mq.Discard, all...)
				brokertest.AdvanceTime(time.Millisecond) // the rejects reach the leader
				other.MustChange(t, deleteOp)
				brokertest.WantSameElements(t, s.GetUntilIdle(t, "dead"), want)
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
				brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
					other, s := h.Nodes[1].Connect(t), h.Nodes[0].Connect(t)
					other.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
					s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: !exclusive, Exclusive: exclusive, Args: brokertest.DeadLetterArgs(reason, int32(0))})
					h.SetCommitDelay(2, 100*time.Millisecond)
					s.PublishNumbers(t, "q", n)
					if exclusive {
						s.Close()
					} else {
						s.MustChange(t, mq.QueueDelete{Name: "q"})
					}
					brokertest.AdvanceTime(time.Minute)
					other.WantReady(t, "dead", n)
				})
			})
		}
	}
}

func TestExpiredOnDiskDeadLetteredBeforeQueueExpires(t *testing.T) {
	brokertest.WithSlowDisks(t, 20*time.Millisecond, func(t *testing.T, h *brokertest.Cluster) {
		const n = 5000
		s := h.Nodes[0].Connect(t)
		s.MustChange(t, mq.QueueDeclare{Name: "dead", Durable: true},
			mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.DeadLetterArgs("x-message-ttl", int32(10_000), "x-expires", int32(10_050))})
		s.PublishBacklog(t, "q", n)
		h.AwaitPageOut(t)
		brokertest.AdvanceTime(5 * time.Minute)
		s.WantReady(t, "dead", n)
		if h.Nodes[0].View().Queue("/", "q") != nil {
			t.Error("the queue has not expired")
		}
	})
}

// The message is still being read from disk when the queue is deleted, so only the Begin operation of its
// handover has been proposed.
func TestQueueRemovalWaitsForRetriedHandover(t *testing.T) {
	brokertest.WithSlowDisks(t, time.Second, func(t *testing.T, h *brokertest.Cluster) {
		const n = 5000
		s := h.Nodes[0].Connect(t)
		s.MustChange(t, mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.DeadLetterArgs()})
		s.PublishBacklog(t, "q", n)
		h.AwaitPageOut(t)
		h.SetCommitDelay(1, 200*time.Millisecond)
		failOneProposal(h, 1, 0)
		h.Administer(brokertest.PolicyOf("^q$", "max-length", int64(n-1)))
		brokertest.AdvanceTime(100 * time.Millisecond)
		if _, err := h.Nodes[0].Propose(t.Context(), meta.QueueDelete{VHost: "/", Name: "q"}); err != nil {
			t.Fatal(err)
		}
		brokertest.AdvanceTime(time.Minute)
		s.WantReady(t, "dead", 1)
	})
}

// failOneProposal makes a group fail one proposal, after the given number of successful ones.
func failOneProposal(h *brokertest.Cluster, g mq.GroupID, successes int) {
	l := h.Groups[g]
	l.Mu.Lock()
	defer l.Mu.Unlock()
	l.ShouldFail = func() bool { successes--; return successes == -1 }
}

// The log rejects one entry and accepts the next, which was proposed before the rejection.
func TestHandoverContinuesAfterFailedProposal(t *testing.T) {
	for failingProposal := range 4 {
		brokertest.WithSlowDisks(t, time.Millisecond, func(t *testing.T, h *brokertest.Cluster) {
			const n = 1000
			s := h.Nodes[0].Connect(t)
			s.MustChange(t, mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.DeadLetterArgs()})
			s.PublishBacklog(t, "q", n)
			h.AwaitPageOut(t)
			h.SetCommitDelay(1, 20*time.Millisecond)
			failOneProposal(h, 1, failingProposal)
			h.Administer(brokertest.PolicyOf("^q$", "max-length", int64(0)))
			brokertest.AdvanceTime(time.Minute)
			s.WantReady(t, "dead", n)
		})
	}
}

func TestRejectPublishBoundsQueueWithBlockedDeadLetters(t *testing.T) {
	for _, limit := range []string{"x-max-length", "x-max-length-bytes"} {
		brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
			s := h.Nodes[0].Connect(t)
			s.MustChange(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: brokertest.RejectPublishArgs(0)}, mq.QueueDeclare{Name: "q", Durable: true,
				Args: brokertest.DeadLetterArgs(limit, int32(2000), "x-overflow", "reject-publish", "x-dead-letter-strategy", "at-least-once", "x-message-ttl", int32(1))})
			for range 20 {
				s.PublishNumbers(t, "q", 500)
				brokertest.AdvanceTime(time.Second)
			}
			q := h.Nodes[0].View().Queue("/", "q")
			if n := h.Nodes[0].State(t, q.Group).Queue(q.ID).Count(); n > shard.WithdrawnMax+2500 {
				t.Errorf("with %s the queue holds %d messages, want at most WithdrawnMax+2500", limit, n)
			}
		})
	}
}

func TestDeadLettersOfDeletedQueuesAreBounded(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: brokertest.RejectPublishArgs(0)})
		for range handover.RefusedSourcesMax + 2 {
			s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.DeadLetterArgs("x-max-length", int32(0))})
			s.PublishNumbers(t, "q", handover.RefusedMax)
			s.MustChange(t, mq.QueueDelete{Name: "q"})
		}
		brokertest.AdvanceTime(2 * handover.RefusedWait)
		st, n := h.Nodes[0].State(t, 1), uint64(0)
		for _, id := range st.Queues() {
			n += st.Queue(id).Count()
		}
		const want = handover.RefusedSourcesMax * handover.RefusedMax
		if n != want {
			t.Errorf("%d dead letters wait, want %d", n, want)
		}
	})
}

func TestPartlyDeliveredTransfersDoNotThrottleGroup(t *testing.T) {
	longtest.Require(t, "publishes twice WithdrawnMax messages one by one")
	for _, failover := range []bool{false, true} {
		t.Run(fmt.Sprint("failover ", failover), func(t *testing.T) {
			brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
				const delayed, unrelated = 2*shard.WithdrawnMax + 100, 2000
				s := h.Nodes[0].Connect(t)
				s.MustChange(t, mq.ExchangeDeclare{Name: "later", Type: "x-delayed-message", Durable: true, Args: brokertest.Args("x-delayed-type", "fanout")},
					mq.QueueDeclare{Name: "full", Durable: true, Args: brokertest.RejectPublishArgs(0)}, mq.QueueBind{Queue: "full", Exchange: "later"},
					mq.QueueDeclare{Name: "free", Durable: true}, mq.QueueBind{Queue: "free", Exchange: "later"},
					mq.QueueDeclare{Name: "dead", Durable: true}, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.DeadLetterArgs()})
				s.PublishNumbers(t, "q", unrelated)
				for range delayed {
					s.PublishWithHeaders(t, "later", "", "m", brokertest.Args("x-delay", int32(1000)))
				}
				brokertest.AdvanceTime(5 * time.Second)
				if failover {
					h.SetLeader(1, h.Nodes[1])
					brokertest.AdvanceTime(5 * time.Second)
				}
				s.WantReady(t, "free", delayed)

				h.SetCommitDelay(1, 10*time.Millisecond)
				h.Administer(brokertest.PolicyOf("^q$", "max-length", int64(0)))
				brokertest.AdvanceTime(time.Second)
				s.WantReady(t, "dead", unrelated)
			})
		})
	}
}
