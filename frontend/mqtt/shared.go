package mqtt

import (
	"context"
	"slices"

	core "warren/mq/mqtt"
)

// sharedQoSMax is the highest QoS of a shared subscription. A delivery with QoS 2 would have to wait for the
// member that it began with, even if that member never returns (MQTT 5.0 §4.8.2).
const sharedQoSMax = 1

// findShared returns the index of the consumer of a shared subscription, or -1.
func (s *subscriber) findShared(filter string) int {
	return slices.IndexFunc(s.consumers, func(q *consumer) bool { return q.filter == filter })
}

// sharedDelivery applies the consumer's shared subscription to a message.
func (q *consumer) sharedDelivery(m *queued) core.Delivery {
	d := core.Delivery{Message: &m.message}
	addOptions(&d, q.c.subscriber.subscriptions.get(q.filter).Subscription)
	if m.hasExactTopic {
		return d
	}
	_, filter, _ := core.SplitShared(q.filter)
	if topic, ok := q.c.config.Keys.Respell(d.Topic, filter); ok {
		d.SetTopic(topic)
	}
	return d
}

// joinShared starts the consumer of a shared subscription, unless it is running.
func (c *connection) joinShared(ctx context.Context, filter string) error {
	if c.subscriber.findShared(filter) >= 0 {
		return nil
	}
	err := c.queues().Join(ctx, filter, func(queue string) error {
		return c.consume(ctx, &consumer{kind: sharedQueue, filter: filter}, queue)
	})
	if isRefusal(err) {
		if err := c.unsubscribeShared(ctx, filter); err != nil {
			return err
		}
	}
	return err
}

// unsubscribeShared ends the consumer of a filter, if there is one. The client may still acknowledge the messages
// that it has received.
func (c *connection) unsubscribeShared(ctx context.Context, filter string) error {
	s := &c.subscriber
	i := s.findShared(filter)
	if i < 0 {
		return nil
	}
	q := s.consumers[i]
	if err := c.session.Pause(ctx, q.id); err != nil {
		return err
	}
	s.consumers = slices.Delete(s.consumers, i, i+1)
	return c.leaveShared(ctx, q)
}

// leaveShared passes the messages of a paused consumer on to the other members, and deletes the queue if there
// are none.
func (c *connection) leaveShared(ctx context.Context, q *consumer) error {
	q.returnUnsent(ctx)
	defer c.channel.RemoveConsumer(q.id)
	if err := c.session.Cancel(ctx, q.id); err != nil {
		return err
	}
	return c.queues().Leave(ctx, q.filter)
}
