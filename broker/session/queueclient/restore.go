package queueclient

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"

	"warren/broker/outbox"
	"warren/broker/route"
	"warren/broker/route/address"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/schedule"
)

// After these errors some messages of a Restore may be missing. Restoring them again is safe.
var (
	errRestoreTimeout = errors.New("the queue's Raft group did not respond in time")
	errMoved          = errors.New("the queue moved to another group during the restore")
)

var errNotQueue = errors.New("the messages of a queue cannot be restored into a stream")

// Restore enqueues messages from a backup directly, in order, and returns how many entered the queue once
// they are committed. It bypasses exchanges, length-limit refusals and new TTLs.
//
// sourceID identifies the source queue. The destination remembers the last position of about 60 recent
// sources, so that a message enters once, even if it is restored repeatedly.
func (c *Client) Restore(ctx context.Context, q *meta.Queue, sourceID uint64, messages []mq.Stored) (restored int, err error) {
	if current := c.meta.View().QueueByID(q.ID); current != nil {
		q = current
	}
	if q.IsStream() {
		return 0, errNotQueue
	}
	if err := checkDeadLetters(q, messages); err != nil {
		return 0, err
	}
	if c.meta.View().Level() < meta.LevelSchedules && slices.ContainsFunc(messages, isScheduled) {
		return 0, mq.Errorf(mq.PreconditionFailed, "the backup has scheduled messages, which need feature level %d: finish the upgrade first", meta.LevelSchedules)
	}
	restored, err = c.enqueueAll(ctx, q, len(messages), func(i int) outbox.Message {
		m := restoredMessage(q, sourceID, &messages[i], c.nowMs())
		if c.meta.View().Level() < meta.LevelUndoneFirst {
			m.Flags &^= queue.Undone
		}
		return m
	})
	if err != nil {
		return restored, err
	}
	return restored, c.checkRestored(ctx, q, restored < len(messages))
}

func isScheduled(m mq.Stored) bool { return queue.ScheduledTime(m.ExpiryMs) != 0 }

// checkDeadLetters returns an error if there are waiting dead letters that cannot be restored into q.
func checkDeadLetters(q *meta.Queue, messages []mq.Stored) error {
	if !slices.ContainsFunc(messages, func(m mq.Stored) bool { return m.DeadLetter != nil }) {
		return nil
	}
	if q.Role != meta.ClientQueue {
		return mq.Errorf(mq.PreconditionFailed, "dead letters cannot be restored into an exchange: use another backup")
	}
	return nil
}

// enqueueAll sends n messages to a queue, waits for their outcomes, and returns how many were confirmed.
func (c *Client) enqueueAll(ctx context.Context, q *meta.Queue, n int, message func(i int) outbox.Message) (int, error) {
	// A blocked queue does not stop a restore. A backup that was taken at a quota, or on a nearly full disk, must fit again.
	if node := c.meta.View().NodeByID(c.alarms.Blocked.FindCriticalDisk(q.Group)); node != nil {
		return 0, fmt.Errorf("the disk of %s has no room for more messages: enlarge it, or purge or consume queues", node.Name)
	}
	if err := c.alarms.AwaitAlarms(ctx, []route.Target{{Group: q.Group}}, func(string) {}); err != nil {
		return 0, err
	}
	o, err := c.outboxes.Open(q.Group)
	if err != nil {
		return 0, err
	}
	result := &restoreConfirmer{done: make(chan struct{}), remaining: n + 1}
	queues := []mq.QueueID{q.ID}
	// The messages have no deadline. If one timed out and a later one was stored, the queue's recorded
	// position would lie past the missing message, and a retry would skip it.
	for i := range n {
		m := message(i)
		m.Queues = queues
		if err := o.Enqueue(ctx, &m, outbox.Waiter{Confirm: result, NoDeadline: true}); errors.Is(err, outbox.ErrRelocated) {
			return 0, errMoved
		} else if err != nil {
			return 0, err
		}
	}
	o.Flush()
	result.Confirm(0, mq.Refused) // the extra count in remaining
	select {
	case <-result.done:
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	if result.failed {
		return result.confirmedCount, errRestoreTimeout
	}
	return result.confirmedCount, nil
}

// checkRestored verifies that a group's results mean that the messages are in the queue. A group accepts
// messages for a deleted queue, and refuses those for a relocated queue just as it refuses duplicates.
func (c *Client) checkRestored(ctx context.Context, q *meta.Queue, anyRefused bool) error {
	locate := c.meta.Current
	if anyRefused {
		locate = c.meta.Located
	}
	current, err := locate(ctx)
	if err != nil {
		return err
	}
	switch latest := current.View().QueueByID(q.ID); {
	case latest == nil:
		return meta.NoQueue(q.VHost, q.Name)
	case anyRefused && latest.Arrived != q.Arrived:
		return errMoved
	}
	return nil
}

func restoredMessage(q *meta.Queue, sourceID uint64, stored *mq.Stored, nowMs int64) outbox.Message {
	m := outbox.Message{
		Flags: stored.Flags &^ (queue.Refusable | queue.WaitsInLine), Priority: stored.Priority, ExpiryMs: stored.ExpiryMs, Content: stored.Content,
		Windows: []queue.Window{{ID: sourceID | queue.RestoreWindowBit, Term: uint64(stored.Seq)}}, NowMs: nowMs,
	}
	if isScheduled(*stored) || q.Role == meta.RoleDelayed && stored.Flags&queue.Scheduled != 0 {
		m.Flags |= queue.Undone // so that it does not replace a newer message with its ID
		m.Content = schedule.Returning(m.Content, cmp.Or(queue.ScheduledTime(stored.ExpiryMs), stored.ExpiryMs), nowMs)
	}
	binary.BigEndian.PutUint64(m.Windows[0].Key[:], uint64(stored.Seq))
	if stored.DeadLetter != nil { // Delivered would flag all earlier messages as redelivered
		to := address.Restored(q, stored.DeadLetter).Append(nil, nil)
		m.History = &queue.DeliveryHistory{Failed: stored.Failed, Acquired: stored.Acquired, Annotations: stored.Annotations, Address: string(to)}
	} else if stored.Delivered {
		m.History = &queue.DeliveryHistory{Delivered: true, Failed: stored.Failed, Acquired: stored.Acquired, DueMs: stored.DueMs, Annotations: stored.Annotations}
	}
	return m
}

type restoreConfirmer struct {
	done chan struct{}

	mu             sync.Mutex
	remaining      int
	confirmedCount int
	failed         bool
}

// Refuse implements outbox.QueueConfirmer. A move of the queue is not a failure; checkRestored detects it.
func (c *restoreConfirmer) Refuse(tag uint64, refusals []queue.Span, _ mq.Content) {
	if refusals[0].Result == queue.Moved { // the message has only one queue
		c.Confirm(tag, mq.Refused)
	} else {
		c.Confirm(tag, outbox.OutcomeOf(refusals))
	}
}

// Confirm implements mq.Confirmer. A refused message is a duplicate, unless the queue has moved.
func (c *restoreConfirmer) Confirm(_ uint64, o mq.Outcome) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch o {
	case mq.Confirmed:
		c.confirmedCount++
	case mq.Refused:
	default:
		c.failed = true
	}
	c.remaining--
	if c.remaining == 0 {
		close(c.done)
	}
}
