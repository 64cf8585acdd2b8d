package queueclient

import (
	"context"

	"warren/broker/arguments"
	"warren/broker/outbox"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/mq"
)

// Created configures a new stream, so that its first messages get the declared sizes of segments and
// filters. If this node fails first, or a policy changes meanwhile, the group's leader corrects the sizes.
func (c *Client) Created(ctx context.Context, q *meta.Queue) error {
	if !q.IsStream() {
		return nil
	}
	config := arguments.StreamSettingsOf(q).Config
	if config == stream.DefaultConfig {
		return nil
	}
	sender, err := c.outboxes.Open(q.Group)
	if err != nil {
		return err
	}
	m := outbox.Message{Queues: []mq.QueueID{q.ID}, Flags: queue.StreamCommand, Content: stream.Configure(config)}
	if err := sender.Forward(&m, outbox.Waiter{}); err != nil {
		return err
	}
	return c.outboxes.AwaitResults(ctx, q.Group)
}
