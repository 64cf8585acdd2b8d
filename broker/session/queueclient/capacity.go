package queueclient

import (
	"context"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
)

// capacityTimeout is how long a publisher waits to learn whether a queue can accept its message.
const capacityTimeout = 3 * time.Second

// IsFull reports whether q would refuse a body of the given size now.
func (c *Client) IsFull(ctx context.Context, q *meta.Queue, bodyBytes int) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, capacityTimeout)
	defer cancel()
	response, err := c.CallQueue(ctx, peer.CallCapacity, q, fields.AppendUint(nil, uint64(bodyBytes)))
	if err != nil {
		return false, err
	}
	p := fields.Read(response)
	return !p.Bool(), p.Err()
}

// LacksConsumers reports whether the leader of q confirms in time that q has no consumer.
func (c *Client) LacksConsumers(ctx context.Context, q *meta.Queue) bool {
	ctx, cancel := context.WithTimeout(ctx, capacityTimeout)
	defer cancel()
	st, err := c.askStat(ctx, q, statReason{})
	return err == nil && st.Consumers == 0
}
