package outbox

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/peer"
	"warren/broker/peer/peertest"
	"warren/fsm/queue"
	"warren/internal/budget"
	"warren/internal/simtime"
	"warren/mq"
)

func TestFramesStaySmallAfterAnOutage(t *testing.T) {
	const messages, bodyBytes, settlements = 200, 100_000, 200_000
	g := newFakeGroup(t)
	g.sender.Leaderless("node")
	var want []string
	for range messages {
		want = append(want, string(g.content(bodyBytes).Body()))
		if err := g.sender.Forward(g.message(bodyBytes), Waiter{Confirm: g.acks, Tag: g.nextTag, NoDeadline: true}); err != nil {
			t.Fatal(err)
		}
		g.nextTag++
	}
	for i := range mq.Seq(settlements) {
		g.sender.Settle(2, 2*i+1, 2*i+1, Waiter{})
	}
	g.sender.Lead("node", 2)
	for len(g.frames) > 0 {
		if n := len(g.frames[0]); n > 2*batchBytes+bodyBytes {
			t.Fatalf("frame of %d bytes exceeds the size limit", n)
		}
		g.applyNext(false, false)
	}
	if !slices.Equal(g.enqueued, want) || g.acks.count() != messages {
		t.Errorf("enqueued %d of %d messages with %d results; want all, in order", len(g.enqueued), messages, g.acks.count())
	}
	g.checkDrained()
}

// fillOutbox enqueues small messages until the outbox makes its publisher wait.
func fillOutbox(t *testing.T, b *Sender, w Waiter) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	m := &Message{Queues: []mq.QueueID{1}, Content: newContent(string(make([]byte, 1000)))}
	for {
		if err := b.Enqueue(ctx, m, w); errors.Is(err, context.DeadlineExceeded) {
			return
		} else if err != nil {
			t.Fatal(err)
		}
	}
}

func TestLocalGroupOutboxLimitAllowsForGrowth(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const limit = 9 << 20
		b := New(mq.LocalGroup(1), Origin{1, 1}, &peertest.Counting{})
		b.setAccount(budget.NewAccount(limit))
		defer b.End(mq.Gone)
		fillOutbox(t, b, Waiter{})
		if b.PendingBytes() > limit/10 {
			t.Errorf("outbox accepted %d bytes, want at most a tenth of the limit", b.PendingBytes())
		}
	})
}

func TestOutboxesShareOneAccount(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const limit, groups = 1 << 20, 10
		account := budget.NewAccount(limit)
		var senders []*Sender
		for g := range mq.GroupID(groups) {
			b := New(g+1, Origin{1, 1}, &peertest.Counting{})
			b.memory.Account, senders = account, append(senders, b)
			fillOutbox(t, b, Waiter{})
			if b.PendingBytes() < guaranteedBytes {
				t.Errorf("group %d accepted %d bytes while other groups were stalled, want at least guaranteedBytes", g+1, b.PendingBytes())
			}
		}
		if used := account.Used(); used < limit || used > limit+groups*(guaranteedBytes+8<<10) {
			t.Errorf("%d bytes are reserved, want the limit plus at most each group's guaranteed bytes", used)
		}
		for _, b := range senders {
			b.End(mq.Gone)
		}
		if used := account.Used(); used != 0 {
			t.Errorf("%d bytes are reserved after End, want 0", used)
		}
	})
}

func TestOutboxesHoldLittleOfAShortDisk(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const headroom = 64 << 20
		var set Set
		set.FitDisk(headroom)

		b := New(1, Origin{1, 1}, &peertest.Counting{})
		defer b.End(mq.Gone)
		b.setAccount(budget.NewAccount(1 << 30))
		b.diskBytesMax = &set.diskBytesMax

		fillOutbox(t, b, Waiter{})
		if got := b.PendingBytes(); got > headroom/headroomDivisor+guaranteedBytes {
			t.Errorf("the outbox holds %d bytes for a headroom of %d", got, headroom)
		}
		if !b.Offer(&Message{Queues: []mq.QueueID{1}, Content: newContent("event")}) {
			t.Error("a message that cannot wait was dropped")
		}
	})
}

// holdCounter is the Confirmer of a publisher without confirms.
type holdCounter struct {
	*confirmRecorder
	holdsBegun, holdsEnded int // guarded by Sender.mu
}

func (h *holdCounter) BeginHold(string) { h.holdsBegun++ }
func (h *holdCounter) EndHold()         { h.holdsEnded++ }

func TestUnconfirmedMessagesAreHeldAndReported(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		b, h := New(1, Origin{1, 1}, &peertest.Counting{}), &holdCounter{confirmRecorder: newConfirmRecorder()}
		defer b.End(mq.Gone)
		for tag := range uint64(3) {
			w := Join(1, Waiter{Confirm: h, Tag: tag, Unconfirmed: true})
			if err := b.Enqueue(t.Context(), &Message{Queues: []mq.QueueID{1}, Content: newContent("m")}, w); err != nil {
				t.Fatal(err)
			}
		}
		b.Flush()
		const outage = 10 * peer.ResponseTimeout
		time.Sleep(outage)
		if age := b.backlog().Age; age != outage || h.count() != 0 || h.holdsBegun != 1 || h.holdsEnded != 0 {
			t.Fatalf("during the outage: age %v, %d outcomes, %d holds begun, %d ended; want the outage's length, 0, 1 and 0", age, h.count(), h.holdsBegun, h.holdsEnded)
		}
		b.Result(1, queue.Applied, nil)
		if backlog := b.backlog(); backlog.Bytes != 0 || h.count() != 3 || h.holdsEnded != 1 {
			t.Errorf("after the outage: %+v, %d outcomes, %d holds ended; want an empty backlog, 3 and 1", backlog, h.count(), h.holdsEnded)
		}
	})
}

func TestFinishUnconfirmedRejectsOnlyUnconfirmed(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		b, acks := New(1, Origin{1, 1}, &peertest.Counting{}), newConfirmRecorder()
		defer b.End(mq.Gone)
		for _, w := range []Waiter{{Confirm: acks, Tag: 1, Unconfirmed: true}, {Confirm: acks, Tag: 2, NoDeadline: true}} {
			if err := b.Forward(&Message{Queues: []mq.QueueID{1}, Content: newContent("m")}, w); err != nil {
				t.Fatal(err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if n := b.finishUnconfirmed(ctx); n != 1 || acks.count() != 1 || acks.outcome(1) != mq.Rejected {
			t.Errorf("%d abandoned, %d outcomes; want only the unconfirmed message rejected", n, acks.count())
		}
	})
}

func TestAwaitIgnoresLaterMessages(t *testing.T) {
	for name, wait := range map[string]func(*Sender, context.Context) error{"AwaitResults": (*Sender).AwaitResults, "AwaitPublishes": (*Sender).AwaitPublishes} {
		t.Run(name, func(t *testing.T) {
			simtime.Test(t, func(t *testing.T) {
				b := New(1, Origin{1, 1}, &peertest.Counting{})
				defer b.End(mq.Gone)
				b.limits.batchBytes = 1
				b.Lead("node", 1)
				forwardBatch := func() {
					if err := b.Forward(&Message{Queues: []mq.QueueID{1}, Content: newContent("m")}, Waiter{}); err != nil {
						t.Fatal(err)
					}
				}
				const earlierBatches = maxBatchesInFlight + 2
				for range earlierBatches {
					forwardBatch()
				}
				done := make(chan error, 1)
				go func() { done <- wait(b, t.Context()) }()
				for seq := uint64(1); seq <= earlierBatches+maxBatchesInFlight; seq++ {
					synctest.Wait()
					if seq <= earlierBatches && len(done) > 0 {
						t.Fatalf("the wait ended before the result of batch %d", seq)
					}
					forwardBatch()
					b.Result(seq, queue.Applied, nil)
				}
				synctest.Wait()
				if len(done) == 0 {
					t.Error("the call is still waiting for messages that were added after it began")
				}
			})
		})
	}
}
