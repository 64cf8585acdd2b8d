package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"warren/broker/compacted"
	"warren/fsm/queue"
	"warren/mq"
)

// A backup has each entry of a compacted queue as a message; see compacted.ToStored. The queue's other messages are
// being handed over, and belong to their destinations.

// capturedIndex is the index of a compacted queue.
type capturedIndex struct {
	index      *queue.Index
	byPosition []*queue.Entry // nil until the entries are read
}

// from returns the first entry at or after a position, or nil. x may be nil.
func (x *capturedIndex) from(position mq.Seq) *queue.Entry {
	if x == nil {
		return nil
	}
	if x.byPosition == nil {
		x.byPosition = slices.SortedFunc(x.index.From(""), func(a, b *queue.Entry) int { return cmp.Compare(compacted.Position(a), compacted.Position(b)) })
	}
	i, _ := slices.BinarySearchFunc(x.byPosition, position, func(e *queue.Entry, p mq.Seq) int { return cmp.Compare(compacted.Position(e), p) })
	if i == len(x.byPosition) {
		return nil
	}
	return x.byPosition[i]
}

// nextEntry is like next, for selectEntries.
func (c *Capture) nextEntry() (q mq.QueueID, m mq.Stored, ok bool, err error) {
	e := c.indexes[c.queue].from(c.seq)
	if e == nil {
		return 0, m, false, nil
	}
	var content mq.Content
	if seq := uint64(e.Seq()); seq != 0 {
		if err := c.loadChunkOf(seq); err != nil {
			return 0, m, false, err
		}
		content = c.chunk.Record(seq).Body
	}
	m = compacted.ToStored(e, content)
	c.seq = m.Seq + 1
	return c.queue, m, true, nil
}

// loadChunkOf loads a message of the current queue.
func (c *Capture) loadChunkOf(seq uint64) error {
	if c.chunk != nil && c.chunk.Has(seq) {
		return nil
	}
	c.releaseChunk()
	read, found, ok := c.bodies.UncachedRead(uint64(c.queue), seq)
	if c.chunk = read; !ok || found != seq || read.Queue() != uint64(c.queue) {
		c.releaseChunk()
		return fmt.Errorf("the capture lacks message %d of compacted queue %d", seq, c.queue)
	}
	err := c.reportDamage(read.Load())
	if err != nil {
		c.releaseChunk()
	}
	return err
}

// emitEntries calls f with the entries of a capture's compacted queues. It must precede a read with selectOnce.
func (r *Reader) emitEntries(ctx context.Context, c captureRef, f func(mq.QueueID, *mq.Stored) error) error {
	for q := range r.view.CompactedQueues() {
		if q.Group != c.group {
			continue
		}
		if err := r.readMessages(ctx, c, q.ID, selectEntries, func(id mq.QueueID, m *mq.Stored, _ *record) error { return f(id, m) }); err != nil {
			return err
		}
	}
	return nil
}
