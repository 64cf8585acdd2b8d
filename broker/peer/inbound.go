package peer

import (
	"context"
	"slices"

	"warren/mq"
)

// InboundDelivery is a delivery that has reached the client's node but not the client, usually because its
// large body is still on another node. The Inbound types take no locks: the owning consumer guards them.
type InboundDelivery struct {
	mq.Delivery
	Body *Body // nil if the content came in the frame

	peers  *Peers
	ctx    context.Context // governs the fetch of Body
	cancel context.CancelFunc
}

// NewInboundDelivery returns an InboundDelivery. body may be nil.
func NewInboundDelivery(d mq.Delivery, body *Body, peers *Peers) *InboundDelivery {
	in := &InboundDelivery{Delivery: d, Body: body, peers: peers}
	if body != nil {
		in.ctx, in.cancel = context.WithCancel(context.Background())
	}
	return in
}

// Bytes returns the message's size for link credit.
func (d *InboundDelivery) Bytes() int {
	if d.Body != nil {
		return d.Body.Size()
	}
	return len(d.Content)
}

// Fetch completes the content when the node has memory for it, and then calls deliver, which should give the
// delivery to its sink.
func (d *InboundDelivery) Fetch(deliver func()) error {
	if d.Body == nil {
		deliver()
		return nil
	}
	defer d.cancel()
	return d.peers.FetchDelivery(d.ctx, d.Body, func(c mq.Content) {
		d.Content = c
		deliver()
	})
}

// Discard cancels the fetch and releases the body.
func (d *InboundDelivery) Discard() {
	if d.Body != nil {
		d.cancel()
		d.peers.Release(d.Body)
	}
}

// InboundQueue holds one consumer's deliveries in order. Link credit bounds it.
type InboundQueue struct {
	items  []*InboundDelivery
	pinned *InboundDelivery // the first item while it is passed to the sink; it stays queued to preserve order
}

// Len returns the number of deliveries.
func (q *InboundQueue) Len() int { return len(q.items) }

// Add appends a delivery.
func (q *InboundQueue) Add(d *InboundDelivery) { q.items = append(q.items, d) }

// First returns the next delivery, or nil.
func (q *InboundQueue) First() *InboundDelivery {
	if len(q.items) == 0 {
		return nil
	}
	return q.items[0]
}

// PinFirst protects the first delivery from Drop.
func (q *InboundQueue) PinFirst() { q.pinned = q.items[0] }

// Shift removes the first delivery.
func (q *InboundQueue) Shift() *InboundDelivery {
	d := q.items[0]
	q.items[0], q.pinned = nil, nil
	q.items = q.items[1:]
	if len(q.items) == 0 {
		q.items = nil
	}
	return d
}

// Drop removes and discards the deliveries that match. A nil match selects all.
func (q *InboundQueue) Drop(match func(*InboundDelivery) bool) (dropped []*InboundDelivery) {
	q.items = slices.DeleteFunc(q.items, func(d *InboundDelivery) bool {
		if d == q.pinned || match != nil && !match(d) {
			return false
		}
		d.Discard()
		dropped = append(dropped, d)
		return true
	})
	return dropped
}

// InboundCount counts the messages not yet written to a client's socket.
type InboundCount struct{ Messages, Bytes int }

// Add counts one message.
func (c *InboundCount) Add(bytes int) {
	c.Messages++
	c.Bytes += bytes
}

// Sub removes messages that were written or dropped.
func (c *InboundCount) Sub(messages, bytes int) {
	c.Messages, c.Bytes = max(0, c.Messages-messages), max(0, c.Bytes-bytes)
	if c.Messages == 0 {
		c.Bytes = 0
	}
}
