package admin

import (
	"cmp"
	"context"

	"warren/broker/topology/permit"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// ListDelayed returns the messages of a delayed exchange that are due next, or the one with an ID.
func (s Messages) ListDelayed(ctx context.Context, caller api.Caller, x *meta.Exchange, id string) ([]api.Delayed, error) {
	q, err := s.delayQueue(ctx, caller, x, func(g *permit.Grant) error { return g.TakeKept(x.Name) })
	if err != nil {
		return nil, err
	}
	return s.listScheduled(ctx, q, id)
}

// ListScheduled is like ListDelayed, for a queue.
func (s Messages) ListScheduled(ctx context.Context, caller api.Caller, q *meta.Queue, id string) ([]api.Delayed, error) {
	if err := s.authorizeScheduled(ctx, caller, q); err != nil {
		return nil, err
	}
	return s.listScheduled(ctx, q, id)
}

func (s Messages) listScheduled(ctx context.Context, q *meta.Queue, id string) (messages []api.Delayed, _ error) {
	next, err := s.Broker.ListScheduled(ctx, q, id)
	for _, d := range next {
		messages = append(messages, api.Delayed{
			Position:     uint64(d.Seq),
			DueMs:        d.DueMs,
			RoutingKey:   d.RoutingKey,
			PayloadBytes: d.BodyBytes,
			ID:           d.ID,
			Schedule:     d.Recurrence,
		})
	}
	return messages, err
}

// EndDelay cancels a message that is waiting in a delayed exchange or, if send is set, routes it immediately.
// It reports whether the message was still waiting. Cancelling requires write permission in addition to read
// permission, because every consumer that binds a queue to the exchange has read permission.
func (s Messages) EndDelay(ctx context.Context, caller api.Caller, x *meta.Exchange, position uint64, send bool) (bool, error) {
	checkWrite := (*permit.Grant).Write
	if send {
		checkWrite = (*permit.Grant).PublishTo
	}

	q, err := s.delayQueue(ctx, caller, x, func(g *permit.Grant) error { return cmp.Or(g.TakeKept(x.Name), checkWrite(g, x.Name)) })
	if err != nil {
		return false, err
	}
	return s.endScheduled(ctx, q, position, send)
}

// EndScheduled is like EndDelay, for a queue. Cancelling needs only what a purge does. Sending may add an occurrence, and so
// also needs write permission.
func (s Messages) EndScheduled(ctx context.Context, caller api.Caller, q *meta.Queue, position uint64, send bool) (bool, error) {
	err := s.authorizeScheduled(ctx, caller, q)
	if err == nil && send {
		err = s.authorize(ctx, caller, q.VHost, func(g *permit.Grant) error { return g.WriteQueue(q.Name) })
	}
	if err != nil {
		return false, err
	}
	return s.endScheduled(ctx, q, position, send)
}

func (s Messages) endScheduled(ctx context.Context, q *meta.Queue, position uint64, send bool) (bool, error) {
	if send {
		return s.Broker.SendScheduled(ctx, q, mq.Seq(position))
	}
	return s.Broker.CancelScheduled(ctx, q, mq.Seq(position))
}

func (s Messages) delayQueue(ctx context.Context, caller api.Caller, x *meta.Exchange, check func(*permit.Grant) error) (*meta.Queue, error) {
	if err := s.authorize(ctx, caller, x.VHost, check); err != nil {
		return nil, err
	}
	return s.Broker.DelayQueue(x.VHost, x.Name)
}

func (s Messages) authorizeScheduled(ctx context.Context, caller api.Caller, q *meta.Queue) error {
	err := s.authorize(ctx, caller, q.VHost, func(g *permit.Grant) error { return g.Take(ctx, q) })
	if err == nil && !q.MayHaveScheduled() {
		return mq.Errorf(mq.PreconditionFailed, "stream '%s' in vhost '%s' has no scheduled messages: it stores each message at once", q.Name, q.VHost)
	}
	return err
}
