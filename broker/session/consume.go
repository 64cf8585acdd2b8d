package session

import (
	"context"
	"errors"
	"math"

	"warren/broker/arguments"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// Consume starts a consumer.
func (s *Session) Consume(ctx context.Context, spec mq.ConsumeSpec, to mq.Sink) (mq.ConsumerID, error) {
	if err := s.refuseReply(ctx, spec.Queue, mq.PreconditionFailed, "only creator channel may consume from queue '%s' in vhost '%s'"); err != nil {
		return 0, err
	}
	for {
		q, err := s.topology.Readable(ctx, spec.Queue)
		if err != nil {
			return 0, err
		}
		if kind, _ := q.Args.String("x-queue-type"); spec.Exclusive && arguments.SingleActive(q) && kind != "quorum" { // as RabbitMQ: there are to be others
			return 0, q.InExclusiveUse()
		}
		timeoutMs, err := arguments.ConsumerTimeout(&spec, q, s.home.rules.Load().ConsumerTimeoutMs)
		if err != nil {
			return 0, err
		}
		id, err := s.attach(ctx, &consumer{session: s, queue: q, spec: spec, prefetch: spec.Prefetch, room: spec.Room, sink: to, timeoutMs: timeoutMs, telling: make(chan struct{}, 1)})
		if !s.topology.Vanished(q, err) {
			return id, err
		} // perhaps it was declared again meanwhile
	}
}

// attach makes a consumer known here and to its queue's leader. One without ack gets room for
// deliveries only when it cannot fail to start any more: they could not be returned.
func (s *Session) attach(ctx context.Context, c *consumer) (mq.ConsumerID, error) {
	h := s.home
	h.know(c)
	q := h.meta.View().QueueByID(c.queue.ID)
	if q == nil { // queueDeleted may have come before the consumer was known, and will not come again
		s.forget(c)
		return 0, meta.NoQueue(c.queue.VHost, c.queue.Name)
	}
	c.reschedule(q) // who changes its policies from now on finds the consumer
	s.mu.Lock()
	s.consumers[c.id] = c
	s.mu.Unlock()
	err := h.askAttach(ctx, c, false)
	s.mu.Lock()
	closed := s.closed
	s.mu.Unlock()
	if err == nil && !closed {
		if c.spec.NoAck {
			h.update(ctx, c)
		}
		return c.id, nil
	}
	s.forget(c)
	if closed {
		err = errSessionClosed
	}
	h.detachLater(c.asEnded(), requeueHeld) // nobody knows whether it was attached
	return 0, err
}

// askAttach asks the leader to attach a consumer, or if it is one already, to
// resize it. A leader that is told of
// this node's consumers while the answer is on its way is not told of this
// one, which is not sure to be one yet: then it is asked again.
// One that lost its queue before the answer hears that there is none. Its sink does not hear of
// that, and can serve at the next queue of that name.
func (h *Home) askAttach(ctx context.Context, c *consumer, resize bool) error {
	question := func(run mq.RunID) []byte {
		body := fields.AppendUint(fields.AppendUint(nil, uint64(c.queue.ID)), uint64(run))
		return fields.AppendBool(appendAttached(body, c), resize)
	}
	ask := h.askQueue
	if c.isPaused() {
		ask = h.askQueueAtOnce
	}
	for {
		h.resuming.RLock()
		g := c.group()
		before := h.resumes[g]
		h.resuming.RUnlock()
		if _, err := ask(ctx, peer.CallAttach, c.queue, question, nil); err != nil {
			return err
		}
		h.resuming.RLock()
		sure := c.group() == g && h.resumes[g] == before
		lives := resize || !sure || c.take() // a resize can overtake the answer to the attach
		h.resuming.RUnlock()
		switch {
		case !lives:
			return meta.NoQueue(c.queue.VHost, c.queue.Name)
		case sure:
			return nil
		}
	}
}

// Resize changes how many deliveries a consumer's client may hold unsettled, and
// for how many of them its channel has room.
func (s *Session) Resize(ctx context.Context, id mq.ConsumerID, prefetch, room uint32) {
	c := s.consumer(id)
	if c == nil {
		return // its queue was deleted
	}
	c.resize(prefetch, room)
	s.home.update(ctx, c)
}

// consumer returns a consumer of this session, nil if it has ended.
func (s *Session) consumer(id mq.ConsumerID) *consumer {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.consumers[id]
}

// update sends a consumer's settings to its leader. If ctx ends first it goes on in the
// background: a leader that keeps an old limit may never deliver again.
func (h *Home) update(ctx context.Context, c *consumer) {
	err := h.sendSettings(ctx, c)
	if err == nil || ctx.Err() == nil || c.hasEnded() || h.isClosed() || c.outdated.Swap(true) {
		return
	}
	h.slog.Debug("consumer's settings not sent yet", "queue", c.queue.Name, "err", err)
	go func() { // ends with the leader's response, the consumer or the node
		ctx, cancel := context.WithTimeout(context.Background(), peer.ChangeWait)
		defer cancel()
		_ = h.sendSettings(ctx, c) // failures of other attempts meanwhile start no goroutine
		c.outdated.Store(false)
		h.update(ctx, c) // for those, and for a failure of this one
	}()
}

// sendSettings is one attempt of update. Attempts take turns, so the leader gets the newest
// settings last.
func (h *Home) sendSettings(ctx context.Context, c *consumer) error {
	select {
	case c.telling <- struct{}{}:
	case <-ctx.Done():
		return h.peers.Explain(ctx, c.group(), ctx.Err())
	}
	defer func() { <-c.telling }()
	return h.askAttach(ctx, c, true)
}

// forget ends a consumer on this node, and says whether its sink is to hear of that: it was
// attached, and had not ended before.
func (s *Session) forget(c *consumer) bool {
	ended := c.end()
	s.home.consumers.remove(c)
	s.mu.Lock()
	delete(s.consumers, c.id)
	if s.getters[c.queue.ID] == c {
		delete(s.getters, c.queue.ID)
	}
	s.mu.Unlock()
	return ended
}

// tidy forgets a cancelled consumer once nothing is held by it.
func (s *Session) tidy(c *consumer) {
	if c.idle() {
		s.forget(c)
	}
}

// Get takes one message.
func (s *Session) Get(ctx context.Context, queue string, noAck bool) (d mq.Delivery, ok bool, err error) {
	if err := s.refuseReply(ctx, queue, mq.NotImplemented, "basic.get not supported by volatile queue '%s' in vhost '%s'"); err != nil {
		return d, false, err
	}
	q, err := s.topology.Readable(ctx, queue)
	if err != nil {
		return d, false, err
	}
	if arguments.SingleActive(q) {
		return d, false, mq.Errorf(mq.ResourceLocked, "cannot obtain access to locked queue '%s' in vhost '%s'. basic.get operations are not supported by queues with single active consumer", q.Name, q.VHost)
	}
	if err := s.home.published(ctx, s.home.groupOf(q)); err != nil {
		return d, false, err
	}
	if err := s.home.awaitReturns(ctx, q); err != nil {
		return d, false, err
	}
	for {
		t, err := s.take(ctx, q, noAck)
		if err != nil || !t.ok {
			return mq.Delivery{}, false, err
		}
		if err := s.complete(ctx, &t, noAck); err != nil {
			if ctx.Err() != nil {
				return mq.Delivery{}, false, s.home.peers.Explain(ctx, q.Group, ctx.Err())
			}
			continue // lost with a connection; it is at its place again
		}
		if s.traced.Load() {
			s.traceOut(q.Name, &t.d)
		}
		return t.d, true, nil
	}
}

// taken is that answer.
type taken struct {
	ok   bool // there was a message
	d    mq.Delivery
	body *peer.Body // nil: d is whole
}

// take asks for one message, and holds it.
func (s *Session) take(ctx context.Context, q *meta.Queue, noAck bool) (t taken, err error) {
	h, c := s.home, s.getter(q)
	asked := c.group()
	question := func(run mq.RunID) []byte {
		asked = c.group()
		body := fields.AppendUint(fields.AppendUint(nil, uint64(q.ID)), uint64(run))
		return fields.AppendBool(fields.AppendUint(body, uint64(c.id)), noAck)
	}
	var unsound error
	on := &peer.OnReply{
		Heard: func(from mq.NodeID, r []byte) bool {
			t, unsound = c.got(from, r)
			kept := !t.ok || noAck || h.keep(c, asked, from, t.d.Seq)
			if !kept && t.body != nil {
				h.peers.Release(t.body)
			}
			return kept
		},
		Late: func(from mq.NodeID, r []byte) {
			if t, err := c.got(from, r); err == nil { // nobody has taken it
				// A former leader's checkout is void, and c may hold the message from the present one.
				t.ok = t.ok && !noAck && h.keep(c, asked, from, t.d.Seq)
				h.putBack(c, &t, noAck)
			}
		},
	}
	if noAck {
		on.Withdraw = q.ID
	}
	if _, err = h.peers.AskLeaderOf(ctx, peer.CallGet, c.group, question, on); err == nil {
		err = unsound
	}
	if err != nil {
		return taken{}, err
	}
	return t, nil
}

// complete fetches the body of what was taken, if it is elsewhere. What cannot
// be had goes back; without ack it is lost, as answers are with a connection.
func (s *Session) complete(ctx context.Context, t *taken, noAck bool) (err error) {
	if t.body == nil {
		return nil
	}
	if noAck { // a fetch that makes progress is worth more than the timeout
		var stop func()
		ctx, stop = withoutDeadline(ctx)
		defer stop()
	}
	if t.d.Content, err = s.home.peers.Fetch(ctx, t.body); err != nil {
		s.home.slog.Debug("large message not fetched", "err", err)
		s.home.putBack(s.home.consumers.get(t.d.Consumer), t, noAck)
	}
	return err
}

// withoutDeadline returns a context that ends only if ctx is cancelled before its deadline.
func withoutDeadline(ctx context.Context) (_ context.Context, stop func()) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	forget := context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.Canceled) {
			cancel()
		}
	})
	return longer, func() { forget(); cancel() }
}

// putBack gives back what basic.get took for nobody.
func (h *Home) putBack(c *consumer, t *taken, noAck bool) {
	if t.body != nil {
		h.peers.Release(t.body)
	}
	if t.ok && !noAck {
		h.giveBack(peer.FrameReturn, c, []mq.Held{t.d.Held()})
	}
}

// keep notes what basic.get took, as one step in the eyes of a leader that is
// told what is held here: it may hand out again what it is not told of. false if
// another node leads by now, or the queue is in another group than g: then that leader was told
// that nobody here holds it. (From the same node no answer of an earlier term comes after its
// later announcement.)
func (h *Home) keep(c *consumer, g mq.GroupID, from mq.NodeID, seq mq.Seq) bool {
	h.resuming.RLock()
	defer h.resuming.RUnlock()
	if k, _ := h.peers.Leader(g); k.Node != from || c.group() != g {
		return false
	}
	c.keep(seq)
	return true
}

// got reads a leader's answer to basic.get.
func (c *consumer) got(from mq.NodeID, reply []byte) (t taken, err error) {
	p := fields.Read(reply)
	kind := p.Byte()
	if kind == peer.GotNothing {
		return t, p.Err()
	}
	t.d = mq.Delivery{Consumer: c.id, Group: c.group(), Queue: c.queue.ID, Seq: mq.Seq(p.Uint()), Redelivered: p.Bool(), Remaining: uint32(min(p.Uint(), math.MaxUint32))}
	if kind == peer.GotLent {
		t.body = peer.ReadBody(from, &p)
	} else {
		content, sound := mq.ParseContent(p.Rest())
		if !sound {
			p.Fail()
		}
		t.d.Content = content
	}
	if p.Err() != nil {
		return taken{}, peer.ErrFrame
	}
	t.ok = true
	return t, nil
}

// getter is the holder of what this session takes from q by basic.get.
func (s *Session) getter(q *meta.Queue) *consumer {
	s.mu.Lock()
	c := s.getters[q.ID]
	s.mu.Unlock()
	if c != nil {
		return c
	}
	c = &consumer{session: s, queue: q}
	s.home.know(c)
	s.mu.Lock()
	defer s.mu.Unlock()
	if other := s.getters[q.ID]; other != nil { // of another channel
		s.home.consumers.remove(c)
		return other
	}
	s.getters[q.ID] = c
	s.consumers[c.id] = c
	return c
}

// Drained hears how much of a consumer's messages the client's socket took.
func (s *Session) Drained(id mq.ConsumerID, messages, bytes int) {
	h := s.home
	c := h.consumers.get(id)
	if c == nil {
		if r := h.replyConsumers.get(id); r != nil {
			r.drained(messages, bytes)
		}
		return
	}
	h.resuming.RLock()
	defer h.resuming.RUnlock()
	h.drained(c, messages, bytes)
}

// drained gives link credit back to the leader, as one step in the eyes of a new one: it hears
// either that the messages wait here, and later that they do not, or nothing of them. Runs with
// resuming read.
func (h *Home) drained(c *consumer, messages, bytes int) {
	c.mu.Lock()
	c.unread.went(messages, bytes)
	c.mu.Unlock()
	g := c.group()
	k, ok := h.peers.Leader(g)
	if !ok {
		return
	}
	_, run := h.peers.Run()
	f := fields.AppendUint(append(make([]byte, 0, 48), peer.FrameCredit), uint64(g))
	f = fields.AppendUint(f, k.Term)
	f = fields.AppendUint(f, uint64(run))
	f = fields.AppendUint(f, uint64(c.queue.ID))
	f = fields.AppendUint(f, uint64(c.id))
	f = fields.AppendUint(f, uint64(messages))
	h.peers.Send(k.Node, fields.AppendUint(f, uint64(bytes)))
}
