package session

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"

	"warren/broker/outbox"
	"warren/broker/route"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// ErrRestore says that nobody knows whether all messages of a Restore have arrived. They may
// be restored again.
var ErrRestore = errors.New("the queue's group did not answer in time")

// errMoved has the same consequence.
var errMoved = errors.New("the queue has moved to another group meanwhile")

// Restore puts messages out of a backup straight into a queue, in their order, and returns
// how many entered it when that is committed. No exchange, length limit to refuse by or time to
// live has a say: those have had it.
//
// from names the queue that they come from. This queue remembers the position of the last
// one that it took from there, so that a message enters once, however often it is restored.
// It forgets that for the sake of newer sources, of which it knows some 60.
func (h *Home) Restore(ctx context.Context, q *meta.Queue, from uint64, all []mq.Stored) (entered int, err error) {
	if h.meta.View().Level() < meta.LevelBackups {
		return 0, mq.Errorf(mq.PreconditionFailed, "messages can be restored when all nodes of the cluster run this build")
	}
	if now := h.meta.View().QueueByID(q.ID); now != nil {
		q = now
	}
	g := q.Group
	targets := []route.Target{{Group: g, Queues: []mq.QueueID{q.ID}}}
	if err := h.awaitAlarms(ctx, targets, func(string) {}); err != nil {
		return 0, err
	}
	o, err := h.outbox(g)
	if err != nil {
		return 0, err
	}
	c := &restoring{done: make(chan struct{}), left: len(all) + 1}
	// Patient: of a message that was given up, and others behind it that were not, the queue
	// would think that it has been there.
	for i := range all {
		m := restored(targets[0].Queues, from, &all[i])
		if h.meta.View().Level() < meta.LevelBlindKeys { // a leader of an older build would deliver them
			m.Content = route.HideBlindKeys(m.Content)
		}
		m.NowMs = h.nowMs()
		if err := o.Enqueue(ctx, &m, outbox.Waiter{Confirm: c, Patient: true}); errors.Is(err, outbox.ErrElsewhere) {
			return 0, errMoved
		} else if err != nil {
			return 0, err
		}
	}
	o.Flush()
	c.Confirm(0, mq.Refused) // the one too many
	select {
	case <-c.done:
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	if c.failed {
		return c.entered, ErrRestore
	}
	return c.entered, h.checkRestored(ctx, q, c.entered < len(all))
}

// checkRestored is nil if a group's responses mean that the messages are in a queue. A group takes
// messages for a deleted queue, and refuses those for a queue that has left it just as it refuses
// duplicates.
func (h *Home) checkRestored(ctx context.Context, q *meta.Queue, refused bool) error {
	locate := h.meta.Current
	if refused {
		locate = h.meta.Located
	}
	c, err := locate(ctx)
	if err != nil {
		return err
	}
	switch now := c.View().QueueByID(q.ID); {
	case now == nil:
		return meta.NoQueue(q.VHost, q.Name)
	case refused && now.Arrived != q.Arrived:
		return errMoved
	}
	return nil
}

// sources is the bit of the ID of a window that remembers a queue in a backup: others are of
// groups.
const sources = 1 << 63

// restored is a message on its way back.
func restored(into []mq.QueueID, from uint64, x *mq.Stored) outbox.Message {
	m := outbox.Message{
		Queues: into, Flags: x.Flags &^ queue.Refusable, Priority: x.Priority, ExpiryMs: x.ExpiryMs, Content: x.Content,
		Windows: []queue.Window{{ID: from | sources, Term: uint64(x.Seq)}},
	}
	binary.BigEndian.PutUint64(m.Windows[0].Key[:], uint64(x.Seq))
	if x.Delivered {
		m.Past = &queue.Past{Delivered: true, Failed: x.Failed, Acquired: x.Acquired, DueMs: x.DueMs}
	}
	return m
}

// restoring counts what has become of messages.
type restoring struct {
	done chan struct{}

	mu      sync.Mutex
	left    int
	entered int
	failed  bool
}

// Confirm implements mq.Confirmer. What is refused was there before, unless the queue has moved.
func (c *restoring) Confirm(_ uint64, o mq.Outcome) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch o {
	case mq.Confirmed:
		c.entered++
	case mq.Refused:
	default:
		c.failed = true
	}
	if c.left--; c.left == 0 {
		close(c.done)
	}
}
