package session

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"warren/broker/outbox"
	"warren/broker/peer"
	"warren/internal/fields"
	"warren/mq"
)

var endingFrames = [...]byte{mq.Detached: peer.FrameDetached, mq.Interrupted: peer.FrameInterrupted}

// Settle acknowledges, rejects or requeues deliveries.
func (s *Session) Settle(ctx context.Context, st mq.Settlement) error {
	if st.Verdict == mq.Progress {
		s.home.tracker.reportProgress(st.Held)
		return nil
	}

	s.settleLate(st.Verdict, st.Late)
	for _, id := range st.Revoked {
		s.home.tracker.reportResponse(s.consumer(id))
	}
	if st.Verdict == mq.Keep && len(st.Held) > 0 {
		return s.keep(st)
	}
	if s.readsStreams.Load() {
		st = s.settleStreams(st)
	}
	kind := returnFrameKind(st.Verdict)
	if st.Ending != 0 && kind == peer.FrameReturn {
		kind = endingFrames[st.Ending]
	}
	if kind != 0 {
		s.requeue(ctx, peer.Return{Kind: kind, Annotations: st.Annotations}, st.Held)
	}
	if kind != 0 || len(st.Held) == 0 {
		if st.Confirm != nil {
			st.Confirm.Confirm(st.Tag, mq.Confirmed)
		}
		return nil
	}
	w := outbox.Waiter{}
	if st.Confirm != nil {
		w = outbox.Join(countRanges(st.Held), outbox.Waiter{Confirm: st.Confirm, Tag: st.Tag})
	}
	for rest := st.Held; len(rest) > 0; {
		n := rangeLength(rest)
		if o := s.settleRange(st.Verdict, st.Annotations, rest[:n], w); o != nil && st.Verdict == mq.Discard {
			s.throttleSettlements(ctx, &s.rejectCount, rest[:n], func(ctx context.Context, _ mq.NodeID, _ mq.GroupID) { _ = o.AwaitResults(ctx) })
		}
		rest = rest[n:]
	}
	return nil
}

const (
	// maxRangeLength is the maximum number of deliveries that are settled as one range. It is also the number
	// that a session may reject or requeue before it waits for the leader.
	maxRangeLength = 1 << 13
	// throttleTimeout bounds that wait, because settlements must proceed if the leader hangs.
	throttleTimeout = time.Second
)

// throttleSettlements limits the rate of rejects and requeues, which are cheap to send but which the shard
// handles one by one while other clients wait. It adds the messages in held, all of one queue, to count.
// Whenever count reaches maxRangeLength, it calls wait with the queue's leader, if there is one.
func (s *Session) throttleSettlements(ctx context.Context, count *atomic.Int64, held []mq.Held, wait func(context.Context, mq.NodeID, mq.GroupID)) {
	if count.Add(int64(len(held))) < maxRangeLength {
		return
	}
	count.Store(0)
	h := s.home
	g := h.tracker.groupOfHeld(h.consumers.get(held[0].Consumer), &held[0])
	if leader, ok := h.peers.Leader(g); ok {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), throttleTimeout) // a closing connection has a short deadline
		defer cancel()
		h.settlementWaits.Add(1)
		wait(ctx, leader.Node, g)
	}
}

// SettlementWaits returns how often a session has waited for a leader to handle its rejects or requeues.
func (h *Home) SettlementWaits() uint64 { return h.settlementWaits.Load() }

// rangeLength counts the leading deliveries that have one consumer and consecutive sequence numbers.
func rangeLength(h []mq.Held) int {
	n := 1
	for n < min(len(h), maxRangeLength) && h[n].Consumer == h[0].Consumer && h[n].Queue == h[0].Queue && h[n].Seq == h[n-1].Seq+1 {
		n++
	}
	return n
}

func countRanges(h []mq.Held) (n int) {
	for ; len(h) > 0; n++ {
		h = h[rangeLength(h):]
	}
	return n
}

// settleRange settles one range, and returns the outbox that received it, or nil.
func (s *Session) settleRange(v mq.Verdict, annotations []byte, held []mq.Held, w outbox.Waiter) *outbox.Sender {
	h, first := s.home, &held[0]
	c := h.consumers.get(first.Consumer)
	rejected := v == mq.Discard // the leader decides whether to dead-letter it
	o := h.tracker.settle(c, first, outbox.Settled{First: first.Seq, Last: held[len(held)-1].Seq, Rejected: rejected, Annotations: annotations, Waiter: w})
	if o != nil {
		s.markForFlush(o)
	} else if w.Confirm != nil {
		w.Confirm.Confirm(w.Tag, mq.Confirmed)
	}
	h.tracker.reportResponse(c)
	c.removeIfIdle()
	return o
}

// settle puts a range into its group's outbox and removes it from c, which may be nil. A new leader
// either finds the range in the resume, or gets its settlement before the resume. settle returns the
// outbox, or nil if the queue is gone.
func (t *tracker) settle(c *consumer, first *mq.Held, r outbox.Settled) *outbox.Sender {
	g := t.groupOfHeld(c, first)
	o, err := t.outboxes.Open(g)
	t.resumeMu.RLock()
	for current := t.groupOfHeld(c, first); current != g; current = t.groupOfHeld(c, first) { // the queue has moved
		t.resumeMu.RUnlock()
		g = current
		o, err = t.outboxes.Open(g)
		t.resumeMu.RLock()
	}
	if err != nil || !o.Add(first.Queue, r) {
		o = nil
	}
	if c != nil && r.Note == 0 {
		c.removeUnacked(r.First, r.Last)
	}
	t.resumeMu.RUnlock()
	return o
}

// groupOfHeld returns the current group of a delivery's queue. c is its consumer, which may be nil.
func (t *tracker) groupOfHeld(c *consumer, d *mq.Held) mq.GroupID {
	if c != nil {
		return c.group()
	}
	if q := t.meta.View().QueueByID(d.Queue); q != nil {
		return q.Group
	}
	return d.Group
}

// returnFrameKind returns the kind of frame for a verdict that requeues, and 0 for any other verdict.
func returnFrameKind(verdict mq.Verdict) byte {
	switch verdict {
	case mq.Unsent:
		return peer.FrameUnsent
	case mq.Requeue:
		return peer.FrameReturn
	case mq.Fail:
		return peer.FrameFail
	}
	return 0
}

const maxReturnsPerFrame = 1 << 14

// requeue returns messages to their original positions. The leader delivers after each frame, so the messages
// are sent in queue order, and those of a queue share a frame even if they have different consumers. Otherwise
// a message could overtake one of a higher priority.
func (s *Session) requeue(ctx context.Context, how peer.Return, held []mq.Held) {
	held = slices.SortedFunc(slices.Values(held), func(a, b mq.Held) int {
		return cmp.Or(cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Seq, b.Seq))
	})
	for len(held) > 0 {
		n := 1
		for n < min(len(held), maxReturnsPerFrame) && held[n].Queue == held[0].Queue {
			n++
		}
		batches := s.splitByConsumer(how, held[:n])
		s.home.tracker.returnMessages(batches...)
		for _, r := range batches {
			s.home.tracker.reportResponse(r.consumer)
			r.consumer.removeIfIdle()
		}
		s.throttleSettlements(ctx, &s.requeueCount, held[:n], s.home.peers.Barrier)
		held = held[n:]
	}
}

// splitByConsumer returns one batch for each run of messages that have the same consumer.
func (s *Session) splitByConsumer(how peer.Return, held []mq.Held) (batches []returnBatch) {
	for len(held) > 0 {
		n := 1
		for n < len(held) && held[n].Consumer == held[0].Consumer {
			n++
		}
		batches = append(batches, returnBatch{how, s.home.consumers.get(held[0].Consumer), held[:n]})
		held = held[n:]
	}
	return batches
}

// returnBatch holds messages that one consumer returns, and how it returns them. The consumer may be nil.
type returnBatch struct {
	peer.Return
	consumer *consumer
	held     []mq.Held
}

// release ends the consumer's hold on the messages, and lists them for their leader.
func (r returnBatch) release() peer.Unacked {
	seqs := make([]mq.Seq, len(r.held))
	for i := range r.held {
		seqs[i] = r.held[i].Seq
		if r.consumer != nil {
			r.consumer.removeUnacked(seqs[i], seqs[i])
		}
	}
	return peer.Unacked{Queue: r.held[0].Queue, Consumer: r.held[0].Consumer, Seqs: seqs}
}

// returnMessages returns messages to the leader, to be requeued. If there is no leader, or the frame is lost, the
// next resume does not list them and they become ready again. All batches have the same queue and the same peer.Return.
func (t *tracker) returnMessages(batches ...returnBatch) {
	t.resumeMu.RLock()
	defer t.resumeMu.RUnlock()
	t.sendReturnedLocked(slices.DeleteFunc(slices.Clone(batches), t.bufferReturnLocked)...)
}

// sendReturnedLocked sends one frame, or more if the queue has moved and only some consumers have followed it.
func (t *tracker) sendReturnedLocked(batches ...returnBatch) {
	groupOf := func(r returnBatch) mq.GroupID { return t.groupOfHeld(r.consumer, &r.held[0]) }
	var lists []peer.Unacked
	for i, r := range batches {
		lists = append(lists, r.release())
		g := groupOf(r)
		if i+1 < len(batches) && groupOf(batches[i+1]) == g {
			continue
		}
		if leader, ok := t.peers.Leader(g); ok {
			t.sendReturn(r.Return, g, leader, lists...)
		}
		lists = nil
	}
}

// sendReturn sends the frame of a peer.Return.
func (t *tracker) sendReturn(how peer.Return, g mq.GroupID, to peer.Leader, lists ...peer.Unacked) {
	f := fields.AppendUint([]byte{how.Kind}, uint64(g))
	f = fields.AppendUint(f, to.Term)
	f = fields.AppendUint(f, uint64(t.peers.IncarnationID()))
	f = peer.AppendUnacked(f, lists)
	if len(how.Annotations) > 0 {
		f = fields.AppendBytes(f, how.Annotations)
	}
	t.peers.Send(to.Node, f)
}
