package outbox

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/broker/peer/peertest"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// fakeGroup is a group whose leader applies frames under the test's control.
type fakeGroup struct {
	peertest.Isolated
	t        *testing.T
	sender   *Sender
	state    *queue.State
	frames   [][]byte // sent but not yet applied
	enqueued []string // bodies in queue order
	acks     *confirmRecorder
	nextTag  uint64
}

func newFakeGroup(t *testing.T) *fakeGroup {
	g := &fakeGroup{t: t, state: queue.New(), acks: newConfirmRecorder()}
	g.sender = New(1, Origin{1, 1}, g)
	g.sender.Lead("node", 1)
	return g
}

func (g *fakeGroup) SendOwned(to mq.NodeID, frame []byte) bool { return g.Send(to, frame) }

func (g *fakeGroup) message(n int) *Message {
	return &Message{Queues: []mq.QueueID{1}, Content: g.content(n)}
}

func (g *fakeGroup) nextLetter() (body string) { return string(rune('a' + g.nextTag%26)) }

func (g *fakeGroup) content(n int) mq.Content { return newContent(strings.Repeat(g.nextLetter(), n)) }

// Send runs with the outbox's lock held.
func (g *fakeGroup) Send(_ mq.NodeID, frame []byte) bool {
	g.frames = append(g.frames, frame)
	return true
}

// addMessage adds a message with a body of n bytes, without blocking.
func (g *fakeGroup) addMessage(n int) (tag uint64) {
	g.t.Helper()
	w := Waiter{Confirm: g.acks, Tag: g.nextTag}
	put := func(m *Message) error { return g.sender.Forward(m, w) }
	if n < PartBytes {
		put = func(m *Message) error { return g.sender.Enqueue(g.t.Context(), m, w) }
	}
	if err := put(g.message(n)); err != nil {
		g.t.Fatal(err)
	}
	g.nextTag++
	return w.Tag
}

// applyNext applies the next frame and delivers its result, unless lost is set. If unreadable is set, it
// simulates a leader that cannot decode the frame.
func (g *fakeGroup) applyNext(lost, unreadable bool) {
	g.t.Helper()
	g.sender.mu.Lock()
	p := fields.Read(g.frames[0][1:])
	g.frames = g.frames[1:]
	g.sender.mu.Unlock()
	p.Uint()
	p.Uint()
	o := queue.Origin{Node: uint32(p.Uint()), Incarnation: mq.IncarnationID(p.Uint()), Seq: p.Uint()}
	if err := queue.CheckOps(p.Rest(), nil); err != nil {
		g.t.Fatal(err)
	}
	if unreadable && !g.state.HasSeenBatch(o) {
		g.sender.Unreadable(o.Seq)
		return
	}
	var fx queue.Effects
	if err := g.state.Apply(1, queue.AppendBatch(queue.AppendEntry(nil, 1, 0), o, p.Rest()), &fx); err != nil {
		g.t.Fatal(err)
	}
	for i := range fx.Enqueued {
		g.enqueued = append(g.enqueued, string(mq.Content(fx.Enqueued[i].Content).Body()))
	}
	switch r := fx.Results[0]; {
	case lost:
	case r.Code == queue.Gap:
		g.sender.HandleGap(1, r.Last)
	default:
		g.sender.Result(r.Seq, r.Code, r.Refused)
	}
}

func (g *fakeGroup) applyAll() {
	for g.sender.SendAll(); len(g.frames) > 0; g.sender.SendAll() {
		g.applyNext(false, false)
	}
}

func (g *fakeGroup) checkDrained() {
	g.t.Helper()
	g.sender.mu.Lock()
	defer g.sender.mu.Unlock()
	b := g.sender
	if b.pendingBytes != 0 || b.messageBatches != 0 || len(b.window) != 0 || b.largeQueue.unsentBytes != 0 || b.largeQueue.partsInFlight != 0 || len(b.largeQueue.messages) != 0 {
		g.t.Errorf("outbox not drained: %d bytes, %d message batches, %d batches in the window; parts queue: %d messages, %d bytes, %d parts",
			b.pendingBytes, b.messageBatches, len(b.window), len(b.largeQueue.messages), b.largeQueue.unsentBytes, b.largeQueue.partsInFlight)
	}
}

func (g *fakeGroup) checkOutcomes(want map[uint64]mq.Outcome) {
	g.t.Helper()
	if n := g.acks.count(); n != len(want) {
		g.t.Errorf("%d outcomes, want %d", n, len(want))
	}
	for tag, o := range want {
		if got := g.acks.outcome(tag); got != o {
			g.t.Errorf("message %d has outcome %v, want %v", tag, got, o)
		}
	}
}

func TestSmallMessagesInterleaveWithParts(t *testing.T) {
	g := newFakeGroup(t)
	largeTag := g.addMessage(20 * PartBytes)
	if n := len(g.frames); n != maxPartsInFlight {
		t.Fatalf("%d parts are in flight, want maxPartsInFlight", n)
	}
	smallTag := g.addMessage(1)
	g.sender.Flush()
	if n := len(g.frames); n != maxPartsInFlight+1 {
		t.Fatal("small message is delayed by parts in flight")
	}
	for range 3 {
		g.applyNext(false, false)
	}
	g.checkOutcomes(map[uint64]mq.Outcome{smallTag: mq.Confirmed})
	for len(g.frames) > 0 {
		if n := g.sender.largeQueue.partsInFlight; n > maxPartsInFlight {
			t.Fatalf("%d parts are in flight, want at most maxPartsInFlight", n)
		}
		for _, f := range g.frames {
			if len(f) > PartBytes+200 {
				t.Fatalf("frame has %d bytes, want about one part at most", len(f))
			}
		}
		g.applyNext(false, false)
	}
	g.checkOutcomes(map[uint64]mq.Outcome{smallTag: mq.Confirmed, largeTag: mq.Confirmed})
	if want := []string{"b", strings.Repeat("a", 20*PartBytes)}; !slices.Equal(g.enqueued, want) {
		t.Errorf("%d messages enqueued, want the small and then the large one", len(g.enqueued))
	}
	g.checkDrained()
}

func TestAwaitForwardedCoversMessageBehindLargeOne(t *testing.T) {
	g := newFakeGroup(t)
	g.addMessage(5 * PartBytes)
	err := g.sender.Forward(&Message{Queues: []mq.QueueID{2}, Content: g.content(1)}, Waiter{})
	if err != nil {
		t.Fatal(err)
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	waits := func(q mq.QueueID) bool { return g.sender.AwaitForwarded(canceled, q) != nil }
	if !waits(2) || waits(3) {
		t.Errorf("waits for the message's queue: %t, for another: %t; want true and false", waits(2), waits(3))
	}
	g.applyAll()
	if waits(2) {
		t.Error("AwaitForwarded waits after the message was sent")
	}
}

// Despite lost frames, duplicates and leader changes, each message is enqueued and confirmed exactly once.
func TestPartsReassembleDespiteLoss(t *testing.T) {
	for seed := range uint64(12) {
		g, r := newFakeGroup(t), rand.New(rand.NewPCG(seed, 3))
		for range 50 {
			switch r.IntN(6) {
			case 0:
				g.addMessage(PartBytes + 1 + r.IntN(2*PartBytes))
			case 1:
				g.addMessage(r.IntN(9))
				g.sender.Flush()
			case 2, 3, 4:
				if len(g.frames) > 0 {
					g.applyNext(r.IntN(4) == 0, false)
				}
			case 5: // a leader change, with lost or duplicated frames
				if r.IntN(2) == 0 {
					g.frames = nil
				}
				g.sender.Lead("node", 1)
			}
		}
		g.sender.Lead("node", 1)
		g.applyAll()
		g.checkDrained()
		want := map[uint64]mq.Outcome{}
		for tag := range g.nextTag {
			want[tag] = mq.Confirmed
		}
		g.checkOutcomes(want)
		if uint64(len(g.enqueued)) != g.nextTag {
			t.Fatalf("seed %d: %d of %d messages enqueued", seed, len(g.enqueued), g.nextTag)
		}
	}
}

func TestUnreadablePartFailsOnlyItsMessage(t *testing.T) {
	for unreadableFrame := range 5 {
		g := newFakeGroup(t)
		g.addMessage(4 * PartBytes)
		g.addMessage(1)
		g.sender.Flush()
		for i := 0; len(g.frames) > 0; i++ {
			g.applyNext(false, i == unreadableFrame)
		}
		g.addMessage(2 * PartBytes)
		g.applyAll()
		want := map[uint64]mq.Outcome{0: mq.Rejected, 1: mq.Confirmed, 2: mq.Confirmed}
		if unreadableFrame == 2 { // the small message's batch
			want = map[uint64]mq.Outcome{0: mq.Confirmed, 1: mq.Rejected, 2: mq.Confirmed}
		}
		g.checkOutcomes(want)
		g.checkDrained()
	}
}

// enqueueAsync calls Enqueue in a goroutine, and returns once the message is queued.
func (g *fakeGroup) enqueueAsync(ctx context.Context, n int) (returned <-chan error) {
	w := Waiter{Confirm: g.acks, Tag: g.nextTag}
	m := g.message(n)
	g.nextTag++
	done, before := make(chan error, 1), g.sender.largeQueue.enqueuedCount
	go func() { done <- g.sender.Enqueue(ctx, m, w) }()
	testwait.For(g.t, "the message to be queued", func() bool {
		g.sender.mu.Lock()
		defer g.sender.mu.Unlock()
		return g.sender.largeQueue.enqueuedCount > before
	})
	return done
}

func TestEnqueueLargeBlocksUntilLastPart(t *testing.T) {
	g := newFakeGroup(t)
	done := g.enqueueAsync(t.Context(), 4*PartBytes)
	for range 3 {
		select {
		case err := <-done:
			t.Fatalf("Enqueue returned before the last part: %v", err)
		default:
		}
		g.applyNext(false, false)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	g.addMessage(1)
	g.applyAll()
	if len(g.enqueued) != 2 || g.enqueued[1] != "b" {
		t.Error("a later message overtook the large one")
	}
}

func TestCanceledLargeMessageIsDropped(t *testing.T) {
	for appliedParts := range 3 {
		g := newFakeGroup(t)
		ctx, cancel := context.WithCancel(t.Context())
		done := g.enqueueAsync(ctx, 5*PartBytes)
		for range appliedParts {
			g.applyNext(false, false)
		}
		nextDone := g.enqueueAsync(t.Context(), 5*PartBytes)
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Fatalf("Enqueue = %v, want context.Canceled", err)
		}
		g.applyAll()
		if err := <-nextDone; err != nil {
			t.Fatal(err)
		}
		g.applyAll()
		g.checkOutcomes(map[uint64]mq.Outcome{1: mq.Confirmed})
		if len(g.enqueued) != 1 || !strings.HasPrefix(g.enqueued[0], "bb") {
			t.Errorf("%d messages enqueued, want only the second", len(g.enqueued))
		}
		g.checkDrained()
	}
}

func TestEndNotifiesQueuedLargeMessages(t *testing.T) {
	g := newFakeGroup(t)
	firstDone, secondDone := g.enqueueAsync(t.Context(), 5*PartBytes), g.enqueueAsync(t.Context(), 5*PartBytes)
	g.addMessage(2 * PartBytes)
	g.applyNext(false, false)
	g.sender.End(mq.Gone)
	if err := errors.Join(<-firstDone, <-secondDone); err != nil {
		t.Fatal(err)
	}
	g.checkOutcomes(map[uint64]mq.Outcome{0: mq.Gone, 1: mq.Gone, 2: mq.Gone})
	if err := g.sender.Enqueue(t.Context(), g.message(2*PartBytes), Waiter{}); !errors.Is(err, peer.ErrGroupGone) {
		t.Errorf("Enqueue after End = %v, want ErrGroupGone", err)
	}
}

func TestQueuedLargeMessageTimesOutUnlessNoDeadline(t *testing.T) {
	g, t0 := newFakeGroup(t), time.Now()
	g.sender.Leaderless("node")
	firstDone := g.enqueueAsync(t.Context(), 5*PartBytes)
	deadLetterAcks := newConfirmRecorder()
	if err := g.sender.Forward(g.message(5*PartBytes), Waiter{Confirm: deadLetterAcks, NoDeadline: true}); err != nil {
		t.Fatal(err)
	}
	g.sender.checkDeadlines(t0)
	laterDone := g.enqueueAsync(t.Context(), 5*PartBytes)
	g.sender.checkDeadlines(t0.Add(peer.ResponseTimeout - time.Second))
	if g.acks.count() > 0 {
		t.Fatal("waiter timed out too early")
	}
	g.sender.checkDeadlines(t0.Add(peer.ResponseTimeout))
	if err := <-firstDone; err != nil {
		t.Fatal(err)
	}
	g.checkOutcomes(map[uint64]mq.Outcome{0: mq.Rejected})
	g.sender.Lead("node", 2)
	g.applyAll()
	if err := <-laterDone; err != nil {
		t.Fatal(err)
	}
	g.applyAll()
	g.checkOutcomes(map[uint64]mq.Outcome{0: mq.Rejected, 1: mq.Confirmed})
	if deadLetterAcks.count() != 1 || len(g.enqueued) != 2 {
		t.Errorf("%d dead letter outcomes and %d enqueued messages, want 1 and 2", deadLetterAcks.count(), len(g.enqueued))
	}
	g.checkDrained()
	g.sender.checkDeadlines(t0.Add(time.Hour))
	if g.sender.timerArmed {
		t.Error("deadline timer still armed with nothing pending")
	}
}

func TestOfferBoundsPartsQueue(t *testing.T) {
	g := newFakeGroup(t)
	m := g.message(outboxBytes / 4)
	for range 10 {
		g.sender.Offer(m)
	}
	if n := len(g.sender.largeQueue.messages); n > 5 {
		t.Errorf("%d messages are queued, want at most 5", n)
	}
}
