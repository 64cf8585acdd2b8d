package transfer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/broker/route/address"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/basic"
	"warren/mq/format"
	"warren/mq/mqtt"
	"warren/mq/queuearg"
)

// atomicCluster has the atomic queue "in" in group 1, with the messages 0, 1 and 2, and "out" in group 2. Its
// worker is on node 2, which leads no group.
type atomicCluster struct {
	*handoverCluster
	worker *brokertest.Client
	holds  atomic.Int32
}

func (h *atomicCluster) BeginHold(string) { h.holds.Add(1) }
func (h *atomicCluster) EndHold()         { h.holds.Add(-1) }

func withAtomicCluster(t *testing.T, test func(*testing.T, *atomicCluster)) {
	withHandoverCluster(t, func(t *testing.T, base *handoverCluster) {
		h := &atomicCluster{handoverCluster: base, worker: base.Nodes[2].Connect(t)}
		h.declareIn(1, "in", queuearg.AtomicTransactions, true, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "q")
		h.declareIn(2, "out")
		for i := range 3 {
			h.s.PublishTo(t, "", "in", fmt.Sprint(i), -1)
		}
		test(t, h)
	})
}

func toQueue(queue, body string) mq.Content {
	return append(mq.NewContent("", queue, []byte{0, 0}, len(body)), body...)
}

func settling(v mq.Verdict, ds ...mq.Delivery) []mq.Settlement {
	s := mq.Settlement{Verdict: v}
	for i := range ds {
		s.Held = append(s.Held, ds[i].Held())
	}
	return []mq.Settlement{s}
}

// startCommit commits in the background. afterStaging, which may be nil, runs before the decision.
func (h *atomicCluster) startCommit(s *brokertest.Client, settlements []mq.Settlement, afterStaging func() error, messages ...mq.Content) <-chan error {
	done := make(chan error, 1)
	ctx := h.T.Context()
	go func() {
		done <- s.CommitAtomically(ctx, &mq.AtomicTransaction{Settlements: settlements, Settled: func() {}, Hold: h, Stage: func(stage mq.StageFunc) error {
			for _, c := range messages {
				if _, err := stage(ctx, &mq.Publish{Content: c, ExpirationMs: -1}); err != nil {
					return err
				}
			}
			if afterStaging != nil {
				return afterStaging()
			}
			return nil
		}})
	}()
	return done
}

// commit acknowledges a delivery of the worker and publishes messages.
func (h *atomicCluster) commit(d mq.Delivery, messages ...mq.Content) error {
	return <-h.startCommit(h.worker, settling(mq.Ack, d), nil, messages...)
}

func (h *atomicCluster) wantCommitted(err error) {
	h.T.Helper()
	if err != nil {
		h.T.Fatalf("commit: %v", err)
	}
}

func (h *atomicCluster) wantQueue(queue string, want ...string) {
	h.T.Helper()
	if got := h.s.GetAll(h.T, queue); !slices.Equal(got, want) {
		h.T.Errorf("%s has %.40q, want %.40q", queue, got, want)
	}
}

// wantNothingStaged checks that the transaction queues are empty.
func (h *atomicCluster) wantNothingStaged() {
	h.T.Helper()
	brokertest.AdvanceTime(time.Second)
	for _, g := range []mq.GroupID{1, 2} {
		st := h.Nodes[0].State(h.T, g)
		for _, id := range st.Queues() {
			if n := st.Queue(id).Count(); id.IsTransactionQueue() && n > 0 {
				h.T.Errorf("group %d has %d staged messages", g, n)
			}
		}
	}
}

// blockOnFullQueue starts a commit whose message waits for the queue "full".
func (h *atomicCluster) blockOnFullQueue() <-chan error {
	h.T.Helper()
	h.addFullDestination()
	done := h.startCommit(h.worker, settling(mq.Ack, h.worker.MustGet(h.T, "in")), nil, toQueue("full", "waits"), toQueue("out", "passes"))
	brokertest.AdvanceTime(5 * time.Minute)
	if len(done) > 0 || h.holds.Load() != 1 {
		h.T.Fatalf("%d results and %d holds, want a blocked commit", len(done), h.holds.Load())
	}
	return done
}

func TestAtomicCommitPublishesUnchangedAndInOrder(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		large := strings.Repeat("x", 1<<20)
		h.s.MustDeclare(t, mq.QueueDeclare{Name: "transient"})
		messages := []mq.Content{toQueue("out", "a"), toQueue("out", large), toQueue("out", "b"), toQueue("in", "again"), toQueue("transient", "c"), toQueue("missing", "d")}
		h.wantCommitted(h.commit(h.worker.MustGet(t, "in"), messages...))
		if got := h.s.MustGet(t, "out").Content; !slices.Equal(got, messages[0]) {
			t.Errorf("content = %q, want %q", got, messages[0])
		}
		if st := h.Nodes[0].Shard(1).Stats(); st.Enqueued != 4 || st.Removed.Total() != 1 || st.Removed[mq.Acknowledged] != 1 {
			t.Errorf("group 1 counted %d messages and the removals %v, want 4 and one acknowledgement", st.Enqueued, st.Removed)
		}
		h.wantQueue("out", large, "b")
		h.wantQueue("in", "1", "2", "again")
		h.wantQueue("transient", "c")
		h.wantNothingStaged()
	})
}

func TestOnlyOneOfTwoConsumersCommits(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		first, other := h.worker.MustGet(t, "in"), h.worker.MustGet(t, "in")
		h.worker.MustSettle(t, mq.Requeue, first)
		brokertest.AdvanceTime(time.Second)
		h.wantCommitted(<-h.startCommit(h.s, settling(mq.Ack, h.s.MustGet(t, "in")), nil, toQueue("out", "winner")))
		brokertest.WantCode(t, <-h.startCommit(h.worker, settling(mq.Ack, first, other), nil, toQueue("out", "loser")), mq.PreconditionFailed, "already settled")
		h.worker.Close()
		h.wantQueue("out", "winner")
		h.wantQueue("in", "1", "2")
		h.wantNothingStaged()
	})
}

func TestResentCommitGetsItsFirstResult(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		d := h.worker.MustGet(t, "in")
		restore := h.DropFrames(peer.FrameResults, h.Nodes[2])
		winner := h.startCommit(h.worker, settling(mq.Ack, d), nil, toQueue("out", "winner"))
		brokertest.AdvanceTime(time.Second)
		loser := h.startCommit(h.worker, settling(mq.Ack, d), nil, toQueue("out", "loser"))
		brokertest.AdvanceTime(time.Second)
		restore()
		h.RestoreFromOwnSnapshot(1, h.Nodes[1])
		h.SetLeader(1, h.Nodes[1])
		h.wantCommitted(<-winner)
		brokertest.WantCode(t, <-loser, mq.PreconditionFailed, "already settled")
		h.wantQueue("out", "winner")
		h.wantQueue("in", "1", "2")
	})
}

func TestAtomicCommitRejectsAndRequeues(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		in := brokertest.NewInbox()
		h.worker.MustConsume(t, mq.ConsumeSpec{Queue: "in", Prefetch: 2}, in)
		brokertest.AdvanceTime(time.Second)
		got := in.All()
		h.wantCommitted(<-h.startCommit(h.worker, append(settling(mq.Discard, got[0]), settling(mq.Requeue, got[1])...), nil, toQueue("out", "a")))
		brokertest.AdvanceTime(time.Second)
		brokertest.WantDeath(t, h.s.MustGet(t, "q"), "in", address.Rejected, 1)
		if n := len(in.All()); n != 4 {
			t.Errorf("%d deliveries, want 4: both settlements free their credit", n)
		}
		h.wantQueue("out", "a")
	})
}

func TestRefusedAtomicCommitHasNoEffect(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		h.s.PublishTo(t, "", "q", "other", -1)
		d, first := h.worker.MustGet(t, "in"), toQueue("out", "a")
		brokertest.WantCode(t, <-h.startCommit(h.worker, settling(mq.Ack, d, h.worker.MustGet(t, "q")), nil, first), mq.PreconditionFailed, "several queues")
		brokertest.WantCode(t, <-h.startCommit(h.worker, settling(mq.Ack, d, d), nil, first), mq.PreconditionFailed, "already settled")
		brokertest.WantCode(t, h.commit(d, first, toQueue("amq.rabbitmq.reply-to.x", "b")), mq.PreconditionFailed, "direct reply")
		brokertest.WantCode(t, h.commit(d, first, mq.NewContent("missing", "", []byte{0, 0}, 0)), mq.NotFound, "missing")
		if _, err := h.Nodes[0].Propose(t.Context(), meta.PermissionSet{User: "guest", VHost: "/", Configure: ".*", Write: "^amq.default$", Read: ".*"}); err != nil {
			t.Fatal(err)
		}
		brokertest.WantCode(t, h.commit(d, first, mq.NewContent("amq.fanout", "", []byte{0, 0}, 0)), mq.AccessRefused, "amq.fanout")
		h.worker.Close()
		h.wantQueue("out")
		h.wantQueue("in", "0", "1", "2")
		h.wantNothingStaged()
	})
}

func TestAtomicCommitFailsAfterItsQueueIsDeleted(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		d := h.worker.MustGet(t, "in")
		brokertest.WantCode(t, <-h.startCommit(h.worker, settling(mq.Ack, d), func() error {
			_, err := h.s.Change(t.Context(), mq.QueueDelete{Name: "in"})
			return err
		}, toQueue("out", "a")), mq.PreconditionFailed, "deleted")
		brokertest.WantCode(t, h.commit(d, toQueue("out", "b")), mq.PreconditionFailed, "deleted")
		h.wantQueue("out")
		h.wantNothingStaged()
	})
}

func TestCommittedMessageWaitsForFullQueue(t *testing.T) {
	for name, event := range map[string]func(*atomicCluster){
		"failover":       func(h *atomicCluster) { h.RestoreFromOwnSnapshot(1, h.Nodes[1]); h.SetLeader(1, h.Nodes[1]) },
		"source deleted": func(h *atomicCluster) { h.s.MustChange(h.T, mq.QueueDelete{Name: "in"}) },
		"target moved":   func(h *atomicCluster) { h.wantCommitted(h.RelocateQueue(h.T, h.Nodes[0], "full", 1)) },
	} {
		t.Run(name, func(t *testing.T) {
			withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
				done := h.blockOnFullQueue()
				event(h)
				brokertest.AdvanceTime(time.Second)
				for _, n := range h.Nodes {
					n.Sweep()
				}
				if got := h.s.GetUntilIdle(t, "full"); !slices.Equal(got, []string{"own", "waits"}) {
					t.Errorf("full has %q", got)
				}
				h.wantCommitted(<-done)
				h.wantQueue("out", "passes")
				h.wantNothingStaged()
			})
		})
	}
}

func TestCommittedMessageEndsWithItsDestination(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		done := h.blockOnFullQueue()
		h.s.MustChange(t, mq.QueueDelete{Name: "full"}, mq.QueueDeclare{Name: "full", Durable: true}, mq.QueueDelete{Name: "in"})
		h.wantCommitted(<-done)
		h.wantQueue("full")
		h.TurnTrashOff() // it keeps the source
		brokertest.AdvanceTime(5 * time.Second)
		h.Nodes[0].Sweep()
		brokertest.AdvanceTime(time.Second)
		if ids := h.Nodes[0].State(t, 1).Queues(); slices.ContainsFunc(ids, mq.QueueID.IsTransactionQueue) {
			t.Errorf("the transaction queue outlives its source: %v", ids)
		}
	})
}

func TestCommittedMessageFollowsOverflowOfItsDestination(t *testing.T) {
	for overflow, want := range map[string][2]string{"drop-head": {"new", "own"}, "reject-publish-dlx": {"own", "new"}} {
		withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
			h.declareIn(2, "full", "x-max-length", int32(1), "x-overflow", overflow, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "out")
			h.s.PublishTo(t, "", "full", "own", -1)
			h.wantCommitted(h.commit(h.worker.MustGet(t, "in"), toQueue("full", "new")))
			brokertest.AdvanceTime(time.Second)
			h.wantQueue("full", want[0])
			h.wantQueue("out", want[1])
		})
	}
}

func TestBackupHasCommittedMessagesOnly(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		h.blockOnFullQueue()
		open := h.startCommit(h.worker, settling(mq.Ack, h.worker.MustGet(t, "in")), func() error {
			h.Nodes[2].Outboxes.Get(1).Flush()
			<-time.After(time.Second)
			h.wantNewBackup("full: own waits; in: 1 2; out: passes")
			return nil
		}, toQueue("out", "open"))
		h.wantCommitted(<-open)
	})
}

func TestBackupDuringAtomicCommit(t *testing.T) {
	for last, want := range map[mq.GroupID]string{1: "in: 1 2; out: result", 2: "in: 0 1 2"} {
		withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
			var done <-chan error
			d := h.worker.MustGet(t, "in")
			wantBackup(h.handoverCluster.Cluster, h.captureAround(last, func() {
				done = h.startCommit(h.worker, settling(mq.Ack, d), nil, toQueue("out", "result"))
				<-time.After(time.Second)
			}), want)
			h.wantCommitted(<-done)
		})
	}
}

func TestBackupKeepsRejectionOfAtomicCommit(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		var done <-chan error
		d := h.worker.MustGet(t, "in")
		wantBackup(h.handoverCluster.Cluster, h.captureAround(1, func() {
			done = h.startCommit(h.worker, settling(mq.Discard, d), nil, toQueue("out", "result"))
			<-time.After(time.Second)
		}), "in: 1 2; out: result; q: 0")
		h.wantCommitted(<-done)
	})
}

func TestRelocationWaitsForOpenTransaction(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		first, second, moved := h.worker.MustGet(t, "in"), h.worker.MustGet(t, "in"), make(chan error, 1)
		h.wantCommitted(<-h.startCommit(h.worker, settling(mq.Ack, first), func() error {
			go func() { moved <- h.RelocateQueue(t, h.Nodes[0], "in", 2) }()
			<-time.After(time.Second)
			return nil
		}, toQueue("out", "before")))
		h.wantCommitted(errors.Join(<-moved, h.commit(second, toQueue("out", "after"))))
		h.wantQueue("out", "before", "after")
		h.wantQueue("in", "2")
	})
}

func TestTransactionsOfCrashedNode(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		h.blockOnFullQueue()
		h.startCommit(h.worker, settling(mq.Ack, h.worker.MustGet(t, "in")), func() error {
			h.Nodes[2].Outboxes.Get(1).Flush()
			<-t.Context().Done()
			return context.Canceled
		}, toQueue("out", "open"))
		brokertest.AdvanceTime(time.Second)
		h.Crash(h.Nodes[2])
		if _, err := h.Nodes[0].Propose(t.Context(), h.Nodes[0].Metadata().EndDeadIncarnations()...); err != nil {
			t.Fatal(err)
		}
		h.Nodes[0].Sweep()
		if got := h.s.GetUntilIdle(t, "full"); !slices.Equal(got, []string{"own", "waits"}) {
			t.Errorf("full has %q", got)
		}
		h.wantQueue("out", "passes")
		h.wantQueue("in", "1", "2")
		h.wantNothingStaged()
	})
}

func TestAtomicCommitThroughDelayAndDeduplication(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		h.s.MustChange(t,
			mq.ExchangeDeclare{Name: "delay", Type: "x-delayed-message", Durable: true, Args: brokertest.Args("x-delayed-type", "fanout")},
			mq.ExchangeDeclare{Name: "once", Type: "x-message-deduplication", Durable: true, Args: brokertest.Args("x-cache-size", int32(10))},
			mq.QueueBind{Queue: "out", Exchange: "delay"}, mq.QueueBind{Queue: "out", Exchange: "once"})
		message := func(exchange, body string, header ...any) mq.Content {
			return append(mq.NewContent(exchange, "", basic.Append(nil, brokertest.WithHeaders(header...)), len(body)), body...)
		}
		h.wantCommitted(h.commit(h.worker.MustGet(t, "in"), message("delay", "late", "x-delay", int32(60_000)),
			message("once", "first", "x-deduplication-header", "k"), message("once", "duplicate", "x-deduplication-header", "k")))
		h.wantQueue("out", "first")
		brokertest.AdvanceTime(2 * time.Minute)
		h.wantQueue("out", "late")
	})
}

func TestAtomicCommitToStream(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, streams *brokertest.StreamCluster) {
		h := &atomicCluster{handoverCluster: &handoverCluster{Cluster: streams.Cluster}, worker: streams.Nodes[2].Connect(t)}
		h.worker.MustDeclare(t, mq.QueueDeclare{Name: "in", Durable: true, Args: brokertest.Args(queuearg.AtomicTransactions, true)})
		h.worker.PublishTo(t, "", "in", "m", -1)
		h.wantCommitted(h.commit(h.worker.MustGet(t, "in"), toQueue("s", "a"), toQueue("s", "b")))
		_, _, in := streams.Consume(1, 10, brokertest.OffsetFirst)
		brokertest.WantDeliveredOffsets(t, in, 0, 1)
	})
}

func TestAtomicArgumentIsChecked(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s, enabled := h.Nodes[0].Connect(t), brokertest.Args(queuearg.AtomicTransactions, true)
		declare := func(d mq.QueueDeclare) error {
			_, err := s.Change(t.Context(), d)
			return err
		}
		s.MustDeclare(t, brokertest.DurableQueue)
		for _, d := range []mq.QueueDeclare{
			{Name: "in", Durable: true, Args: brokertest.Args(queuearg.AtomicTransactions, "yes")},
			{Name: "in", Args: enabled},
			{Name: "in", Durable: true, Exclusive: true, Args: enabled},
			{Name: "in", Durable: true, Args: brokertest.Args(queuearg.AtomicTransactions, true, "x-queue-type", "stream")},
			{Name: "q", Durable: true, Args: enabled},
		} {
			brokertest.WantCode(t, declare(d), mq.PreconditionFailed, queuearg.AtomicTransactions)
		}
	})
}

func TestAtomicCommitFreesKey(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		h.declareIn(1, "keyed", queuearg.AtomicTransactions, true, queuearg.GroupHeader, "key")
		for _, body := range []string{"a", "b", "c"} {
			h.s.PublishWithHeaders(t, "", "keyed", body, brokertest.Args("key", "k"))
		}
		in := brokertest.NewInbox()
		h.worker.MustConsume(t, mq.ConsumeSpec{Queue: "keyed"}, in)
		for i, verdict := range []mq.Verdict{mq.Ack, mq.Discard, mq.Ack} {
			if brokertest.AdvanceTime(time.Second); len(in.All()) != i+1 {
				t.Fatalf("%d deliveries after %d commits", len(in.All()), i)
			}
			d := in.All()[i]
			h.wantCommitted(<-h.startCommit(h.worker, settling(verdict, d), nil, toQueue("out", string(d.Content.Body()))))
		}
		h.wantQueue("out", "a", "b", "c")
	})
}

// The source's leader has a valid lease, but not the declaration, which is therefore not acknowledged yet.
func TestAtomicCommitToQueueThatIsBeingDeclared(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		leader := h.Nodes[1]
		h.SetLeader(1, leader)
		d := h.worker.MustGet(t, "in")
		if err := leader.Metadata().Lease.Await(t.Context()); err != nil {
			t.Fatal(err)
		}
		catchUp := h.Lag(mq.MetadataGroup, leader)
		go h.s.Change(t.Context(), mq.QueueDeclare{Name: "new", Durable: true})
		brokertest.AdvanceTime(20 * time.Millisecond)
		done := h.startCommit(h.worker, settling(mq.Ack, d), nil, toQueue("new", "a"))
		brokertest.AdvanceTime(100 * time.Millisecond)
		catchUp()
		h.wantCommitted(<-done)
		h.wantQueue("new", "a")
	})
}

func TestAtomicCommitReportsWaitForEarlierMessages(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		ctx, d, done := t.Context(), h.worker.MustGet(t, "in"), make(chan error, 1)
		h.RemoveLeader(2)
		h.worker.MustPublish(t, "out", "earlier", brokertest.NewConfirms(), 1)
		go func() {
			done <- h.worker.CommitAtomically(ctx, &mq.AtomicTransaction{
				Settlements: settling(mq.Ack, d), FollowsPublishes: true, Settled: func() {}, Hold: h,
				Stage: func(stage mq.StageFunc) error {
					_, err := stage(ctx, &mq.Publish{Content: toQueue("out", "later"), ExpirationMs: -1})
					return err
				},
			})
		}()
		if brokertest.AdvanceTime(time.Minute); len(done) > 0 || h.holds.Load() != 1 {
			t.Errorf("%d results and %d holds, want a blocked commit", len(done), h.holds.Load())
		}
		h.SetLeader(2, h.Nodes[0])
		if h.wantCommitted(<-done); h.holds.Load() != 0 {
			t.Error("the hold outlasts the commit")
		}
		h.wantQueue("out", "earlier", "later")
	})
}

// An older build has stored the argument without checking it.
func TestStreamIgnoresStoredAtomicArgument(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		existing := h.Nodes[0].View().Queue("/", "s")
		h.MustPropose(t, meta.QueueDeclare{VHost: "/", Name: "old", Durable: true, Group: existing.Group, Args: slices.Concat(existing.Args, brokertest.Args(queuearg.AtomicTransactions, true))})
		s, in := h.Nodes[0].Connect(t), brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "old", Prefetch: 1}, in)
		s.PublishTo(t, "", "old", "m", -1)
		brokertest.AdvanceTime(time.Second)
		if got := in.All(); len(got) != 1 || mq.NeedsAtomicCommit(settling(mq.Ack, got...)) {
			t.Errorf("%d deliveries, want one whose transaction is an ordinary one", len(got))
		}
	})
}

func TestAtomicCommitKeepsAnnotationsOfRejects(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		var settlements []mq.Settlement
		reasons := []string{"first", "second"}
		for _, reason := range reasons {
			s := settling(mq.Discard, h.worker.MustGet(t, "in"))[0]
			s.Annotations = amqp10.AppendAnnotation(nil, "x-reason", reason)
			settlements = append(settlements, s)
		}
		h.wantCommitted(<-h.startCommit(h.worker, append(settlements, settling(mq.Ack, h.worker.MustGet(t, "in"))...), nil))
		brokertest.AdvanceTime(time.Second)
		for _, reason := range reasons {
			brokertest.WantHeaders(t, "dead-lettered", h.s.MustGet(t, "q"), "x-reason", reason)
		}
		h.wantQueue("in")
	})
}

func TestAtomicCommitRefusesMessageThatCannotFit(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		h.declareIn(2, "small", "x-max-length-bytes", int32(3), "x-overflow", "reject-publish")
		h.declareIn(2, "zero", "x-max-length", int32(0), "x-overflow", "reject-publish")
		h.declareIn(2, "keyed", "x-max-length", int32(0), "x-overflow", "reject-publish", "x-group-header", "k")
		h.declareIn(2, "dlx", "x-max-length-bytes", int32(3), "x-overflow", "reject-publish-dlx", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "out")
		d := h.worker.MustGet(t, "in")
		for queue, text := range map[string]string{"small": "max-length-bytes is 3", "zero": "no consumer", "keyed": "by key"} {
			brokertest.WantCode(t, h.commit(d, toQueue("out", "refused"), toQueue(queue, "four")), mq.PreconditionFailed, text)
		}
		h.s.MustConsume(t, mq.ConsumeSpec{Queue: "zero", NoAck: true}, brokertest.NewInbox())
		h.wantCommitted(h.commit(d, toQueue("small", "one"), toQueue("zero", "taken"), toQueue("dlx", "dead letter")))
		h.wantNothingStaged()
		h.wantQueue("out", "dead letter")
	})
}

func TestFanoutReceivesForwardedMessages(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		c, s := h.Nodes[1].Subscribe(t, "#", 1), h.Nodes[0].Connect(t)
		s.MustChange(t,
			mq.ExchangeDeclare{Name: "later", Type: arguments.DelayedExchange, Durable: true, Args: brokertest.Args(arguments.DelayedType, "fanout")},
			mq.ExchangeBind{Source: "later", Destination: "amq.topic"},
			mq.QueueDeclare{Name: "dying", Durable: true, Args: brokertest.Args("x-message-ttl", int32(100), "x-dead-letter-exchange", "amq.topic", "x-dead-letter-routing-key", "dead.letter")})
		headers := func(t mq.Table) basic.Properties { return basic.Properties{Present: basic.HasHeaders, Headers: t} }
		brokertest.Message{Exchange: "later", Key: "a.b", Properties: headers(brokertest.Args(mqtt.Header, brokertest.Args("topic", "a.b")))}.MustPublish(t, s, "")
		brokertest.Message{Exchange: "later", Key: "delayed", Properties: headers(brokertest.Args("x-delay", int32(2000)))}.MustPublish(t, s, "")
		brokertest.Message{Key: "dying"}.MustPublish(t, s, "")
		brokertest.AdvanceTime(3 * time.Second)
		d, _, err := h.worker.Get(t.Context(), "in", false)
		if err != nil {
			t.Fatal(err)
		}
		h.wantCommitted(h.commit(d, format.Encode("amq.topic", "committed", basic.Properties{}, nil)))
		c.Want(t, "a/b", "dead/letter", "delayed", "committed")
	})
}
