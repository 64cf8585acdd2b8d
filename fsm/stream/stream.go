package stream

import (
	"iter"
	"slices"

	"warren/mq"
	"warren/mq/chunk"
)

// These constants determine the file layout, which a replay must reproduce. Changing one needs a feature
// level.
const (
	// chunkBytes is the maximum size of a chunk's entries, unless it has only one.
	chunkBytes = 512 << 10
	// firstChunkEntries is the maximum number of entries in a stream's first chunk. Each later chunk may hold
	// as many entries as precede it, much as in RabbitMQ. Even a short stream thus has several chunks, which
	// matters because consumer credit and the offset "last" both work in whole chunks.
	firstChunkEntries = 64
	// markBytes is the minimum distance between two marks, the entries of a segment's sparse index.
	markBytes = 1 << 20
	// segmentDivisor keeps the number of files logarithmic in a stream's size: a segment is not sealed before
	// it holds 1/segmentDivisor of the stream.
	segmentDivisor = 64
	// manyFilesDivisor replaces segmentDivisor once the group has manyFiles files. This slows the growth of
	// their number, because every snapshot links all files.
	manyFilesDivisor = 2
	manyFiles        = 16 << 10
)

// Config holds the settings that determine a stream's file layout. They come from the log, because replicas
// may have different metadata when they apply the same entry.
type Config struct {
	SegmentBytes int64
	FilterBytes  uint8
}

// DefaultConfig has RabbitMQ's defaults.
var DefaultConfig = Config{SegmentBytes: 500_000_000, FilterBytes: chunk.FilterBytesMin}

// Segment is one file of a stream. It has at least one chunk.
type Segment struct {
	chunk.SegmentID
	FirstMs, LastMs int64 // the times of its first and its last chunk
	End             int64 // the position after its last chunk
	Bytes           int64 // End, plus the size of the footer if the segment is sealed
}

// Stream is one stream of a State.
type Stream struct {
	group          *State
	id             mq.QueueID
	config         Config
	nextOffset     uint64
	resumeOffset   uint64 // the lowest offset for a new message; see Fork
	lastGap        *mq.StreamGap
	lastChunk      uint64       // the first offset of the last chunk
	segments       []Segment    // all but the last are sealed
	marks          []chunk.Mark // of the last segment
	bytes          int64        // of all segments
	publishers     nameTable    // the highest publishing ID of each reference
	offsets        nameTable
	importProgress ImportProgress
	trash          trash

	// The open chunk, to which messages of the same log entry are appended. It is not part of the state.
	openIndex uint64 // index of that log entry
	openWrite int    // index of the chunk in Effects.Writes
}

// Config returns the stream's settings.
func (st *Stream) Config() Config { return st.config }

// Segments returns the stream's files, oldest first. The result is valid until the state changes.
func (st *Stream) Segments() []Segment { return st.segments }

// Marks returns the marks of the last segment. Later changes of the state do not affect the result.
func (st *Stream) Marks() []chunk.Mark { return slices.Clip(st.marks) }

// Sequence returns the highest publishing ID of a reference.
func (st *Stream) Sequence(reference string) (uint64, bool) { return st.publishers.get(reference) }

// Offset returns a stored offset.
func (st *Stream) Offset(name string) (uint64, bool) { return st.offsets.get(name) }

// Sequences yields each reference with its highest publishing ID.
func (st *Stream) Sequences() iter.Seq2[string, uint64] { return st.publishers.all }

// Offsets yields the stored offsets with their names.
func (st *Stream) Offsets() iter.Seq2[string, uint64] { return st.offsets.all }

// Stats returns the stream's statistics. st may be nil.
func (st *Stream) Stats() mq.StreamStats {
	if st == nil {
		return mq.StreamStats{}
	}
	stats := mq.StreamStats{First: st.nextOffset, Next: st.nextOffset, LastChunk: st.lastChunk, Bytes: st.bytes, Segments: len(st.segments), LastGap: st.lastGap}
	if last := st.lastSegment(); last != nil {
		stats.First, stats.FirstMs, stats.LastMs = st.segments[0].First, st.segments[0].FirstMs, last.LastMs
	}
	return stats
}

func (st *Stream) lastSegment() *Segment {
	if len(st.segments) == 0 {
		return nil
	}
	return &st.segments[len(st.segments)-1]
}

// addEntry appends one entry that holds the given number of messages. A chunk never spans log entries, so a
// snapshot, which is taken between entries, has only complete chunks.
func (st *Stream) addEntry(at LogEntry, kind chunk.Kind, r chunk.Record, messages int, fx *Effects) {
	st.skipTo(st.resumeOffset)
	size := r.Size(kind)
	if st.openIndex != at.Index || !fitsInChunk(fx.Writes[st.openWrite].Header, kind, size) {
		st.beginChunk(at, chunk.Header{Kind: kind, FilterBytes: st.config.FilterBytes, TimeMs: at.NowMs, Epoch: at.Term}, fx)
	}
	w := &fx.Writes[st.openWrite]
	w.Records = append(w.Records, r)
	w.Header.Entries++
	w.Header.Records += uint32(messages)
	w.Header.DataBytes += uint32(size)
	st.nextOffset += uint64(messages)
	st.growLastSegment(size)
}

func fitsInChunk(h chunk.Header, kind chunk.Kind, size int) bool {
	entriesMax := uint16(min(max(h.First, firstChunkEntries), chunk.EntriesMax))
	return h.Kind == kind && h.Entries < entriesMax && int(h.DataBytes)+size <= chunkBytes
}

// beginChunk begins a chunk with the header h at the next offset. Times never decrease, so that a reader
// can search by time.
func (st *Stream) beginChunk(at LogEntry, h chunk.Header, fx *Effects) {
	h.First = st.nextOffset
	s, position := st.lastSegment(), int64(0)
	if s != nil {
		h.TimeMs, position = max(h.TimeMs, s.LastMs), s.End
	}
	if s == nil || s.End >= st.sealBytes() || st.endsInGap() {
		s, position = st.beginSegment(at, h.TimeMs, fx), 0
	}
	if n := len(st.marks); n == 0 || s.End-st.marks[n-1].Position >= markBytes {
		st.marks = append(st.marks, chunk.Mark{Offset: h.First, TimeMs: h.TimeMs, Position: s.End})
	}
	s.LastMs, st.lastChunk = h.TimeMs, h.First
	fx.addWrite(s.SegmentID, position).Header = h
	st.openIndex, st.openWrite = at.Index, len(fx.Writes)-1
	st.growLastSegment(h.Size())
}

// sealBytes returns the size at which the last segment is sealed.
func (st *Stream) sealBytes() int64 {
	if st.group.fileCount >= manyFiles {
		return max(st.config.SegmentBytes, st.bytes/manyFilesDivisor)
	}
	return max(st.config.SegmentBytes, st.bytes/segmentDivisor)
}

func (st *Stream) sealLastSegment(fx *Effects) {
	if s := st.lastSegment(); s != nil {
		fx.addWrite(s.SegmentID, s.End).Footer = st.marks
		footer := int64(chunk.FooterBytes(len(st.marks)))
		s.Bytes, st.bytes, st.marks = s.Bytes+footer, st.bytes+footer, nil
	}
}

// beginSegment seals the last segment, and starts a new one.
func (st *Stream) beginSegment(at LogEntry, timeMs int64, fx *Effects) *Segment {
	st.sealLastSegment(fx)
	id := chunk.SegmentID{Stream: uint64(st.id.Source()), First: st.nextOffset, Term: at.Term, Index: at.Index}
	st.segments = append(st.segments, Segment{SegmentID: id, FirstMs: timeMs})
	st.group.fileCount++
	st.growLastSegment(chunk.SegmentHeadBytes)
	return st.lastSegment()
}

func (st *Stream) growLastSegment(bytes int) {
	s := st.lastSegment()
	s.End += int64(bytes)
	s.Bytes = s.End
	st.bytes += int64(bytes)
}

// trim removes the segments that have only offsets below first, but never the last one.
func (st *Stream) trim(first uint64, fx *Effects) {
	st.group.removeSegments(st.detachBelow(first), fx)
}

// detachBelow is like trim, but returns the segments and leaves their files.
func (st *Stream) detachBelow(first uint64) (detached []Segment) {
	n := 0
	for ; n+1 < len(st.segments) && st.segments[n+1].First <= first; n++ {
		st.bytes -= st.segments[n].Bytes
	}

	detached = slices.Clone(st.segments[:n])
	st.segments = slices.Delete(st.segments, 0, n)
	return detached
}
