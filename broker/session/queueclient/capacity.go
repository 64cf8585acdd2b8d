package queueclient

import (
	"context"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
)

// capacityTimeout is how long a publisher waits to learn whether a queue can accept its message.
const capacityTimeout = 3 * time.Second

// IsFull reports whether q would refuse a body of the given size now.
func (c *Client) IsFull(ctx context.Context, q *meta.Queue, bodyBytes int) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, capacityTimeout)
	defer cancel()
	fits, err := peer.CallCapacity.Send(ctx, c.To(q), int64(bodyBytes))
	return err == nil && !fits, err
}

// LacksConsumers reports whether the leader of q confirms in time that q has no consumer.
func (c *Client) LacksConsumers(ctx context.Context, q *meta.Queue) bool {
	ctx, cancel := context.WithTimeout(ctx, capacityTimeout)
	defer cancel()
	st, err := peer.CallStat.Send(ctx, c.To(q), peer.StatReason{})
	return err == nil && st.Consumers == 0
}
