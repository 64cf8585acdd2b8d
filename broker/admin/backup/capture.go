package backup

import (
	"context"
	"errors"
	"slices"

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
	order   []mq.QueueID // the keys of queues, sorted
	indexes map[mq.QueueID]*capturedIndex
	// onDamage is called when a message cannot be read.
	onDamage func(error)
	// chunk holds the messages that were read last, with which the next page usually begins. It may be nil.
	chunk *segment.UncachedRead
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
		c.queues[id], c.order = s, append(c.order, id)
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

// messageVisitor returns false to end a read.
type messageVisitor = func(mq.QueueID, mq.Stored) (more bool)

// each visits the selected messages from a position on. With selectOnce it releases the earlier ones, which the reader
// has received.
func (c *Capture) each(from position, which selection, visit messageVisitor) error {
	switch which {
	case selectEntries:
		return c.eachEntry(from, visit)
	case selectOnce:
		c.bodies.ReleaseBefore(uint64(from.queue), uint64(from.seq))
	}

	start, _ := slices.BinarySearch(c.order, from.queue)
	for _, id := range c.order[start:] {
		if id != from.queue && which >= selectQueue {
			break
		}
		if id != from.queue {
			from.seq = 0
		}

		more := true
		open := func(seq uint64) *segment.UncachedRead { return c.openChunk(id, seq, which) }
		err := segment.Walk(uint64(from.seq), open, func(seq uint64, r segment.Record) bool {
			more = !c.isSelected(id, mq.Seq(seq), which) || visit(id, c.message(id, mq.Seq(seq), r))
			return more
		})
		if err != nil {
			c.chunk = nil
			return c.reportDamage(err)
		}
		if !more {
			break
		}
	}
	return nil
}

// openChunk returns the next chunk of a queue that may have selected messages, or nil. The caller must load and release it.
func (c *Capture) openChunk(id mq.QueueID, seq uint64, which selection) *segment.UncachedRead {
	if c.chunk != nil && c.chunk.Queue() == uint64(id) {
		if first, last := c.chunk.Span(); first <= seq && seq <= last {
			return c.chunk
		}
	}

	for c.chunk = c.bodies.UncachedRead(uint64(id), seq); c.chunk != nil; c.chunk = c.bodies.UncachedRead(uint64(id), seq) {
		first, last := c.chunk.Span()
		if which != selectDeparting || c.anyDeparting(id, mq.Seq(max(first, seq)), mq.Seq(last)) {
			break
		}
		c.chunk.Release()
		seq = last + 1
	}
	return c.chunk
}

func (c *Capture) isSelected(q mq.QueueID, seq mq.Seq, which selection) bool {
	if first := c.queues[q].firstUncommitted; first != 0 && seq >= first {
		return false
	}
	if which == selectDeparting || c.queues[q].isCompacted {
		return c.isDeparting(q, seq)
	}
	return true
}

// anyDeparting reports whether a queue has a departing message in first..last.
func (c *Capture) anyDeparting(q mq.QueueID, first, last mq.Seq) bool {
	for seq := first; seq <= last; seq++ {
		if c.isDeparting(q, seq) {
			return true
		}
	}
	return false
}

func (c *Capture) message(q mq.QueueID, seq mq.Seq, r segment.Record) mq.Stored {
	s := c.queues[q]
	n := s.notes[seq]
	return mq.Stored{
		Seq: seq, Flags: r.Flags, Priority: r.Priority, ExpiryMs: r.ExpiryMs, Content: r.Body,
		Delivered: seq <= s.highWater || n.Acquired > 0, Failed: n.Failed, Acquired: n.Acquired, DueMs: n.dueMs,
		Annotations: n.annotations,
	}
}

func (c *Capture) release() {
	if c.streams != nil {
		c.streams.Release()
		return
	}
	c.bodies.Release()
}
