package queueclient

import (
	"context"

	"warren/broker/outbox"
	"warren/broker/topology/arguments"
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
	config := arguments.OfStream(q).Config
	if config == stream.DefaultConfig {
		return nil
	}
	if err := c.SendCommand(q.Group, q.ID, stream.Configure(config)); err != nil {
		return err
	}
	return c.AwaitCommands(ctx, q.Group)
}

// SendCommand submits a command of package stream without waiting for its result. The caller must limit the
// number of outstanding commands.
func (c *Client) SendCommand(g mq.GroupID, id mq.QueueID, command mq.Content) error {
	sender, err := c.outboxes.Open(g)
	if err != nil {
		return err
	}
	return sender.Forward(&outbox.Message{Queues: []mq.QueueID{id}, Flags: queue.StreamCommand, Content: command}, outbox.Waiter{})
}

// AwaitCommands waits until a group has applied the commands that this node has submitted.
func (c *Client) AwaitCommands(ctx context.Context, g mq.GroupID) error {
	return c.outboxes.AwaitResults(ctx, g)
}
