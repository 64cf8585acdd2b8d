package queueclient

import (
	"context"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// ListScheduled lists up to 1000 scheduled messages of a queue, or of that of a delayed exchange, the earliest due first.
// id, unless it is empty, selects one.
func (c *Client) ListScheduled(ctx context.Context, q *meta.Queue, id string) ([]peer.Delayed, error) {
	if err := c.CheckResponds(ctx, q); err != nil {
		return nil, err
	}

	switch {
	case c.meta.View().Level() >= meta.LevelSchedules:
		return peer.CallScheduled.Send(ctx, c.To(q), id)
	case q.Role == meta.RoleDelayed && id == "":
		return peer.CallNextDue.Send(ctx, c.To(q), struct{}{})
	}
	return nil, nil
}

// SendScheduled publishes a scheduled message before it is due, and reports whether it was still waiting.
func (c *Client) SendScheduled(ctx context.Context, q *meta.Queue, seq mq.Seq) (sent bool, _ error) {
	if !c.mayHaveScheduled(q) {
		return false, nil
	}
	return peer.CallSendDelayed.Send(ctx, c.To(q), seq)
}

// CancelScheduled deletes a scheduled message, and reports whether it was still waiting.
func (c *Client) CancelScheduled(ctx context.Context, q *meta.Queue, seq mq.Seq) (cancelled bool, _ error) {
	if !c.mayHaveScheduled(q) {
		return false, nil
	}
	return peer.CallCancelDelayed.Send(ctx, c.To(q), peer.CancelDelayed{Seq: seq, Trashing: c.describeTrashing(ctx, nil, queue.BySelection)})
}

func (c *Client) mayHaveScheduled(q *meta.Queue) bool {
	return q.Role == meta.RoleDelayed || c.meta.View().Level() >= meta.LevelSchedules
}

// DelayQueue returns the internal queue that stores a delayed exchange's messages. It returns a NotFound error if the
// exchange does not exist.
func (c *Client) DelayQueue(vhost, exchange string) (*meta.Queue, error) {
	v := c.meta.View()
	if v.Exchange(vhost, exchange) == nil {
		return nil, meta.NoExchange(vhost, exchange)
	}

	q := v.InternalQueueOf(vhost, exchange)
	if q == nil || q.Role != meta.RoleDelayed {
		return nil, mq.Errorf(mq.PreconditionFailed, "exchange '%s' in vhost '%s' does not store such messages", exchange, vhost)
	}
	return q, nil
}
