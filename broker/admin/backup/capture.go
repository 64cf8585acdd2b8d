package backup

import (
	"context"
	"errors"

	"warren/broker/stream/streamlog"
	"warren/fsm/queue"
	"warren/mq"
	"warren/storage/segment"
)

// ErrNotLead says that another node leads the group, or may.
var ErrNotLead = errors.New("another node is the leader of this group")

// maxMemoryBytes is how much of a capture may stay in memory. What is more goes to disk first:
// a backup may take long, and its messages have left their queues meanwhile.
const maxMemoryBytes = 64 << 20

// Capture is what was in the queues of a group at one index of its log.
type Capture struct {
	Index   uint64
	streams *streamlog.Export // of a stream group, which has none of the other fields

	bodies *segment.View
	queues map[mq.QueueID]queueState
	// Damaged hears that a message cannot be read.
	onDamage func(error)
	// queue and seq are where it is read, and look the messages there; nil if they are not read.
	queue mq.QueueID
	seq   mq.Seq
	chunk *segment.Look
}

// queueState is what is known of a queue's messages besides what is stored with them.
type queueState struct {
	highWater mq.Seq
	notes     map[mq.Seq]deliveryHistory
}

type deliveryHistory struct {
	queue.Note
	dueMs int64
}

// Of captures those queues of a state that lives says are the group's, and their bodies: one that
// goes to another group has something in both. To be called with the lock that guards both; it takes
// as long as the state has chunks and notes. damaged hears later, without that lock, if a
// message cannot be read.
func Of(index uint64, state *queue.State, inGroup func(mq.QueueID) bool, bodies *segment.Store, onDamage func(error)) *Capture {
	c := &Capture{Index: index, bodies: bodies.View(), queues: map[mq.QueueID]queueState{}, onDamage: onDamage}
	for _, id := range state.Queues() {
		q := state.Queue(id)
		if q.Count() == 0 || !inGroup(id) {
			continue
		}
		s := queueState{highWater: q.HighWater()}
		if q.Noted() {
			s.notes = map[mq.Seq]deliveryHistory{}
			q.EachNote(func(seq mq.Seq, n queue.Note) { s.notes[seq] = deliveryHistory{n, q.Due(seq)} })
		}
		c.queues[id] = s
	}
	return c
}

// prepare makes the capture ready to be kept for long.
func (c *Capture) prepare() error {
	if c.streams != nil {
		ctx, cancel := context.WithTimeout(context.Background(), captureTimeout)
		defer cancel()
		return c.streams.Await(ctx)
	}
	if c.bodies.InMemory() <= maxMemoryBytes {
		return nil
	}
	return c.reportDamage(c.bodies.Unload())
}

func (c *Capture) reportDamage(err error) error {
	if errors.Is(err, segment.ErrDamaged) {
		c.onDamage(err)
	}
	return err
}

// seek goes to seq of queue q, and lets go of what comes before it: whoever asks for it has
// that. It may be the same place as before.
func (c *Capture) seek(q mq.QueueID, seq mq.Seq) {
	c.bodies.Forget(uint64(q), uint64(seq))
	if q != c.queue || seq != c.seq {
		c.releaseChunk()
		c.queue, c.seq = q, seq
	}
}

// next is the first message from there on; ok is false at the end.
func (c *Capture) next() (q mq.QueueID, m mq.Stored, ok bool, err error) {
	for {
		for c.chunk != nil {
			_, last := c.chunk.Span()
			if uint64(c.seq) > last {
				c.releaseChunk()
				break
			}
			at := c.seq
			c.seq++
			if c.chunk.Has(uint64(at)) && !c.queues[c.queue].notes[at].Buried { // else its publisher was told that it is refused
				return c.queue, c.message(at), true, nil
			}
		}
		l, at, found := c.bodies.Look(uint64(c.queue), uint64(c.seq))
		if !found {
			return 0, m, false, nil
		}
		if _, ours := c.queues[mq.QueueID(l.Queue())]; !ours {
			c.queue, c.seq = mq.QueueID(l.Queue())+1, 0
			l.Release()
			continue
		}
		if err := c.reportDamage(l.Load()); err != nil {
			l.Release()
			return 0, m, false, err
		}
		c.chunk, c.queue, c.seq = l, mq.QueueID(l.Queue()), mq.Seq(at)
	}
}

// unread makes the message that next has answered the next one again.
func (c *Capture) unread() { c.seq-- }

func (c *Capture) message(seq mq.Seq) mq.Stored {
	r, s := c.chunk.Record(uint64(seq)), c.queues[c.queue]
	n := s.notes[seq]
	return mq.Stored{
		Seq: seq, Flags: r.Flags, Priority: r.Priority, ExpiryMs: r.ExpiryMs, Content: r.Body,
		Delivered: seq <= s.highWater || n.Acquired > 0, Failed: n.Failed, Acquired: n.Acquired, DueMs: n.dueMs,
	}
}

func (c *Capture) releaseChunk() {
	if c.chunk != nil {
		c.chunk.Release()
		c.chunk = nil
	}
}

// release lets go of what the capture holds.
func (c *Capture) release() {
	if c.streams != nil {
		c.streams.Release()
		return
	}
	c.releaseChunk()
	c.bodies.Release()
}
