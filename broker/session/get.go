package session

import (
	"context"
	"errors"
	"math"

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
	if q.IsStream() {
		return d, false, q.StreamUnsupportedError(mq.NotImplemented, "basic.get")
	}
	if kind, _ := q.Args.String("x-queue-type"); kind == "quorum" && arguments.SingleActive(q) {
		return d, false, mq.Errorf(mq.ResourceLocked, "cannot obtain access to locked queue '%s' in vhost '%s'. basic.get operations are not supported by queues with single active consumer", q.Name, q.VHost)
	}
	if err := h.Outboxes.AwaitPublishes(ctx, h.Queues.GroupOf(q)); err != nil {
		return d, false, err
	}
	if err := h.Queues.AwaitReturns(ctx, q); err != nil {
		return d, false, err
	}
	for {
		r, err := s.requestGet(ctx, q, noAck)
		if err != nil || !r.found {
			return d, false, err
		}
		if err := s.fetchBody(ctx, &r, noAck); err != nil {
			if ctx.Err() != nil {
				return d, false, h.peers.ClientError(ctx, q.Group, ctx.Err())
			}
			continue // the connection was lost, and the message is requeued
		}
		if s.traced.Load() {
			s.traceDelivery(q.Name, mq.OriginOf(ctx), &r.delivery)
		}
		return r.delivery, true, nil
	}
}

type getResult struct {
	found    bool
	delivery mq.Delivery
	body     *peer.Body // nil if delivery has the content
}

// requestGet asks the leader for one message, and records it as held.
func (s *Session) requestGet(ctx context.Context, q *meta.Queue, noAck bool) (r getResult, err error) {
	h, c := s.home, s.ensureGetter(q, mq.OriginOf(ctx))
	requestGroup := c.group()
	request := func(incarnation mq.IncarnationID) []byte {
		requestGroup = c.group()
		body := fields.AppendUint(fields.AppendUint(nil, uint64(q.ID)), uint64(incarnation))
		return fields.AppendBool(fields.AppendUint(body, uint64(c.id)), noAck)
	}
	var parseErr error
	callbacks := &peer.OnReply{
		Accept: func(from mq.NodeID, response []byte) bool {
			r, parseErr = readGetResult(c, from, response)
			valid := !r.found || noAck || h.tracker.recordGetHeld(c, requestGroup, from, r.delivery.Seq)
			if !valid && r.body != nil {
				h.peers.Release(r.body)
			}
			return valid
		},
		Late: func(from mq.NodeID, response []byte) {
			if r, err := readGetResult(c, from, response); err == nil {
				// A former leader's response is void and must not be undone: c may hold the same message from
				// the current leader.
				r.found = r.found && !noAck && h.tracker.recordGetHeld(c, requestGroup, from, r.delivery.Seq)
				s.undoGet(c, &r, noAck)
			}
		},
	}
	if noAck {
		callbacks.Withdraw = q.ID
	}
	if _, err = h.peers.CallLeaderOf(ctx, peer.CallGet, c.group, request, callbacks); err != nil {
		return getResult{}, err
	}
	return r, parseErr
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
	r.delivery = mq.Delivery{Consumer: c.id, Group: c.group(), Queue: c.queue.ID, Seq: mq.Seq(p.Uint()), Redelivered: p.Bool(), Remaining: uint32(min(p.Uint(), math.MaxUint32))}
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
