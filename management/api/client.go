package api

import (
	"context"

	"warren/mq"
)

// Client is the set of AMQP client operations that the management API performs for a user.
type Client interface {
	Change(ctx context.Context, op mq.Op) (mq.Reply, error)
	Publish(ctx context.Context, p *mq.Publish) (mq.Outcome, error)
	Get(ctx context.Context, queue string, noAck bool) (d mq.Delivery, ok bool, err error)
	Settle(ctx context.Context, s mq.Settlement) error
	Flush() // sends the operations buffered by Publish and Settle
	Close() error
}
