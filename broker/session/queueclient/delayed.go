package queueclient

import (
	"context"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// Delayed lists up to 1000 messages of a delayed exchange in publishing order, starting at from.
func (c *Client) Delayed(ctx context.Context, vhost, exchange string, from mq.Seq) ([]peer.Delayed, error) {
	q, err := c.respondingDelayQueue(ctx, vhost, exchange)
	if err != nil {
		return nil, err
	}
	return peer.CallDelayed.Send(ctx, c.To(q), from)
}

// NextDue lists up to 1000 messages of a delayed exchange, the earliest due first.
func (c *Client) NextDue(ctx context.Context, vhost, exchange string) ([]peer.Delayed, error) {
	q, err := c.respondingDelayQueue(ctx, vhost, exchange)
	if err != nil {
		return nil, err
	}
	return peer.CallNextDue.Send(ctx, c.To(q), struct{}{})
}

// SendDelayed routes a delayed message before it is due, and reports whether it was still waiting.
func (c *Client) SendDelayed(ctx context.Context, vhost, exchange string, seq mq.Seq) (sent bool, _ error) {
	q, err := c.delayQueue(vhost, exchange)
	if err != nil {
		return false, err
	}
	return peer.CallSendDelayed.Send(ctx, c.To(q), seq)
}

// CancelDelayed deletes a delayed message, and reports whether it was still waiting.
func (c *Client) CancelDelayed(ctx context.Context, vhost, exchange string, seq mq.Seq) (cancelled bool, _ error) {
	q, err := c.delayQueue(vhost, exchange)
	if err != nil {
		return false, err
	}
	return peer.CallCancelDelayed.Send(ctx, c.To(q), peer.CancelDelayed{Seq: seq, Trashing: c.describeTrashing(ctx, nil, queue.BySelection)})
}

// delayQueue returns the internal queue that stores a delayed exchange's messages. It returns a NotFound error if the
// exchange does not exist.
func (c *Client) delayQueue(vhost, exchange string) (*meta.Queue, error) {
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

func (c *Client) respondingDelayQueue(ctx context.Context, vhost, exchange string) (*meta.Queue, error) {
	q, err := c.delayQueue(vhost, exchange)
	if err != nil {
		return nil, err
	}
	return q, c.CheckResponds(ctx, q)
}
