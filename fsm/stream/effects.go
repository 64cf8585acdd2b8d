package stream

import (
	"slices"

	"warren/mq"
	"warren/mq/chunk"
)

// Effects lists the file changes that result from applied entries. The caller performs the writes in order,
// and then the removals. It must not call Reset in the middle of a log entry.
type Effects struct {
	Writes   []Write
	Removed  []chunk.SegmentID
	Mirrored []mq.QueueID // streams that have taken over their staged chunks, possibly without a write
}

// Write is one chunk, one footer or one copy. A write at position 0 creates the file and includes its header.
type Write struct {
	Segment  chunk.SegmentID
	Position int64
	Header   chunk.Header
	Records  []chunk.Record // of a chunk; they alias the log entry
	Chunk    chunk.Chunk    // replaces Records for an imported chunk; aliases the log entry
	Footer   []chunk.Mark   // nil for a chunk
	Source   *Segment       // if set, the write copies all chunks of this segment
}

// writesKept limits the capacity of Effects.Writes that Reset keeps.
const writesKept = 64

// Reset empties fx and releases the log entries.
func (fx *Effects) Reset() {
	for i := range fx.Writes {
		w := &fx.Writes[i]
		clear(w.Records)
		*w = Write{Records: w.Records[:0]}
	}
	if cap(fx.Writes) > writesKept {
		fx.Writes = nil
	}
	fx.Writes, fx.Removed, fx.Mirrored = fx.Writes[:0], nil, nil
}

// addWrite appends a Write. The pointer is valid until the next call.
func (fx *Effects) addWrite(s chunk.SegmentID, position int64) *Write {
	fx.Writes = slices.Grow(fx.Writes, 1)[:len(fx.Writes)+1] // keeps the capacity of its Records
	w := &fx.Writes[len(fx.Writes)-1]
	w.Segment, w.Position = s, position
	return w
}
