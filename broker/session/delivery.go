package session

import (
	"cmp"
	"context"
	"slices"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// pending are the messages that have come for one client's consumer and have
// not reached its sink: the body of the first one is being fetched, and the
// others wait behind it, whole or not. Link credit bounds them. Whoever has
// them guards them with a mutex of its own.
type pending struct {
	line []*pendingDelivery
	done chan struct{} // closed when the goroutine that hands them on ends; nil if there is none
}

type pendingDelivery struct {
	d    mq.Delivery
	body *peer.Body // nil: d is whole
	// passing says that it is being handed to the sink. It is in line still, so
	// that nothing overtakes it.
	passing bool
	ctx     context.Context // of its fetch
	cancel  context.CancelFunc
}

func newPending(d mq.Delivery, body *peer.Body) *pendingDelivery {
	a := &pendingDelivery{d: d, body: body}
	if body != nil {
		a.ctx, a.cancel = context.WithCancel(context.Background())
	}
	return a
}

// bytes is what the message counts for in link credit.
func (a *pendingDelivery) bytes() int {
	if a.body != nil {
		return a.body.Size()
	}
	return len(a.d.Content)
}

// fetch makes the message whole.
func (a *pendingDelivery) fetch(b *Home) (err error) {
	if a.body != nil {
		defer a.cancel()
		a.d.Content, err = b.peers.Fetch(a.ctx, a.body)
	}
	return err
}

// forget ends what is done for a message that nobody waits for any more.
func (a *pendingDelivery) forget(b *Home) {
	if a.body != nil {
		a.cancel()
		b.peers.Release(a.body)
	}
}

// add puts a message at the end; start says that a goroutine has to be started.
func (as *pending) add(a *pendingDelivery) (start bool) {
	as.line = append(as.line, a)
	if start = as.done == nil; start {
		as.done = make(chan struct{})
	}
	return start
}

// first is what comes next, nil if nothing does: then the goroutine ends.
func (as *pending) first() *pendingDelivery {
	if len(as.line) == 0 {
		close(as.done)
		as.line, as.done = nil, nil
		return nil
	}
	return as.line[0]
}

// isFirst reports whether a message is still wanted.
func (as *pending) isFirst(a *pendingDelivery) bool { return len(as.line) > 0 && as.line[0] == a }

// shift takes the first message off.
func (as *pending) shift() {
	as.line[0] = nil
	as.line = as.line[1:]
}

// drop takes everything off that is not in the sink's hands.
func (as *pending) drop(b *Home) (dropped []*pendingDelivery) {
	return as.dropThose(b, func(*pendingDelivery) bool { return true })
}

func (as *pending) dropThose(b *Home, which func(*pendingDelivery) bool) (dropped []*pendingDelivery) {
	as.line = slices.DeleteFunc(as.line, func(a *pendingDelivery) bool {
		if a.passing || !which(a) {
			return false
		}
		a.forget(b)
		dropped = append(dropped, a)
		return true
	})
	return dropped
}

// lent takes a message for a consumer here whose body its leader lends.
func (h *Home) lent(from mq.NodeID, p *fields.Reader) {
	g, term := mq.GroupID(p.Uint()), p.Uint()
	d := mq.Delivery{Group: g, Queue: mq.QueueID(p.Uint()), Consumer: mq.ConsumerID(p.Uint()), Seq: mq.Seq(p.Uint()), Redelivered: p.Bool()}
	body := peer.ReadBody(from, p)
	if p.Err() != nil {
		h.slog.Error("malformed delivery dropped", "peer", from, "group", uint64(g))
		return
	}
	h.resuming.RLock()
	defer h.resuming.RUnlock()
	c := h.consumers.get(d.Consumer)
	late := h.isFormer(g, from, term) || c != nil && c.group() != g
	if late && !c.takesLate() {
		h.peers.Release(body)
		return // the queue's leader, here or elsewhere, was told that nobody here holds it
	}
	d.Redelivered = d.Redelivered || late
	if c == nil || !c.borrow(d, term, body) {
		h.peers.Release(body)
		if late {
			return
		}
		h.sendReturn(peer.FrameReturn, g, from, term, []peer.Unacked{{Queue: d.Queue, Consumer: d.Consumer, Seqs: []mq.Seq{d.Seq}}})
		h.refuse(c, &d)
	}
}

// borrow is deliver for a message whose body is elsewhere.
func (c *consumer) borrow(d mq.Delivery, term uint64, body *peer.Body) bool {
	h := c.session.home
	c.mu.Lock()
	waits := len(c.pending.line) > 0
	c.mu.Unlock()
	if !waits { // and nothing begins to wait: calls do not overlap
		if content, ok := h.peers.Own(body); ok {
			d.Content = content
			return c.deliver(d, term)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended || c.stopped || c.sink == nil {
		return false
	}
	c.noteDelivery(&d, term)
	c.unread.came(body.Size())
	if c.pending.add(newPending(d, body)) {
		go c.receive()
	}
	return true
}

// receive hands on what waits, until nothing does.
func (c *consumer) receive() {
	for {
		c.mu.Lock()
		a := c.pending.first()
		c.mu.Unlock()
		if a == nil {
			return
		}
		if err := a.fetch(c.session.home); err != nil {
			c.giveUp(a, err)
		} else {
			c.pass(a)
		}
	}
}

// received is closed when nothing waits any more.
func (c *consumer) received() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pending.done != nil {
		return c.pending.done
	}
	done := make(chan struct{})
	close(done)
	return done
}

// pass hands the first message on, if it is still wanted. Only from now on is it
// held, as one step in the eyes of a new leader.
func (c *consumer) pass(a *pendingDelivery) {
	h := c.session.home
	h.resuming.RLock()
	defer h.resuming.RUnlock()
	c.passing.Lock()
	defer c.passing.Unlock()
	c.mu.Lock()
	wanted := !c.ended && c.pending.isFirst(a)
	if wanted {
		a.passing = true
		if !c.spec.NoAck {
			c.unacked.add(a.d.Seq)
		}
	}
	c.mu.Unlock()
	if !wanted {
		return
	}
	c.hand(a.d)
	c.mu.Lock()
	c.pending.shift()
	c.mu.Unlock()
}

// giveUp ends the wait for a body that cannot be had. The message goes back, and
// with it all that waits behind it, which would overtake it otherwise. What was
// sent without ack is its client's, and of that only the one message is lost, as
// it is with a connection.
func (c *consumer) giveUp(a *pendingDelivery, err error) {
	h := c.session.home
	h.resuming.RLock()
	defer h.resuming.RUnlock()
	c.mu.Lock()
	var back []*pendingDelivery
	if c.pending.isFirst(a) {
		back = c.pending.dropThose(h, func(x *pendingDelivery) bool { return x == a || !c.spec.NoAck })
	}
	c.mu.Unlock()
	if len(back) == 0 {
		return // it is the new leader's
	}
	h.slog.Debug("large message not fetched", "queue", c.queue.Name, "err", err)
	if !c.spec.NoAck {
		h.giveWaitingBack(c, back)
	}
	c.creditBack(back)
}

// creditBack gives back the link credit of what did not come to the sink. Runs
// with resuming read.
func (c *consumer) creditBack(dropped []*pendingDelivery) {
	bytes := 0
	for _, a := range dropped {
		bytes += a.bytes()
	}
	if len(dropped) > 0 {
		c.session.home.drained(c, len(dropped), bytes)
	}
}

// giveWaitingBack returns to the leader what waited here and is not held. Runs
// with resuming read.
func (h *Home) giveWaitingBack(c *consumer, what []*pendingDelivery) {
	k, ok := h.peers.Leader(c.group())
	if !ok || len(what) == 0 {
		return // the next one is not told of it
	}
	seqs := make([]mq.Seq, len(what))
	for i, a := range what {
		seqs[i] = a.d.Seq
	}
	slices.Sort(seqs)
	h.sendReturn(peer.FrameReturn, c.group(), k.Node, k.Term, []peer.Unacked{{Queue: c.queue.ID, Consumer: c.id, Seqs: seqs}})
}

// dropWaiting forgets what waits, for a leader that is told what is held here:
// it hands it out again. What was sent without ack it does not have any more.
func (c *consumer) dropWaiting() {
	if c.spec.NoAck {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, a := range c.pending.drop(c.session.home) {
		c.unread.went(1, a.bytes())
	}
}

// deliver hands messages to the consumers here. What no consumer here wants
// goes back. p reads frame, which is used again when all its messages are written.
func (h *Home) deliver(from mq.NodeID, frame []byte, p *fields.Reader) {
	memory := h.peers.Buffers().Share(frame)
	defer memory.Release()
	g, term := mq.GroupID(p.Uint()), p.Uint()
	h.resuming.RLock()
	defer h.resuming.RUnlock()
	former := h.isFormer(g, from, term)
	var unwanted []peer.Unacked
	var c *consumer
	for p.More() {
		q, id, seq := mq.QueueID(p.Uint()), mq.ConsumerID(p.Uint()), mq.Seq(p.Uint())
		redelivered, content := p.Bool(), p.Bytes()
		body, sound := mq.ParseContent(content)
		if p.Err() != nil || !sound {
			h.slog.Error("malformed delivery dropped", "peer", from, "group", uint64(g))
			return
		}
		if c == nil || c.id != id {
			c = h.consumers.get(id)
		}
		late := former || c != nil && c.group() != g
		if late && !c.takesLate() {
			continue // as in lent
		}
		d := mq.Delivery{Consumer: id, Group: g, Queue: q, Seq: seq, Redelivered: redelivered || late, Content: body, Memory: memory}
		memory.Hold()
		if (c == nil || !c.deliver(d, term)) && !late {
			unwanted = append(unwanted, peer.Unacked{Queue: q, Consumer: id, Seqs: []mq.Seq{seq}})
			h.refuse(c, &d)
		}
	}
	if len(unwanted) > 0 {
		h.sendReturn(peer.FrameReturn, g, from, term, unwanted)
	}
}

// isFormer reports whether somebody leads a group no more.
func (h *Home) isFormer(g mq.GroupID, node mq.NodeID, term uint64) bool {
	k, ok := h.peers.Leader(g)
	return !ok || k.Node != node || k.Term != term
}

// takesLate reports whether a consumer takes what an earlier leader has handed out. Without ack that
// leader has settled it, and nobody else may have it any more. If the settlement was not committed, it
// comes a second time, and so both say that they may not be the first.
func (c *consumer) takesLate() bool { return c != nil && c.spec.NoAck }

// returnFrame is the kind of frame for a verdict that puts messages back to their place, 0 for
// another verdict.
func (h *Home) returnFrame(v mq.Verdict) byte {
	switch {
	case v == mq.Unsent && h.meta.View().Level() >= meta.LevelUnsent:
		return peer.FrameUnsent
	case v == mq.Unsent, v == mq.Requeue:
		return peer.FrameReturn
	case v == mq.Fail:
		return peer.FrameFail
	}
	return 0
}

// returnsMax is how many messages go back in one frame.
const returnsMax = 1 << 14

// requeue puts messages back to their place. The leader delivers after each frame, so the
// messages go in the order of their queue, in as few frames as that allows.
func (s *Session) requeue(kind byte, held []mq.Held) {
	held = slices.SortedFunc(slices.Values(held), func(a, b mq.Held) int {
		return cmp.Or(cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Seq, b.Seq))
	})
	for len(held) > 0 {
		n := 1
		for n < min(len(held), returnsMax) && held[n].Queue == held[0].Queue && held[n].Consumer == held[0].Consumer {
			n++
		}
		s.home.giveBackLate(kind, s.home.consumers.get(held[0].Consumer), held[:n])
		held = held[n:]
	}
}

// sendReturn gives messages back to the leader that handed them out, with a
// FrameReturn, a FrameFail, a FrameReject or a FrameUnsent.
func (h *Home) sendReturn(kind byte, g mq.GroupID, to mq.NodeID, term uint64, what []peer.Unacked) {
	_, run := h.peers.Run()
	f := fields.AppendUint([]byte{kind}, uint64(g))
	f = fields.AppendUint(f, term)
	f = fields.AppendUint(f, uint64(run))
	f = fields.AppendUint(f, uint64(len(what)))
	for _, u := range what {
		f = u.Append(f)
	}
	h.peers.Send(to, f)
}
