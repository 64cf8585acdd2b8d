package loss

import "warren/storage/segment"

// diskRead is a chunk on disk with lost messages, such as the head of a long queue that has reached its limit. It keeps
// the chunk's file until Take has read it.
type diskRead struct {
	chunk    *segment.UncachedRead
	messages []unreadMessage
}

type unreadMessage struct {
	seq    uint64
	timeMs int64
}

// readLater leaves the record of a paged-out message to finishReads. It reports false if it cannot.
func (c *contents) readLater(x *Batch, store *segment.Store, queue, seq uint64) bool {
	var r *diskRead
	if len(x.reads) > 0 {
		r = x.reads[len(x.reads)-1]
	}
	if r == nil || r.chunk.Queue() != queue || !r.chunk.Has(seq) {
		if c.reads >= readsMax+int(x.rank)*readsPerBatchMax || len(x.reads) >= readsPerBatchMax {
			return false
		}
		chunk, _, found := store.UncachedRead(queue, seq, false)
		if !found {
			return false
		}
		if chunk.DiskBytes() > readBytesMax {
			chunk.Release()
			return false
		}
		r = &diskRead{chunk: chunk}
		x.reads = append(x.reads, r)
		c.reads++
	}
	r.messages = append(r.messages, unreadMessage{seq, x.LastMs})
	x.cost++
	return true
}

// finishReads adds the records of a batch's paged-out messages. Those of an unreadable chunk stay without records.
func (c *contents) finishReads(x *Batch) {
	for _, r := range x.reads {
		err := r.chunk.Load()
		for _, m := range r.messages {
			if err == nil && r.chunk.Has(m.seq) && c.hasBytes(x) {
				c.record(x, m.timeMs, r.chunk.Record(m.seq).Body)
			}
		}
		r.chunk.Release()
		*r = diskRead{} // frees the bodies before the next chunk is read
	}
	x.reads = nil
}
