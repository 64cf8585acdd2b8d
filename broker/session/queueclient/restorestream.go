package queueclient

import (
	"context"
	"errors"
	"slices"

	"warren/broker/outbox"
	"warren/broker/stream/streamlog"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/mq"
)

var errNotStream = errors.New("the parts of a stream cannot be restored into a queue")

// RestoreStream imports consecutive parts of a backup into a stream, and returns the number of messages
// imported. source identifies the stream in the backup. Each part is imported at most once, however often it
// is restored.
//
// complete is true if the stream's leader, holding its lease, reports that all parts are imported. It is
// false if the stream cannot import them, because it has other messages, lacks earlier parts, or has already
// reported a publisher's reference as unknown.
func (c *Client) RestoreStream(ctx context.Context, q *meta.Queue, source uint64, parts []stream.Part) (restored int, complete bool, err error) {
	if !q.IsStream() {
		return 0, false, errNotStream
	}
	before, next, err := c.importProgress(ctx, q)
	if err != nil {
		return 0, false, err
	}
	for len(parts) > 0 && before.Source == source && parts[0].Step < before.Steps {
		parts = parts[1:]
	}
	if len(parts) == 0 || !before.CanImport(source, next) {
		return 0, len(parts) == 0, nil
	}
	var command mq.Content
	if _, err := c.enqueueAll(ctx, q, len(parts), func(i int) outbox.Message {
		command = stream.Import(command, source, parts[i])
		m := outbox.Message{Flags: queue.StreamCommand, Content: command}
		if sequences, _, _ := parts[i].Names.Split(); len(sequences) > 0 {
			m.Claim = streamlog.RestoreClaim(parts[i].Step)
		}
		return m
	}); err != nil {
		return 0, false, err
	}
	after, _, err := c.importProgress(ctx, q) // a confirm does not show whether the stream imported the part
	if err != nil {
		return 0, false, err
	}
	for _, p := range parts {
		if after.Source != source || p.Step >= after.Steps {
			return restored, false, nil
		}
		restored += p.Messages()
	}
	return restored, true, nil
}

// RescueStream appends the chunks among some parts to a stream, each at most once, and returns the number of messages
// appended. See Restore for source.
func (c *Client) RescueStream(ctx context.Context, q *meta.Queue, source uint64, parts []stream.Part) (rescued int, err error) {
	if !q.IsStream() {
		return 0, errNotStream
	}
	parts = slices.DeleteFunc(slices.Clone(parts), func(p stream.Part) bool { return p.Chunk == nil })
	var command mq.Content
	appended, err := c.enqueueAll(ctx, q, len(parts), func(i int) outbox.Message {
		command = stream.Rescue(command, parts[i].Chunk)
		m := restoredMessage(q, source, &mq.Stored{Seq: mq.Seq(parts[i].Chunk.Header().Next()), Content: command}, 0)
		m.Flags = queue.StreamCommand
		return m
	})
	if err != nil {
		return 0, err
	}
	for _, p := range parts[len(parts)-appended:] { // an earlier attempt has appended the others
		rescued += p.Messages()
	}
	return rescued, c.checkRestored(ctx, q, false)
}

func (c *Client) importProgress(ctx context.Context, q *meta.Queue) (stream.ImportProgress, uint64, error) {
	response, err := streamlog.CallQuery.Send(ctx, c.To(q), "")
	return response.Imported, response.Stats.Next, err
}
