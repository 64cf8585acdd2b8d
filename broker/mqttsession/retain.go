package mqttsession

import (
	"context"

	"warren/broker/compacted"
	"warren/broker/compacted/retained"
	"warren/mq/mqtt"
)

// Retain implements mqtt.Session.
func (c *Client) Retain(ctx context.Context, r mqtt.Retained) error {
	c.mu.Lock()
	m, vhost := c.manager, c.entry.partition.VHost
	c.mu.Unlock()
	if len(r.Content.Body()) > 0 { // clearing a topic frees space
		if err := m.awaitAlarms(ctx, compacted.Name{VHost: vhost, Queue: retained.QueueName}, r.Waits); err != nil {
			return err
		}
	}
	return m.Retained.Submit(ctx, vhost, r.Topic, r.Content, r.ExpiresMs, r.Done)
}
