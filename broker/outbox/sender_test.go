package outbox

import (
	"math/rand/v2"
	"testing"
	"time"

	"warren/broker/peer/peertest"
	"warren/fsm/queue"
	"warren/internal/simtime"
	"warren/internal/testwait"
	"warren/internal/tuning"
	"warren/mq"
)

// A later batch's result does not say which messages of an earlier batch were refused.
func TestEachBatchNeedsItsOwnResult(t *testing.T) {
	lane := &peertest.Counting{}
	b := New(1, Origin{1, 1}, lane)
	acks := newConfirmRecorder()
	msg := Message{Queues: []mq.QueueID{1}, Flags: queue.Refusable, Content: mq.NewContent("", "q", nil, 0)}
	for i := range 3 {
		for k := range 2 {
			if err := b.Enqueue(t.Context(), &msg, Waiter{Confirm: acks, Tag: uint64(2*i + k)}); err != nil {
				t.Fatal(err)
			}
		}
		b.SendAll()
	}
	b.Lead("node", 1)
	lane.Sent = 0
	b.Result(2, queue.Applied, []queue.Span{{First: 1, Last: 1}})
	if acks.count() != 0 || lane.Sent != 1 {
		t.Fatalf("%d confirms, and the first batch was resent %d times; want 0 and 1", acks.count(), lane.Sent)
	}
	b.Result(3, queue.Duplicate, nil)
	b.Result(2, queue.Duplicate, nil)
	b.Result(1, queue.Duplicate, []queue.Span{{First: 0, Last: 0}})
	b.Result(1, queue.Duplicate, nil)
	var got []mq.Outcome
	for tag := range uint64(6) {
		got = append(got, acks.outcome(tag))
	}
	if formatOutcomes(got) != "-++-++" || lane.Sent != 1 {
		t.Fatalf("outcomes = %s with %d frames sent, want -++-++ with 1", formatOutcomes(got), lane.Sent)
	}
}

func TestMessageBatchesInFlightAreLimited(t *testing.T) {
	lane := &peertest.Counting{}
	b := New(1, Origin{1, 1}, lane)
	acks := newConfirmRecorder()
	msg := Message{Queues: []mq.QueueID{1}, Content: mq.NewContent("", "q", nil, 0)}
	put := func(tag uint64) {
		if err := b.Forward(&msg, Waiter{Confirm: acks, Tag: tag}); err != nil {
			t.Fatal(err)
		}
	}
	const n = 2 * maxBatchesInFlight
	for i := range n {
		put(uint64(2 * i))
		b.Settle(1, mq.Seq(i), mq.Seq(i), Waiter{Confirm: acks, Tag: uint64(2*i + 1)})
		b.SendAll() // settlements bypass the limit
	}
	withMessages := 0
	for i := range b.window {
		if len(b.window[i].messages) > 0 {
			withMessages++
		}
	}
	if withMessages != maxBatchesInFlight || len(b.window) != n || len(b.settlements) > 0 {
		t.Fatalf("%d of %d batches in flight have messages, want maxBatchesInFlight", withMessages, len(b.window))
	}
	done := make(chan error, 1)
	go func() { done <- b.AwaitResults(t.Context()) }()
	for seq := uint64(1); seq <= n+1; seq++ {
		testwait.For(t, "the batch to be sent", func() bool {
			b.mu.Lock()
			defer b.mu.Unlock()
			return b.nextSeq > seq
		})
		b.Result(seq, queue.Applied, nil)
	}
	if err := <-done; err != nil || acks.count() != 2*n {
		t.Fatalf("AwaitResults = %v with %d outcomes, want nil with %d", err, acks.count(), 2*n)
	}
	if b.pendingBytes != 0 || b.messageBatches != 0 || len(b.window) != 0 {
		t.Fatalf("%d bytes pending, %d message batches, %d in the window", b.pendingBytes, b.messageBatches, len(b.window))
	}
}

// Although buffers are reused, each message gets exactly one outcome, and never that of another message.
func TestEachMessageConfirmedOnce(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 3))
		b := New(1, Origin{1, 1}, &peertest.Counting{})
		acks, msg := newConfirmRecorder(), Message{Queues: []mq.QueueID{1}, Content: mq.NewContent("", "q", nil, 0)}
		var expected []mq.Outcome // by tag
		sendResult := func(seq uint64) {
			var refused []queue.Span
			s := &b.window[seq-b.window[0].seq]
			for _, w := range s.messageWaiters {
				expected[w.Tag] = mq.Confirmed
				if r.IntN(2) == 0 {
					expected[w.Tag] = mq.Refused
					refused = append(refused, queue.Span{First: w.messageIndex, Last: w.messageIndex})
				}
			}
			b.Result(seq, queue.Applied, refused)
		}
		for range 200 {
			switch r.IntN(5) {
			case 0, 1:
				w := Waiter{Confirm: acks, Tag: uint64(len(expected))}
				if err := b.Forward(&msg, w); err != nil {
					t.Fatal(err)
				}
				expected = append(expected, mq.Pending)
			case 2:
				b.Settle(1, 1, 1, Waiter{})
			case 3:
				b.Flush()
				if r.IntN(2) == 0 {
					b.SendAll()
				}
			case 4:
				if len(b.window) > 0 {
					sendResult(b.window[0].seq)
				}
			}
		}
		for b.SendAll(); len(b.window) > 0; b.SendAll() {
			sendResult(b.window[0].seq)
		}
		for tag, want := range expected {
			if got := acks.outcome(uint64(tag)); got != want || got == mq.Pending {
				t.Fatalf("seed %d: message %d of %d has outcome %v, want %v", seed, tag, len(expected), got, want)
			}
		}
	}
}

func TestBytesInFlightFollowPath(t *testing.T) {
	for _, c := range []struct {
		name                string
		roundTrip, perBatch time.Duration
		minBytes, maxBytes  int
	}{
		{"a busy leader", 0, 20 * time.Millisecond, 512 << 10, 1536 << 10},
		{"a distant leader", 20 * time.Millisecond, 0, 6 << 20, 9 << 20},
	} {
		simtime.Test(t, func(t *testing.T) {
			b := New(1, Origin{1, 1}, &peertest.Counting{})
			msg := Message{Queues: []mq.QueueID{1}, Content: make([]byte, 120_000)}
			for range 50 {
				for b.Offer(&msg) {
				}
				time.Sleep(max(time.Until(b.window[0].sentAt.Add(c.roundTrip)), c.perBatch))
				b.Result(b.window[0].seq, queue.Applied, nil)
			}
			if b.messageBytes < c.minBytes || b.messageBytes > c.maxBytes {
				t.Errorf("%d bytes in flight to %s, want %d to %d", b.messageBytes, c.name, c.minBytes, c.maxBytes)
			}
		})
	}
}

func TestSettlementPassesMessagesAtByteLimit(t *testing.T) {
	b := New(1, Origin{1, 1}, &peertest.Counting{})
	msg := Message{Queues: []mq.QueueID{1}, Content: make([]byte, 120_000)}
	for b.Offer(&msg) {
	}
	b.Settle(1, 1, 1, Waiter{})
	b.Flush()
	if len(b.settlements) > 0 || len(b.queuedBatches) == 0 {
		t.Errorf("%d bytes of settlements and %d batches of messages wait, want only messages", len(b.settlements), len(b.queuedBatches))
	}
}

func TestHasSpaceNoticesEachObstacle(t *testing.T) {
	queues := []mq.QueueID{1}
	for name, obstruct := range map[string]func(*Sender) error{
		"the outbox is full": func(b *Sender) error {
			b.Tune(tuning.Limits{OutboxBytes: PartBytes}) // a larger message would be sent in parts
			return b.Forward(&Message{Queues: queues, Content: make([]byte, PartBytes)}, Waiter{})
		},
		"the queue is held":  func(b *Sender) error { return b.Hold(t.Context(), 1, 1) },
		"the queue has left": func(b *Sender) error { b.QueueLeft(1); return nil },
	} {
		b := New(1, Origin{1, 1}, &peertest.Counting{})
		before := b.hasSpace(queues)
		if err := obstruct(b); err != nil {
			t.Fatal(err)
		}
		if !before || b.hasSpace(queues) {
			t.Errorf("%s: space before = %v, and after = %v", name, before, b.hasSpace(queues))
		}
	}
}
