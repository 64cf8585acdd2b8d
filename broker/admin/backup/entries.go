package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"warren/broker/compacted"
	"warren/fsm/queue"
	"warren/mq"
	"warren/storage/segment"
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

// eachEntry is like each, for selectEntries.
func (c *Capture) eachEntry(from position, visit messageVisitor) error {
	index := c.indexes[from.queue]
	for e := index.from(from.seq); e != nil; e = index.from(compacted.Position(e) + 1) {
		content, err := c.contentOf(from.queue, uint64(e.Seq()))
		if err != nil || !visit(from.queue, compacted.ToStored(e, content)) {
			return err
		}
	}
	return nil
}

// contentOf returns the content of an entry, which has none if its seq is 0.
func (c *Capture) contentOf(id mq.QueueID, seq uint64) (content mq.Content, _ error) {
	if seq == 0 {
		return nil, nil
	}

	open := func(seq uint64) *segment.UncachedRead { return c.openChunk(id, seq, selectEntries) }
	err := segment.Walk(seq, open, func(found uint64, r segment.Record) bool {
		if found == seq {
			content = r.Body
		}
		return false
	})

	switch {
	case err != nil:
		c.chunk = nil
		return nil, c.reportDamage(err)
	case content == nil:
		return nil, fmt.Errorf("the capture lacks message %d of compacted queue %d", seq, id)
	}
	return content, nil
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
