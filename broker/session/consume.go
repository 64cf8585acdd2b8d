package session

import (
	"context"
	"fmt"

	"warren/broker/peer"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq"
)

// Consume starts a consumer.
func (s *Session) Consume(ctx context.Context, spec mq.ConsumeSpec, sink mq.Sink) (mq.ConsumerID, error) {
	if err := s.refuseReplyName(ctx, spec.Queue, mq.PreconditionFailed, "only creator channel may consume from queue '%s' in vhost '%s'"); err != nil {
		return 0, err
	}
	if err := checkGrant(&spec); err != nil {
		return 0, err
	}
	if err := checkEpoch(&spec); err != nil {
		return 0, err
	}
	for {
		q, err := s.topology.Readable(ctx, spec.Queue)
		if err != nil {
			return 0, err
		}
		if q.Group.Streams() {
			id, err := s.consumeStream(ctx, q, spec, sink)
			if s.topology.WasDeleted(q, err) {
				continue
			}
			return id, err
		}
		if spec.Filtered {
			return 0, &mq.Error{Code: mq.NotImplemented, ChannelOnly: true,
				Text: fmt.Sprintf("queue '%s' in vhost '%s' is not a stream, so it cannot apply filters or selectors; consume without them, or use a stream", q.Name, q.VHost)}
		}
		if kind, _ := q.Args.String("x-queue-type"); spec.Exclusive && arguments.IsAlwaysSingleActive(q) && kind != "quorum" { // as in RabbitMQ
			return 0, q.ExclusiveUseError()
		}
		timeoutMs, err := arguments.ConsumerTimeout(&spec, q, s.home.rules.Load().ConsumerTimeoutMs)
		if err != nil {
			return 0, err
		}
		if spec.Epoch != 0 {
			timeoutMs = 0
		}
		id, err := s.attach(ctx, &consumer{session: s, queue: q, spec: spec, prefetch: spec.Prefetch, credit: spec.Credit, sink: sink, timeoutMs: timeoutMs, settingsSem: make(chan struct{}, 1)})
		if !s.topology.WasDeleted(q, err) {
			return id, err
		} // the queue may have been declared again meanwhile
	}
}

// attach registers a consumer on this node and with its queue's leader. A no-ack consumer gets credit only
// once its start can no longer fail, because its deliveries cannot be returned.
func (s *Session) attach(ctx context.Context, c *consumer) (mq.ConsumerID, error) {
	h := s.home
	if c.spec.Grant != nil {
		c.grant.version = 1 // with a limit of 0, because a repeated attach request resets the leader's count
	}
	c.allowsReprieve = s.allowsReprieve(c.queue)
	h.tracker.add(c)
	q := h.meta.View().QueueByID(c.queue.ID)
	if q == nil { // Home.Changed may have handled the deletion before the consumer was added
		s.removeConsumer(c)
		return 0, meta.NoQueue(c.queue.VHost, c.queue.Name)
	}
	c.refreshTimeout(q) // the consumer is registered, so later policy changes reach it
	s.mu.Lock()
	s.consumers[c.id] = c
	s.mu.Unlock()
	err := c.requestAttach(ctx, false)
	if c.hasFlag(&c.superseded) && err != nil {
		err = c.queue.SupersededError()
	}
	s.mu.Lock()
	closed := s.closed
	s.mu.Unlock()
	if err == nil && !closed {
		if c.spec.NoAck {
			c.updateLeader(ctx)
		}
		if c.spec.Grant != nil {
			s.Grant(c.id, *c.spec.Grant)
		}
		return c.id, nil
	}
	s.removeConsumer(c)
	if closed {
		err = errSessionClosed
	}
	h.detacher.detachLater(c.detachArguments(), requeueHeld) // the leader may have attached it
	return 0, err
}

// requestAttach asks the leader to attach the consumer or, if updateOnly is set, to update its settings. A
// resume that is sent before the response arrives does not list the consumer, so the request is then
// repeated. If the queue is deleted before the response, requestAttach returns a NotFound error. The sink is
// not cancelled in that case, and can be used for the next queue of that name.
func (c *consumer) requestAttach(ctx context.Context, updateOnly bool) error {
	h := c.session.home
	request := func() peer.Attach {
		a := c.attachment()
		a.Incarnation = h.peers.IncarnationID()
		return peer.Attach{Attachment: a, IsUpdate: updateOnly}
	}
	route := h.Queues.To(c.queue)
	if c.hasFlag(&c.paused) {
		route = h.Queues.ToUnordered(c.queue)
	}

	for {
		sentEpoch := h.tracker.epochOf(c)
		if _, err := peer.CallAttach.SendFunc(ctx, route, request); err != nil {
			return err
		}
		if done, err := h.tracker.confirmAttach(c, sentEpoch, updateOnly); done {
			return err
		}
	}
}

// Resize changes a consumer's prefetch count and its share of the channel's limit.
func (s *Session) Resize(ctx context.Context, id mq.ConsumerID, prefetch, credit uint32) {
	c := s.consumer(id)
	if c == nil {
		return // its queue was deleted
	}
	c.mu.Lock()
	c.prefetch, c.credit = prefetch, credit
	if c.stream != nil {
		c.stream.SetLimit(c.prefetchLimitLocked())
	}
	c.mu.Unlock()
	if c.stream == nil {
		c.updateLeader(ctx)
	}
}

// updateLeader sends the consumer's settings to its leader. If ctx ends first, it continues in the
// background, because a leader that keeps an old limit might never deliver again.
func (c *consumer) updateLeader(ctx context.Context) {
	h := c.session.home
	err := c.sendSettings(ctx)
	if err == nil || ctx.Err() == nil || c.hasFlag(&c.ended) || h.sessions.isClosed() || c.retryingSettings.Swap(true) {
		return
	}
	h.slog.Debug("consumer's settings not sent yet", "queue", c.queue.Name, "err", err)
	go func() { // ends when the leader responds, the consumer ends or the node closes
		ctx, cancel := context.WithTimeout(context.Background(), peer.ChangeWait)
		defer cancel()
		_ = c.sendSettings(ctx) // while this call runs, other failed updates start no goroutine
		c.retryingSettings.Store(false)
		c.updateLeader(ctx) // send again, in case this attempt or one of those updates failed
	}()
}

// sendSettings is one attempt of updateLeader. Attempts are serialized, so the leader gets the newest
// settings last.
func (c *consumer) sendSettings(ctx context.Context) error {
	select {
	case c.settingsSem <- struct{}{}:
	case <-ctx.Done():
		return c.session.home.peers.ClientError(ctx, c.group(), ctx.Err())
	}
	defer func() { <-c.settingsSem }()
	return c.requestAttach(ctx, true)
}

// consumer returns a consumer of this session, or nil if it has ended.
func (s *Session) consumer(id mq.ConsumerID) *consumer {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.consumers[id]
}

// removeConsumer ends a consumer on this node. It returns true if the consumer was attached and had not
// ended before; only then may its sink be cancelled.
func (s *Session) removeConsumer(c *consumer) bool {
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

// removeIfIdle removes a cancelled consumer that holds no more messages. c may be nil.
func (c *consumer) removeIfIdle() {
	if c != nil && c.sink != nil && c.hasEndedAndSettled() {
		c.session.removeConsumer(c)
	}
}

func (s *Session) traceDelivery(queue string, origin *mq.Origin, d *mq.Delivery) {
	s.home.tracer.Trace(traceEvent{VHost: s.vhost, User: s.user, Origin: origin, Queue: queue, Redelivered: d.Redelivered, Content: d.Content})
}

// Drained returns link credit to the leader for deliveries that were written to the client's socket.
func (s *Session) Drained(id mq.ConsumerID, messages, bytes int) {
	switch c := s.home.consumers.get(id); {
	case c == nil:
		s.home.Replies.Drained(id, messages, bytes)
	case c.stream != nil:
		c.stream.Drained(messages, bytes)
	default:
		s.home.tracker.returnCredit(c, messages, bytes)
		s.home.tracker.reportRead(c)
	}
}
