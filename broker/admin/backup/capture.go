package backup

import (
	"context"
	"errors"

	"warren/broker/stream/streamlog"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/storage/segment"
)

// ErrNotLeader means that another node leads the group, or may do so.
var ErrNotLeader = errors.New("another node is the leader of this group")

// maxMemoryBytes limits the part of a capture that stays in memory. A larger capture is first written to
// disk, because a capture retains its messages even after they have left their queues.
const maxMemoryBytes = 64 << 20

// Capture is a snapshot of a group's queues at one log index.
type Capture struct {
	Index   uint64
	streams *streamlog.Export // set for a stream group, which has no bodies and queues

	sourceID  uint64
	summaries []queueSummary // until summarize encodes them
	view      *meta.View     // the leader's; nil after summarize
	summary   []byte
	addresses addressCache

	bodies  *segment.View
	queues  map[mq.QueueID]queueState
	indexes map[mq.QueueID]*capturedIndex
	// onDamage is called when a message cannot be read.
	onDamage func(error)
	// queue and seq are the read position. chunk holds the messages there, or is nil if they are not loaded.
	queue mq.QueueID
	seq   mq.Seq
	chunk *segment.UncachedRead
	which selection
}

// queueState is the delivery state of a queue's messages, which is not stored with their bodies.
type queueState struct {
	highWater        mq.Seq
	notes            map[mq.Seq]deliveryHistory
	handovers        queue.HandoverCopy
	isAtomic         bool // the queue has x-atomic-transactions
	isCompacted      bool
	firstUncommitted mq.Seq // on a standby, the messages from here on belong to a later round; 0 if there are none
}

type deliveryHistory struct {
	queue.Note
	dueMs       int64
	annotations string
}

// NewCapture captures the queues for which inGroup returns true, and their bodies. A queue that is being
// relocated has data in both groups. The caller must hold the lock that guards state and bodies; the cost is
// proportional to the number of chunks and notes. onDamage is called later, without that lock, if a message
// cannot be read.
func NewCapture(index uint64, state *queue.State, inGroup func(mq.QueueID) bool, bodies *segment.Store, onDamage func(error)) *Capture {
	c := &Capture{Index: index, bodies: bodies.QueuedView(), queues: map[mq.QueueID]queueState{}, indexes: map[mq.QueueID]*capturedIndex{}, onDamage: onDamage}
	for _, id := range state.Queues() {
		q := state.Queue(id)
		index := q.Index()
		if index != nil {
			c.indexes[id] = &capturedIndex{index: index.Clone()}
		}
		if q.Count() == 0 || !inGroup(id) || index != nil && !q.HasHandovers() {
			continue
		}
		s := queueState{highWater: q.HighWater(), isCompacted: index != nil, firstUncommitted: state.FirstUncommitted(id)}
		if q.HasNotes() {
			s.notes = map[mq.Seq]deliveryHistory{}
			q.EachNote(func(seq mq.Seq, n queue.Note) { s.notes[seq] = deliveryHistory{n, q.DueTime(seq), q.Annotations(seq)} })
		}
		c.queues[id] = s
	}
	return c
}

// NewEmptyCapture returns a capture without messages, for an in-memory group, whose receipts alone are needed.
func NewEmptyCapture(index uint64) *Capture { return &Capture{Index: index, bodies: &segment.View{}} }

// prepare readies the capture for long retention: it waits until streams are written, and moves large sets of
// bodies to disk.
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

// seek moves to seq of queue q. With selectOnce it releases the earlier messages, which the reader has received.
// The position may be unchanged.
func (c *Capture) seek(q mq.QueueID, seq mq.Seq, which selection) {
	if c.which = which; which == selectOnce {
		c.bodies.ReleaseBefore(uint64(q), uint64(seq))
	}
	if q != c.queue || seq != c.seq {
		c.releaseChunk()
		c.queue, c.seq = q, seq
	}
}

// next returns the next message. ok is false at the end.
func (c *Capture) next() (q mq.QueueID, m mq.Stored, ok bool, err error) {
	if c.which == selectEntries {
		return c.nextEntry()
	}
	for {
		for c.chunk != nil {
			_, last := c.chunk.Span()
			if uint64(c.seq) > last {
				c.releaseChunk()
				break
			}
			seq := c.seq
			c.seq++
			if c.chunk.Has(uint64(seq)) && c.isSelected(c.queue, seq) {
				return c.queue, c.message(seq), true, nil
			}
		}
		read, firstSeq, found := c.bodies.UncachedRead(uint64(c.queue), uint64(c.seq))
		if !found {
			return 0, m, false, nil
		}
		if c.which >= selectQueue && mq.QueueID(read.Queue()) != c.queue {
			read.Release()
			return 0, m, false, nil
		}
		if _, captured := c.queues[mq.QueueID(read.Queue())]; !captured {
			c.queue, c.seq = mq.QueueID(read.Queue())+1, 0
			read.Release()
			continue
		}
		if _, last := read.Span(); c.which == selectDeparting && !c.anyDeparting(mq.Seq(firstSeq), mq.Seq(last)) {
			c.seq = mq.Seq(last) + 1
			read.Release()
			continue
		}
		if err := c.reportDamage(read.Load()); err != nil {
			read.Release()
			return 0, m, false, err
		}
		c.chunk, c.queue, c.seq = read, mq.QueueID(read.Queue()), mq.Seq(firstSeq)
	}
}

func (c *Capture) isSelected(q mq.QueueID, seq mq.Seq) bool {
	if first := c.queues[q].firstUncommitted; first != 0 && seq >= first {
		return false
	}
	if c.which == selectDeparting || c.queues[q].isCompacted {
		return c.isDeparting(q, seq)
	}
	return true
}

// anyDeparting reports whether the current queue has a departing message in first..last.
func (c *Capture) anyDeparting(first, last mq.Seq) bool {
	for seq := first; seq <= last; seq++ {
		if c.isDeparting(c.queue, seq) {
			return true
		}
	}
	return false
}

// unread makes next return its last message again.
func (c *Capture) unread() { c.seq-- }

func (c *Capture) message(seq mq.Seq) mq.Stored {
	r, s := c.chunk.Record(uint64(seq)), c.queues[c.queue]
	n := s.notes[seq]
	return mq.Stored{
		Seq: seq, Flags: r.Flags, Priority: r.Priority, ExpiryMs: r.ExpiryMs, Content: r.Body,
		Delivered: seq <= s.highWater || n.Acquired > 0, Failed: n.Failed, Acquired: n.Acquired, DueMs: n.dueMs,
		Annotations: n.annotations,
	}
}

func (c *Capture) releaseChunk() {
	if c.chunk != nil {
		c.chunk.Release()
		c.chunk = nil
	}
}

func (c *Capture) release() {
	if c.streams != nil {
		c.streams.Release()
		return
	}
	c.releaseChunk()
	c.bodies.Release()
}
