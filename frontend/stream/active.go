package stream

import (
	"context"
	"time"

	"warren/frontend/stream/wire"
	"warren/mq"
)

// updateTimeout is how long a client may take to respond to a ConsumerUpdate, as in RabbitMQ.
const updateTimeout = time.Minute

// pendingUpdate is a ConsumerUpdate that awaits its response.
type pendingUpdate struct {
	correlation uint32
	response    chan wire.OffsetSpec // cap 1
}

// joinGroup adds a single active consumer to its group. It returns the function that the subscription's
// goroutine runs, which delivers whenever the consumer is the active one.
func (c *connection) joinGroup(ctx context.Context, s *subscription) (run func() error, err error) {
	if _, hasName := s.properties.Map()["name"]; !hasName {
		return nil, wire.Errorf(wire.PreconditionFailed, "a single active consumer needs the property 'name'")
	}
	membership, err := c.session.JoinStreamGroup(ctx, mq.StreamGroupSpec{
		Stream: s.streamName, Name: s.spec.Name, SuperStream: s.properties.Get("super-stream"), Connection: c.conn.Name(), Subscription: s.id,
	})
	if err != nil {
		return nil, err
	}
	s.status.Store(statusWaiting)
	return func() error {
		defer membership.Leave()
		for {
			activeCtx, err := membership.AwaitTurn(s.ctx)
			if err == nil && activeCtx.Err() == nil {
				err = s.runWhileActive(activeCtx)
			}
			if err != nil {
				return err
			}
			membership.Release()
		}
	}, nil
}

// runWhileActive activates the client's consumer, delivers until activeCtx ends, and deactivates the
// consumer.
func (s *subscription) runWhileActive(activeCtx context.Context) error {
	s.status.Store(statusActive)
	offset, err := s.sendConsumerUpdate(true)
	if err != nil {
		return err
	}
	spec := s.spec
	if start, ok := offset.Start(); ok {
		spec.Start = start
	}
	cursor, err := s.stream.Read(activeCtx, spec)
	if err == nil {
		err = s.deliverChunks(activeCtx, cursor)
		cursor.Close()
	}
	if activeCtx.Err() == nil {
		return err
	}
	s.status.Store(statusWaiting)
	_, err = s.sendConsumerUpdate(false)
	return err
}

// sendConsumerUpdate sends a ConsumerUpdate, and returns the offset of the response. It closes the connection of a
// client that does not respond, which would otherwise block its group.
func (s *subscription) sendConsumerUpdate(active bool) (wire.OffsetSpec, error) {
	c := s.connection
	p := &pendingUpdate{response: make(chan wire.OffsetSpec, 1)}
	c.mu.Lock()
	if s.ctx.Err() == nil { // no frame may be sent for a subscription that has ended
		c.lastUpdateID++
		p.correlation, s.pendingUpdate = c.lastUpdateID, p
		c.out.send(&wire.ConsumerUpdate{Header: wire.Header{Correlation: p.correlation}, Subscription: s.id, Active: active})
	}
	c.mu.Unlock()
	select {
	case offset := <-p.response:
		return offset, nil
	case <-s.ctx.Done():
	case <-time.After(updateTimeout):
		c.Close(mq.Errorf(mq.ConnectionForced, "no response to the consumer update of subscription %d within %v", s.id, updateTimeout))
		s.cancel()
	}
	return wire.OffsetSpec{}, context.Canceled
}

// handleUpdateResponse handles the client's response to a ConsumerUpdate. As in RabbitMQ, the response code
// is ignored, and a late response is discarded.
func (c *connection) handleUpdateResponse(m *wire.Response) error {
	if m.To != wire.KeyConsumerUpdate {
		return unexpectedFrameError(m)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.subscriptions {
		if s.pendingUpdate != nil && s.pendingUpdate.correlation == m.Correlation {
			s.pendingUpdate.response <- m.Offset
			s.pendingUpdate = nil
		}
	}
	return nil
}
