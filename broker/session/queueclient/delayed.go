package queueclient

import (
	"cmp"
	"context"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

// Delayed is a message that waits in a delayed exchange.
type Delayed struct {
	Seq        mq.Seq // identifies it in the exchange
	DueMs      int64  // wall clock, milliseconds since 1970
	Exchange   string // to which it was published
	RoutingKey string
	BodyBytes  uint64
}

// Delayed lists up to 1000 messages of a delayed exchange in publishing order, starting at from.
func (c *Client) Delayed(ctx context.Context, vhost, exchange string, from mq.Seq) ([]Delayed, error) {
	return readDelayed(c.callDelayed(ctx, peer.CallDelayed, vhost, exchange, fields.AppendUint(nil, uint64(from))))
}

// NextDue lists up to 1000 messages of a delayed exchange, the earliest due first.
func (c *Client) NextDue(ctx context.Context, vhost, exchange string) ([]Delayed, error) {
	return readDelayed(c.callDelayed(ctx, peer.CallNextDue, vhost, exchange, nil))
}

func readDelayed(response []byte, err error) (messages []Delayed, _ error) {
	p := fields.Read(response)
	for p.More() && p.Err() == nil {
		messages = append(messages, Delayed{mq.Seq(p.Uint()), p.Int(), p.Text(), p.Text(), p.Uint()})
	}
	return messages, cmp.Or(err, p.Err())
}

// SendDelayed routes a delayed message before it is due, and reports whether it was still waiting.
func (c *Client) SendDelayed(ctx context.Context, vhost, exchange string, seq mq.Seq) (sent bool, err error) {
	return c.takeDelayed(ctx, peer.CallSendDelayed, vhost, exchange, seq)
}

// CancelDelayed deletes a delayed message, and reports whether it was still waiting.
func (c *Client) CancelDelayed(ctx context.Context, vhost, exchange string, seq mq.Seq) (cancelled bool, err error) {
	return c.takeDelayed(ctx, peer.CallCancelDelayed, vhost, exchange, seq)
}

func (c *Client) takeDelayed(ctx context.Context, kind byte, vhost, exchange string, seq mq.Seq) (taken bool, err error) {
	args := fields.AppendUint(nil, uint64(seq))
	if kind == peer.CallCancelDelayed {
		args = append(args, c.describeTrashing(ctx, nil, queue.BySelection)...)
	}

	r, err := c.callDelayed(ctx, kind, vhost, exchange, args)
	p := fields.Read(r)
	return p.Bool(), cmp.Or(err, p.Err())
}

// callDelayed sends a request to the internal queue that stores a delayed exchange's messages. It returns a
// NotFound error if the exchange does not exist.
func (c *Client) callDelayed(ctx context.Context, kind byte, vhost, exchange string, args []byte) ([]byte, error) {
	v := c.meta.View()
	if v.Exchange(vhost, exchange) == nil {
		return nil, meta.NoExchange(vhost, exchange)
	}
	q := v.InternalQueueOf(vhost, exchange)
	if q == nil || q.Role != meta.RoleDelayed {
		return nil, mq.Errorf(mq.PreconditionFailed, "exchange '%s' in vhost '%s' does not store such messages", exchange, vhost)
	}
	if kind == peer.CallDelayed || kind == peer.CallNextDue {
		if err := c.CheckResponds(ctx, q); err != nil {
			return nil, err
		}
	}
	return c.CallQueue(ctx, kind, q, args)
}
