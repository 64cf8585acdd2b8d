package session

import (
	"context"
	"errors"

	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// Get takes one message from a queue.
func (s *Session) Get(ctx context.Context, queue string, noAck bool) (d mq.Delivery, ok bool, err error) {
	h := s.home
	if err := s.awaitHeldPublishes(ctx); err != nil {
		return d, false, err
	}
	if err := s.refuseReplyName(ctx, queue, mq.NotImplemented, "basic.get not supported by volatile queue '%s' in vhost '%s'"); err != nil {
		return d, false, err
	}
	q, err := s.topology.Readable(ctx, queue)
	if err != nil {
		return d, false, err
	}
	if err := checkGetSupported(q); err != nil {
		return d, false, err
	}
	if err := h.Outboxes.AwaitPublishes(ctx, h.Queues.GroupOf(q)); err != nil {
		return d, false, err
	}
	if err := h.Queues.AwaitReturns(ctx, q); err != nil {
		return d, false, err
	}
	return s.newGetRequest(q, mq.OriginOf(ctx), noAck).finish(ctx)
}

func checkGetSupported(q *meta.Queue) error {
	if q.IsStream() {
		return q.StreamUnsupportedError(mq.NotImplemented, "basic.get")
	}
	if kind, _ := q.Args.String("x-queue-type"); kind == "quorum" && arguments.IsAlwaysSingleActive(q) {
		return mq.Errorf(mq.ResourceLocked, "cannot obtain access to locked queue '%s' in vhost '%s'. basic.get operations are not supported by queues with single active consumer", q.Name, q.VHost)
	}
	return nil
}

type getResult struct {
	found    bool
	delivery mq.Delivery
	body     *peer.Body // nil if delivery has the content
}

// getRequest asks a queue's leader for one message, and records it as held.
type getRequest struct {
	queue     *meta.Queue
	origin    *mq.Origin
	getter    *consumer
	noAck     bool
	callbacks peer.OnReply
	group     mq.GroupID // of the latest attempt

	started   bool // StartGet has made the first attempt, whose outcome is still to be read from firstCall
	firstCall peer.StartedCall

	result   getResult
	parseErr error
}

func (s *Session) newGetRequest(q *meta.Queue, origin *mq.Origin, noAck bool) *getRequest {
	g := &getRequest{queue: q, origin: origin, getter: s.ensureGetter(q, origin), noAck: noAck}
	g.callbacks = peer.OnReply{Accept: g.acceptResponse, Late: g.undoResponse}
	if noAck {
		g.callbacks.Withdraw = q.ID
	}
	return g
}

// finish repeats the request until it has a whole message, or the queue is empty.
func (g *getRequest) finish(ctx context.Context) (d mq.Delivery, ok bool, err error) {
	s, r := g.getter.session, &g.result
	for {
		if err := g.awaitResponse(ctx); err != nil {
			return d, false, err
		}
		if !r.found {
			return d, false, g.parseErr
		}
		if err := s.fetchBody(ctx, r, g.noAck); err != nil {
			if ctx.Err() != nil {
				return d, false, s.home.peers.ClientError(ctx, g.queue.Group, ctx.Err())
			}
			continue // the connection was lost, and the message is requeued
		}
		if s.traced.Load() {
			s.traceDelivery(g.queue.Name, g.origin, &r.delivery)
		}
		return r.delivery, true, nil
	}
}

func (g *getRequest) awaitResponse(ctx context.Context) error {
	peers := g.getter.session.home.peers
	if g.started {
		g.started = false
		mustRepeat, err := peers.FinishCall(ctx, &g.firstCall)
		if !mustRepeat {
			return err
		}
	}
	_, err := peer.CallGet.SendFunc(ctx, peers.ToQueue(g.queue.ID, g.getter.group, &g.callbacks), g.beginAttempt)
	return err
}

// beginAttempt records the queue's current group, and returns the request.
func (g *getRequest) beginAttempt() peer.Get {
	g.group = g.getter.group()
	key := dispatch.Key{Incarnation: g.getter.session.home.peers.IncarnationID(), Consumer: g.getter.id}
	return peer.Get{Key: key, NoAck: g.noAck}
}

func (g *getRequest) acceptResponse(from mq.NodeID, response []byte) bool {
	h, r := g.getter.session.home, &g.result
	g.result, g.parseErr = readGetResult(g.getter, from, response)
	valid := !r.found || g.noAck || h.tracker.recordGetHeld(g.getter, g.group, from, r.delivery.Seq)
	if !valid && r.body != nil {
		h.peers.Release(r.body)
	}
	return valid
}

// undoResponse handles a response that arrives after the request has timed out.
func (g *getRequest) undoResponse(from mq.NodeID, response []byte) {
	s := g.getter.session
	r, err := readGetResult(g.getter, from, response)
	if err != nil {
		return
	}
	// A former leader's response is void and must not be undone: the getter may hold the same message from the current
	// leader.
	r.found = r.found && !g.noAck && s.home.tracker.recordGetHeld(g.getter, g.group, from, r.delivery.Seq)
	s.undoGet(g.getter, &r, g.noAck)
}

// fetchBody completes a result whose body is on another node. After a failure the message is requeued or,
// with no-ack, lost, as it would be on a connection failure.
func (s *Session) fetchBody(ctx context.Context, r *getResult, noAck bool) (err error) {
	if r.body == nil {
		return nil
	}
	if noAck { // do not lose the message to a timeout while the fetch makes progress
		var stop func()
		ctx, stop = withoutDeadline(ctx)
		defer stop()
	}
	if err = s.home.peers.FetchDelivery(ctx, r.body, func(c mq.Content) { r.delivery.Content = c }); err != nil {
		s.home.slog.Debug("large message not fetched", "err", err)
		s.undoGet(s.home.consumers.get(r.delivery.Consumer), r, noAck)
	}
	return err
}

// withoutDeadline returns a context that ends only if ctx is cancelled before its deadline.
func withoutDeadline(ctx context.Context) (_ context.Context, stop func()) {
	detached, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stopAfter := context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.Canceled) {
			cancel()
		}
	})
	return detached, func() { stopAfter(); cancel() }
}

// undoGet requeues a message that will not reach the client.
func (s *Session) undoGet(c *consumer, r *getResult, noAck bool) {
	if r.body != nil {
		s.home.peers.Release(r.body)
	}
	if r.found && !noAck {
		s.home.tracker.returnMessages(returnBatch{peer.Return{Kind: peer.FrameReturn}, c, []mq.Held{r.delivery.Held()}})
	}
}

func readGetResult(c *consumer, from mq.NodeID, response []byte) (r getResult, err error) {
	p := fields.Read(response)
	kind := p.Byte()
	if kind == peer.GotNothing {
		return r, p.Err()
	}
	r.delivery = mq.Delivery{Consumer: c.id, Group: c.group(), Queue: c.queue.ID, Seq: mq.Seq(p.Uint()), Redelivered: p.Bool()}
	packed := p.Uint()
	r.delivery.Remaining, r.delivery.Stamp = uint32(packed), uint32(packed>>peer.StampShift)
	if kind == peer.GotLent {
		r.body, r.found = peer.ReadBody(from, &p), true
	} else {
		r.delivery.Content, r.found = mq.ParseContent(p.Rest())
	}
	if p.Err() != nil || !r.found {
		return getResult{}, peer.ErrFrame
	}
	return r, nil
}

// ensureGetter returns the consumer that holds this session's basic.get messages from q. It creates the
// consumer on first use.
func (s *Session) ensureGetter(q *meta.Queue, origin *mq.Origin) *consumer {
	s.mu.Lock()
	c := s.getters[q.ID]
	s.mu.Unlock()
	if c != nil {
		return c
	}
	c = &consumer{session: s, queue: q, spec: mq.ConsumeSpec{Origin: origin}}
	s.home.tracker.add(c)
	s.mu.Lock()
	defer s.mu.Unlock()
	if other := s.getters[q.ID]; other != nil { // another channel has created one meanwhile
		s.home.consumers.remove(c)
		return other
	}
	s.getters[q.ID] = c
	s.consumers[c.id] = c
	return c
}
