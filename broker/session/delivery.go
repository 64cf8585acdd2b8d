package session

import (
	"slices"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// handleDeliver passes the messages of a peer.FrameDeliver to their consumers, and sends the refused ones
// back to the leader. p reads frame, whose memory is reused when all its messages are written.
func (t *tracker) handleDeliver(from mq.NodeID, frame []byte, p *fields.Reader) {
	memory := t.peers.Buffers().Share(frame)
	defer memory.Release()
	g, term := mq.GroupID(p.Uint()), p.Uint()
	t.resumeMu.RLock()
	defer t.resumeMu.RUnlock()
	fromFormerLeader := t.isFormerLeader(g, from, term)
	var refused []peer.Unacked
	var c *consumer
	var stamp uint32
	now := time.Now()
	for p.More() {
		q, id, seq := peer.ReadStampedQueue(p, &stamp), mq.ConsumerID(p.Uint()), mq.Seq(p.Uint())
		marks, content := p.Byte(), p.Bytes()
		body, valid := mq.ParseContent(content)
		if p.Err() != nil || !valid {
			t.slog.Error("dropped a malformed delivery", "peer", from, "group", g)
			return
		}
		if c == nil || c.id != id {
			c = t.consumers.get(id)
		}
		isStale := fromFormerLeader || c != nil && c.group() != g
		if isStale && !c.acceptsFromFormerLeader() {
			continue // the resume to the queue's current leader did not list the message
		}
		d := mq.Delivery{Consumer: id, Group: g, Queue: q, Seq: seq, Stamp: stamp, Redelivered: marks != 0 || isStale, Note: peer.NoteOfMarks(marks), Content: body}
		if c != nil && c.noteDeliveryAndCheckStall(now) {
			d.Content = slices.Clone(body) // otherwise a small message would pin the whole frame
		} else {
			d.Memory = memory
			memory.Hold()
		}
		if (c == nil || !c.deliver(d, term)) && !isStale {
			refused = append(refused, peer.Unacked{Queue: q, Consumer: id, Seqs: []mq.Seq{seq}})
			t.detachRefusingConsumer(c, &d)
		}
	}
	if len(refused) > 0 {
		t.sendReturn(peer.Return{Kind: peer.FrameReturn}, g, peer.Leader{Node: from, Term: term}, refused...)
	}
}

// handleBodyRef handles a peer.FrameBodyRef, which delivers one message whose body has to be fetched. A
// refused message is sent back to the leader.
func (t *tracker) handleBodyRef(from mq.NodeID, p *fields.Reader) {
	g, term := mq.GroupID(p.Uint()), p.Uint()
	d := mq.Delivery{Group: g}
	d.Queue, d.Consumer, d.Seq = peer.ReadStampedQueue(p, &d.Stamp), mq.ConsumerID(p.Uint()), mq.Seq(p.Uint())
	marks, body := p.Byte(), peer.ReadBody(from, p)
	if p.Err() != nil {
		t.slog.Error("dropped a malformed delivery", "peer", from, "group", g)
		return
	}
	t.resumeMu.RLock()
	defer t.resumeMu.RUnlock()
	c := t.consumers.get(d.Consumer)
	isStale := t.isFormerLeader(g, from, term) || c != nil && c.group() != g
	d.Redelivered, d.Note = marks != 0 || isStale, peer.NoteOfMarks(marks)
	if c != nil && (!isStale || c.acceptsFromFormerLeader()) && c.deliverRef(d, term, body) {
		return
	}
	t.peers.Release(body)
	if !isStale {
		t.sendReturn(peer.Return{Kind: peer.FrameReturn}, g, peer.Leader{Node: from, Term: term}, peer.Unacked{Queue: d.Queue, Consumer: d.Consumer, Seqs: []mq.Seq{d.Seq}})
		t.detachRefusingConsumer(c, &d)
	}
}

// detachRefusingConsumer detaches a consumer that receives deliveries it does not accept. c is nil if this
// node no longer has the consumer, in which case no client can settle its messages.
func (t *tracker) detachRefusingConsumer(c *consumer, d *mq.Delivery) {
	if t.meta.View().IsDeleted(d.Queue) {
		return // detaching would requeue messages that the client still has, and a leader that has not seen the deletion would expire them
	}
	mode := keepHeld
	if c == nil {
		mode = requeueHeld
	}
	t.detacher.detachLater(endedConsumer{
		queue:       &meta.Queue{ID: d.Queue, Group: d.Group},
		consumer:    d.Consumer,
		wasAttached: true,
		interrupted: c != nil && c.hasFlag(&c.interrupted),
	}, mode)
}

// recordGetHeld records a basic.get message as held. It returns false if the leader has changed or the queue has left
// g: the resume to the new leader did not list the message, so it may be redelivered. A node never sends a
// response of an earlier term after announcing a later one.
func (t *tracker) recordGetHeld(c *consumer, g mq.GroupID, from mq.NodeID, seq mq.Seq) bool {
	t.resumeMu.RLock()
	defer t.resumeMu.RUnlock()
	if leader, _ := t.peers.Leader(g); leader.Node != from || c.group() != g {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unacked.Set(seq, struct{}{})
	return true
}

// receivePending fetches a consumer's pending deliveries and passes them on, until none is left.
func (t *tracker) receivePending(c *consumer) {
	for d := c.nextPending(); d != nil; d = c.nextPending() {
		if err := d.Fetch(func() { t.passPending(c, d) }); err != nil {
			t.abandonPending(c, d, err)
		}
	}
	t.resumeMu.RLock()
	defer t.resumeMu.RUnlock()
	c.passDrainReport()
}

// passPending passes the first pending delivery to the sink, unless it was dropped. The message counts as
// unacknowledged only from this point.
func (t *tracker) passPending(c *consumer, d *peer.InboundDelivery) {
	t.resumeMu.RLock()
	defer t.resumeMu.RUnlock()
	c.sinkMu.Lock()
	defer c.sinkMu.Unlock()
	c.mu.Lock()
	if c.ended || c.pending.First() != d {
		c.mu.Unlock()
		return
	}
	c.pending.PinFirst()
	if !c.spec.NoAck {
		c.addUnackedLocked(d.Seq)
	}
	c.mu.Unlock()
	c.passToSink(d.Delivery)
	c.mu.Lock()
	c.pending.Shift()
	c.mu.Unlock()
}

// abandonPending handles a failed fetch. It requeues the message and all later ones, which would otherwise
// overtake it. For a no-ack consumer only this message is lost, as it would be on a connection failure.
func (t *tracker) abandonPending(c *consumer, d *peer.InboundDelivery, err error) {
	t.resumeMu.RLock()
	defer t.resumeMu.RUnlock()
	c.mu.Lock()
	var dropped []*peer.InboundDelivery
	if c.pending.First() == d {
		dropped = c.pending.Drop(func(x *peer.InboundDelivery) bool { return x == d || !c.spec.NoAck })
	}
	c.mu.Unlock()
	if len(dropped) == 0 {
		return // a resume has already dropped the delivery
	}
	t.slog.Debug("large message not fetched", "queue", c.queue.Name, "err", err)
	t.returnDroppedLocked(c, dropped)
	t.creditDroppedLocked(c, dropped)
}

// stopReceiving requeues a consumer's pending deliveries, and refuses later ones. If end is set, it also
// marks the consumer as ended, so that a new leader does not attach it.
func (t *tracker) stopReceiving(c *consumer, end bool) {
	t.resumeMu.RLock()
	defer t.resumeMu.RUnlock()
	c.sinkMu.Lock()
	defer c.sinkMu.Unlock()
	c.mu.Lock()
	c.refusesDeliveries, c.ended = true, c.ended || end
	dropped := c.pending.Drop(nil)
	c.mu.Unlock()
	t.returnDroppedLocked(c, dropped)
}

// returnDroppedLocked requeues dropped pending deliveries, unless they are no-ack.
func (t *tracker) returnDroppedLocked(c *consumer, dropped []*peer.InboundDelivery) {
	leader, ok := t.peers.Leader(c.group())
	if !ok || len(dropped) == 0 || c.spec.NoAck {
		return // the next resume will not list the messages, which requeues them
	}
	seqs := make([]mq.Seq, len(dropped))
	for i, d := range dropped {
		seqs[i] = d.Seq
	}
	slices.Sort(seqs)
	t.sendReturn(peer.Return{Kind: peer.FrameReturn}, c.group(), leader, peer.Unacked{Queue: c.queue.ID, Consumer: c.id, Seqs: seqs})
}
