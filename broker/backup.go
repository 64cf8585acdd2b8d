package broker

import (
	"context"

	"warren/broker/admin/backup"
	"warren/broker/admin/trash"
	"warren/fsm/fork"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// backupGroup returns this node's replica of a group, or nil.
func (b *Broker) backupGroup(g mq.GroupID) backup.Group {
	if s := b.Shard(g); s != nil {
		return s
	}
	return nil
}

// Capture captures all durable queues, each group at one index of its log. The caller must close the Reader.
// See backup.Open for partial.
func (b *Broker) Capture(ctx context.Context, partial bool) (*backup.Reader, error) {
	return backup.Open(ctx, b.peers, b.meta, b.Router(), b.clock.LatestMs, partial)
}

// Holds reports for each message whether it is still in its queue or stream.
func (b *Broker) Holds(ctx context.Context, messages []fork.Message) ([]bool, error) {
	return backup.Holds(ctx, b.peers, b.meta, b.meta.View, messages)
}

func (b *Broker) inventory() backup.Inventory {
	return backup.Inventory{Peers: b.peers, View: b.meta.View}
}

// ListUndone lists some of the messages that an undo has brought back to a queue, from a seq on.
func (b *Broker) ListUndone(ctx context.Context, q *meta.Queue, from mq.Seq) (fork.UndonePage, error) {
	if b.View().Level() < meta.LevelCheckedRestore {
		return fork.UndonePage{}, nil
	}
	return b.inventory().ListUndone(ctx, q, from)
}

// FindRestoreProblem says which length limit would drop messages if these were restored, or returns "".
func (b *Broker) FindRestoreProblem(ctx context.Context, q *meta.Queue, sourceID uint64, messages []mq.Stored) (problem string, _ error) {
	if b.View().Level() < meta.LevelCheckedRestore {
		return "", nil
	}

	restored, err := b.inventory().RestoredUpTo(ctx, q, sourceID)
	if err != nil {
		return "", err
	}

	var arrival trash.Arrival // the messages keep their own expiries
	for _, m := range messages {
		if m.Seq > restored && m.DeadLetter == nil && queue.ScheduledTime(m.ExpiryMs) == 0 {
			arrival.Messages++
			arrival.BodyBytes += int64(len(m.Content.Body()))
		}
	}
	if arrival.Messages == 0 {
		return "", nil
	}
	return b.trash.FindProblem(ctx, map[mq.QueueID]trash.Arrival{q.ID: arrival})
}
