package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/broker/route/address"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/format"
	"warren/mq/queuearg"
)

// atomicCluster has the atomic queue "in" in group 1, with the messages 0, 1 and 2, and "out" in group 2. Its
// worker is on node 2, which leads no group.
type atomicCluster struct {
	*handoverCluster
	worker *client
	holds  atomic.Int32
}

func (h *atomicCluster) BeginHold(string) { h.holds.Add(1) }
func (h *atomicCluster) EndHold()         { h.holds.Add(-1) }

func withAtomicCluster(t *testing.T, test func(*testing.T, *atomicCluster)) {
	withHandoverCluster(t, func(t *testing.T, base *handoverCluster) {
		h := &atomicCluster{handoverCluster: base, worker: base.nodes[2].open(t)}
		h.declareIn(1, "in", queuearg.AtomicTransactions, true, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "q")
		h.declareIn(2, "out")
		for i := range 3 {
			h.s.publishTo(t, "", "in", fmt.Sprint(i), -1)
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
func (h *atomicCluster) startCommit(s *client, settlements []mq.Settlement, afterStaging func() error, messages ...mq.Content) <-chan error {
	done := make(chan error, 1)
	ctx := h.t.Context()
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
	h.t.Helper()
	if err != nil {
		h.t.Fatalf("commit: %v", err)
	}
}

func (h *atomicCluster) wantQueue(queue string, want ...string) {
	h.t.Helper()
	if got := h.s.getAll(h.t, queue); !slices.Equal(got, want) {
		h.t.Errorf("%s has %.40q, want %.40q", queue, got, want)
	}
}

// wantNothingStaged checks that the transaction queues are empty.
func (h *atomicCluster) wantNothingStaged() {
	h.t.Helper()
	advanceTime(time.Second)
	for _, g := range []mq.GroupID{1, 2} {
		st := h.nodes[0].state(h.t, g)
		for _, id := range st.Queues() {
			if n := st.Queue(id).Count(); id.IsTransactionQueue() && n > 0 {
				h.t.Errorf("group %d has %d staged messages", g, n)
			}
		}
	}
}

// blockOnFullQueue starts a commit whose message waits for the queue "full".
func (h *atomicCluster) blockOnFullQueue() <-chan error {
	h.t.Helper()
	h.addFullDestination()
	done := h.startCommit(h.worker, settling(mq.Ack, h.worker.mustGet(h.t, "in")), nil, toQueue("full", "waits"), toQueue("out", "passes"))
	advanceTime(5 * time.Minute)
	if len(done) > 0 || h.holds.Load() != 1 {
		h.t.Fatalf("%d results and %d holds, want a blocked commit", len(done), h.holds.Load())
	}
	return done
}

func TestAtomicCommitPublishesUnchangedAndInOrder(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		large := strings.Repeat("x", 1<<20)
		h.s.mustDeclare(t, mq.QueueDeclare{Name: "transient"})
		messages := []mq.Content{toQueue("out", "a"), toQueue("out", large), toQueue("out", "b"), toQueue("in", "again"), toQueue("transient", "c"), toQueue("missing", "d")}
		h.wantCommitted(h.commit(h.worker.mustGet(t, "in"), messages...))
		if got := h.s.mustGet(t, "out").Content; !slices.Equal(got, messages[0]) {
			t.Errorf("content = %q, want %q", got, messages[0])
		}
		if st := h.nodes[0].Shard(1).Stats(); st.Enqueued != 4 || st.Removed.Total() != 1 || st.Removed[mq.Acknowledged] != 1 {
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
		first, other := h.worker.mustGet(t, "in"), h.worker.mustGet(t, "in")
		h.worker.settle(t, mq.Requeue, first)
		advanceTime(time.Second)
		h.wantCommitted(<-h.startCommit(h.s, settling(mq.Ack, h.s.mustGet(t, "in")), nil, toQueue("out", "winner")))
		wantCode(t, <-h.startCommit(h.worker, settling(mq.Ack, first, other), nil, toQueue("out", "loser")), mq.PreconditionFailed, "already settled")
		h.worker.Close()
		h.wantQueue("out", "winner")
		h.wantQueue("in", "1", "2")
		h.wantNothingStaged()
	})
}

func TestResentCommitGetsItsFirstResult(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		d := h.worker.mustGet(t, "in")
		restore := h.dropFrames(peer.FrameResults, h.nodes[2])
		winner := h.startCommit(h.worker, settling(mq.Ack, d), nil, toQueue("out", "winner"))
		advanceTime(time.Second)
		loser := h.startCommit(h.worker, settling(mq.Ack, d), nil, toQueue("out", "loser"))
		advanceTime(time.Second)
		restore()
		h.restoreFromOwnSnapshot(1, h.nodes[1])
		h.setLeader(1, h.nodes[1])
		h.wantCommitted(<-winner)
		wantCode(t, <-loser, mq.PreconditionFailed, "already settled")
		h.wantQueue("out", "winner")
		h.wantQueue("in", "1", "2")
	})
}

func TestAtomicCommitRejectsAndRequeues(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		in := newInbox()
		h.worker.mustConsume(t, mq.ConsumeSpec{Queue: "in", Prefetch: 2}, in)
		advanceTime(time.Second)
		got := in.all()
		h.wantCommitted(<-h.startCommit(h.worker, append(settling(mq.Discard, got[0]), settling(mq.Requeue, got[1])...), nil, toQueue("out", "a")))
		advanceTime(time.Second)
		wantDeath(t, h.s.mustGet(t, "q"), "in", address.Rejected, 1)
		if n := len(in.all()); n != 4 {
			t.Errorf("%d deliveries, want 4: both settlements free their credit", n)
		}
		h.wantQueue("out", "a")
	})
}

func TestRefusedAtomicCommitHasNoEffect(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		h.s.publishTo(t, "", "q", "other", -1)
		d, first := h.worker.mustGet(t, "in"), toQueue("out", "a")
		wantCode(t, <-h.startCommit(h.worker, settling(mq.Ack, d, h.worker.mustGet(t, "q")), nil, first), mq.PreconditionFailed, "several queues")
		wantCode(t, <-h.startCommit(h.worker, settling(mq.Ack, d, d), nil, first), mq.PreconditionFailed, "already settled")
		wantCode(t, h.commit(d, first, toQueue("amq.rabbitmq.reply-to.x", "b")), mq.PreconditionFailed, "direct reply")
		wantCode(t, h.commit(d, first, mq.NewContent("missing", "", []byte{0, 0}, 0)), mq.NotFound, "missing")
		if _, err := h.nodes[0].Propose(t.Context(), meta.PermissionSet{User: "guest", VHost: "/", Configure: ".*", Write: "^amq.default$", Read: ".*"}); err != nil {
			t.Fatal(err)
		}
		wantCode(t, h.commit(d, first, mq.NewContent("amq.fanout", "", []byte{0, 0}, 0)), mq.AccessRefused, "amq.fanout")
		h.worker.Close()
		h.wantQueue("out")
		h.wantQueue("in", "0", "1", "2")
		h.wantNothingStaged()
	})
}

func TestAtomicCommitFailsAfterItsQueueIsDeleted(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		d := h.worker.mustGet(t, "in")
		wantCode(t, <-h.startCommit(h.worker, settling(mq.Ack, d), func() error {
			_, err := h.s.Change(t.Context(), mq.QueueDelete{Name: "in"})
			return err
		}, toQueue("out", "a")), mq.PreconditionFailed, "deleted")
		wantCode(t, h.commit(d, toQueue("out", "b")), mq.PreconditionFailed, "deleted")
		h.wantQueue("out")
		h.wantNothingStaged()
	})
}

func TestCommittedMessageWaitsForFullQueue(t *testing.T) {
	for name, event := range map[string]func(*atomicCluster){
		"failover":       func(h *atomicCluster) { h.restoreFromOwnSnapshot(1, h.nodes[1]); h.setLeader(1, h.nodes[1]) },
		"source deleted": func(h *atomicCluster) { h.s.mustChange(h.t, mq.QueueDelete{Name: "in"}) },
		"source moved":   func(h *atomicCluster) { h.wantCommitted(h.relocateQueue(h.t, h.nodes[0], "in", 2)) },
		"target moved":   func(h *atomicCluster) { h.wantCommitted(h.relocateQueue(h.t, h.nodes[0], "full", 1)) },
	} {
		t.Run(name, func(t *testing.T) {
			withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
				done := h.blockOnFullQueue()
				event(h)
				advanceTime(time.Second)
				for _, n := range h.nodes {
					n.Sweep()
				}
				if got := h.s.getUntilIdle(t, "full"); !slices.Equal(got, []string{"own", "waits"}) {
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
		h.s.mustChange(t, mq.QueueDelete{Name: "full"}, mq.QueueDeclare{Name: "full", Durable: true}, mq.QueueDelete{Name: "in"})
		h.wantCommitted(<-done)
		h.wantQueue("full")
		h.nodes[0].Sweep()
		advanceTime(time.Second)
		if ids := h.nodes[0].state(t, 1).Queues(); slices.ContainsFunc(ids, mq.QueueID.IsTransactionQueue) {
			t.Errorf("the transaction queue outlives its source: %v", ids)
		}
	})
}

func TestCommittedMessageFollowsOverflowOfItsDestination(t *testing.T) {
	for overflow, want := range map[string][2]string{"drop-head": {"new", "own"}, "reject-publish-dlx": {"own", "new"}} {
		withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
			h.declareIn(2, "full", "x-max-length", int32(1), "x-overflow", overflow, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "out")
			h.s.publishTo(t, "", "full", "own", -1)
			h.wantCommitted(h.commit(h.worker.mustGet(t, "in"), toQueue("full", "new")))
			advanceTime(time.Second)
			h.wantQueue("full", want[0])
			h.wantQueue("out", want[1])
		})
	}
}

func TestBackupHasCommittedMessagesOnly(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		h.blockOnFullQueue()
		open := h.startCommit(h.worker, settling(mq.Ack, h.worker.mustGet(t, "in")), func() error {
			h.nodes[2].Outboxes.Get(1).Flush()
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
			d := h.worker.mustGet(t, "in")
			h.wantBackup(h.captureAround(last, func() {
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
		d := h.worker.mustGet(t, "in")
		h.wantBackup(h.captureAround(1, func() {
			done = h.startCommit(h.worker, settling(mq.Discard, d), nil, toQueue("out", "result"))
			<-time.After(time.Second)
		}), "in: 1 2; out: result; q: 0")
		h.wantCommitted(<-done)
	})
}

func TestRelocationWaitsForOpenTransaction(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		first, second, moved := h.worker.mustGet(t, "in"), h.worker.mustGet(t, "in"), make(chan error, 1)
		h.wantCommitted(<-h.startCommit(h.worker, settling(mq.Ack, first), func() error {
			go func() { moved <- h.relocateQueue(t, h.nodes[0], "in", 2) }()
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
		h.startCommit(h.worker, settling(mq.Ack, h.worker.mustGet(t, "in")), func() error {
			h.nodes[2].Outboxes.Get(1).Flush()
			<-t.Context().Done()
			return context.Canceled
		}, toQueue("out", "open"))
		advanceTime(time.Second)
		h.crash(h.nodes[2])
		if _, err := h.nodes[0].Propose(t.Context(), h.nodes[0].Metadata().EndDeadIncarnations()...); err != nil {
			t.Fatal(err)
		}
		h.nodes[0].Sweep()
		if got := h.s.getUntilIdle(t, "full"); !slices.Equal(got, []string{"own", "waits"}) {
			t.Errorf("full has %q", got)
		}
		h.wantQueue("out", "passes")
		h.wantQueue("in", "1", "2")
		h.wantNothingStaged()
	})
}

func TestAtomicCommitThroughDelayAndDeduplication(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		h.s.mustChange(t,
			mq.ExchangeDeclare{Name: "delay", Type: "x-delayed-message", Durable: true, Args: args("x-delayed-type", "fanout")},
			mq.ExchangeDeclare{Name: "once", Type: "x-message-deduplication", Durable: true, Args: args("x-cache-size", int32(10))},
			mq.QueueBind{Queue: "out", Exchange: "delay"}, mq.QueueBind{Queue: "out", Exchange: "once"})
		message := func(exchange, body string, header ...any) mq.Content {
			return append(mq.NewContent(exchange, "", format.AppendProperties(nil, withHeaders(header...)), len(body)), body...)
		}
		h.wantCommitted(h.commit(h.worker.mustGet(t, "in"), message("delay", "late", "x-delay", int32(60_000)),
			message("once", "first", "x-deduplication-header", "k"), message("once", "duplicate", "x-deduplication-header", "k")))
		h.wantQueue("out", "first")
		advanceTime(2 * time.Minute)
		h.wantQueue("out", "late")
	})
}

func TestAtomicCommitToStream(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, streams *streamCluster) {
		h := &atomicCluster{handoverCluster: &handoverCluster{testCluster: streams.testCluster}, worker: streams.nodes[2].open(t)}
		h.worker.mustDeclare(t, mq.QueueDeclare{Name: "in", Durable: true, Args: args(queuearg.AtomicTransactions, true)})
		h.worker.publishTo(t, "", "in", "m", -1)
		h.wantCommitted(h.commit(h.worker.mustGet(t, "in"), toQueue("s", "a"), toQueue("s", "b")))
		_, _, in := streams.consume(1, 10, offsetFirst)
		wantDeliveredOffsets(t, in, 0, 1)
	})
}

func TestAtomicArgumentIsChecked(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s, enabled := h.nodes[0].open(t), args(queuearg.AtomicTransactions, true)
		declare := func(d mq.QueueDeclare) error {
			_, err := s.Change(t.Context(), d)
			return err
		}
		wantCode(t, declare(mq.QueueDeclare{Name: "in", Durable: true, Args: enabled}), mq.NotImplemented, "feature level 18")
		h.raiseLevel(t)
		s.mustDeclare(t, durableQueue)
		for _, d := range []mq.QueueDeclare{
			{Name: "in", Durable: true, Args: args(queuearg.AtomicTransactions, "yes")},
			{Name: "in", Args: enabled},
			{Name: "in", Durable: true, Exclusive: true, Args: enabled},
			{Name: "in", Durable: true, Args: args(queuearg.AtomicTransactions, true, "x-queue-type", "stream")},
			{Name: "q", Durable: true, Args: enabled},
		} {
			wantCode(t, declare(d), mq.PreconditionFailed, queuearg.AtomicTransactions)
		}
	})
}

// A node of an older build accepts the argument at any level.
func TestAtomicCommitIsRefusedBelowItsLevel(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := &atomicCluster{handoverCluster: &handoverCluster{testCluster: newCluster(t, 3, 1)}}
		h.worker = h.nodes[0].open(t)
		if _, err := h.nodes[0].Propose(t.Context(), meta.QueueDeclare{VHost: "/", Name: "in", Durable: true, Group: 1, Args: args(queuearg.AtomicTransactions, true)}); err != nil {
			t.Fatal(err)
		}
		h.worker.publishTo(t, "", "in", "m", -1)
		d := h.worker.mustGet(t, "in")
		if !mq.NeedsAtomicCommit(settling(mq.Ack, d)) {
			t.Error("the transaction would be committed in two steps")
		}
		wantCode(t, h.commit(d), mq.NotImplemented, "feature level 18")
	})
}

func TestAtomicCommitFreesKey(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		h.declareIn(1, "keyed", queuearg.AtomicTransactions, true, queuearg.GroupHeader, "key")
		for _, body := range []string{"a", "b", "c"} {
			h.s.publishWithHeaders(t, "", "keyed", body, args("key", "k"))
		}
		in := newInbox()
		h.worker.mustConsume(t, mq.ConsumeSpec{Queue: "keyed"}, in)
		for i, verdict := range []mq.Verdict{mq.Ack, mq.Discard, mq.Ack} {
			if advanceTime(time.Second); len(in.all()) != i+1 {
				t.Fatalf("%d deliveries after %d commits", len(in.all()), i)
			}
			d := in.all()[i]
			h.wantCommitted(<-h.startCommit(h.worker, settling(verdict, d), nil, toQueue("out", string(d.Content.Body()))))
		}
		h.wantQueue("out", "a", "b", "c")
	})
}

// The source's leader has a valid lease, but not the declaration, which is therefore not acknowledged yet.
func TestAtomicCommitToQueueThatIsBeingDeclared(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		leader := h.nodes[1]
		h.setLeader(1, leader)
		d := h.worker.mustGet(t, "in")
		if err := leader.Metadata().Lease.Await(t.Context()); err != nil {
			t.Fatal(err)
		}
		catchUp := h.lag(mq.MetadataGroup, leader)
		go h.s.Change(t.Context(), mq.QueueDeclare{Name: "new", Durable: true})
		advanceTime(20 * time.Millisecond)
		done := h.startCommit(h.worker, settling(mq.Ack, d), nil, toQueue("new", "a"))
		advanceTime(100 * time.Millisecond)
		catchUp()
		h.wantCommitted(<-done)
		h.wantQueue("new", "a")
	})
}

func TestAtomicCommitReportsWaitForEarlierMessages(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		ctx, d, done := t.Context(), h.worker.mustGet(t, "in"), make(chan error, 1)
		h.removeLeader(2)
		h.worker.mustPublish(t, "out", "earlier", newConfirms(), 1)
		go func() {
			done <- h.worker.CommitAtomically(ctx, &mq.AtomicTransaction{
				Settlements: settling(mq.Ack, d), FollowsPublishes: true, Settled: func() {}, Hold: h,
				Stage: func(stage mq.StageFunc) error {
					_, err := stage(ctx, &mq.Publish{Content: toQueue("out", "later"), ExpirationMs: -1})
					return err
				},
			})
		}()
		if advanceTime(time.Minute); len(done) > 0 || h.holds.Load() != 1 {
			t.Errorf("%d results and %d holds, want a blocked commit", len(done), h.holds.Load())
		}
		h.setLeader(2, h.nodes[0])
		if h.wantCommitted(<-done); h.holds.Load() != 0 {
			t.Error("the hold outlasts the commit")
		}
		h.wantQueue("out", "earlier", "later")
	})
}

// An older build has stored the argument without checking it.
func TestStreamIgnoresStoredAtomicArgument(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		existing := h.nodes[0].View().Queue("/", "s")
		h.mustPropose(t, meta.QueueDeclare{VHost: "/", Name: "old", Durable: true, Group: existing.Group, Args: slices.Concat(existing.Args, args(queuearg.AtomicTransactions, true))})
		s, in := h.nodes[0].open(t), newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "old", Prefetch: 1}, in)
		s.publishTo(t, "", "old", "m", -1)
		advanceTime(time.Second)
		if got := in.all(); len(got) != 1 || mq.NeedsAtomicCommit(settling(mq.Ack, got...)) {
			t.Errorf("%d deliveries, want one whose transaction is an ordinary one", len(got))
		}
	})
}
