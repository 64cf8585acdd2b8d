// Package stream is the replicated state machine of a stream group. For each stream it holds the offsets, the
// segments, the publishers' publishing IDs and the stored offsets. It decides where chunks and segments end,
// so all replicas write the same files.
//
// It is deterministic. It reads no clock and no policy, and does no I/O: Effects lists the writes. Package
// queue has removed duplicate batches before a message arrives here.
package stream

import (
	"cmp"
	"iter"
	"slices"

	"warren/mq"
	"warren/mq/chunk"
)

// State is the replicated state of one stream group. It is not safe for concurrent use.
type State struct {
	byID          map[mq.QueueID]*Stream
	sortedStreams []*Stream // sorted by ID
	fileCount     int       // segments of all streams
}

// LogEntry describes the entry of the group's log that is being applied.
type LogEntry struct {
	Term, Index uint64
	NowMs       int64 // the proposer's clock
}

// New returns the state before the first entry.
func New() *State { return &State{byID: map[mq.QueueID]*Stream{}} }

// Stream returns a stream, or nil if it was deleted or no entry has referred to it yet.
func (s *State) Stream(id mq.QueueID) *Stream { return s.byID[id] }

// Streams returns the IDs of all streams in ascending order.
func (s *State) Streams() []mq.QueueID {
	ids := make([]mq.QueueID, len(s.sortedStreams))
	for i, st := range s.sortedStreams {
		ids[i] = st.id
	}
	return ids
}

// All iterates over the streams in the order of their IDs.
func (s *State) All() iter.Seq2[mq.QueueID, *Stream] {
	return func(yield func(mq.QueueID, *Stream) bool) {
		for _, st := range s.sortedStreams {
			if !yield(st.id, st) {
				return
			}
		}
	}
}

func (s *State) ensureStream(id mq.QueueID) *Stream {
	st := s.byID[id]
	if st == nil {
		st = &Stream{id: id, config: DefaultConfig}
		s.insert(st)
	}
	return st
}

func (s *State) insert(st *Stream) {
	st.group, s.fileCount = s, s.fileCount+len(st.segments)+len(st.KeptSegments())
	s.byID[st.id], s.sortedStreams = st, slices.Insert(s.sortedStreams, s.indexOf(st.id), st)
}

func (s *State) indexOf(id mq.QueueID) int {
	i, _ := slices.BinarySearchFunc(s.sortedStreams, id, func(st *Stream, id mq.QueueID) int { return cmp.Compare(st.id, id) })
	return i
}

// Add appends a message that was routed to a stream. fx aliases content.
func (s *State) Add(at LogEntry, id mq.QueueID, content mq.Content, fx *Effects) {
	s.ensureStream(id).addEntry(at, chunk.Content, chunk.Record{Data: content}, 1, fx)
}

// Delete removes a stream with its files.
func (s *State) Delete(id mq.QueueID, fx *Effects) {
	if st := s.byID[id]; st != nil {
		s.removeSegments(st.segments, fx)
		st.clearTrash(fx)
		delete(s.byID, id)
		s.sortedStreams = slices.Delete(s.sortedStreams, s.indexOf(id), s.indexOf(id)+1)
	}
}

func (s *State) removeSegments(segments []Segment, fx *Effects) {
	s.fileCount -= len(segments)
	for _, segment := range segments {
		fx.Removed = append(fx.Removed, segment.SegmentID)
	}
}

// Sizes iterates over the streams that have files, with their size.
func (s *State) Sizes() iter.Seq2[mq.QueueID, int64] {
	return func(yield func(mq.QueueID, int64) bool) {
		for _, st := range s.sortedStreams {
			if st.bytes > 0 && !yield(st.id, st.bytes) {
				return
			}
		}
	}
}

// Bytes returns the size of all files, including those of kept sets.
func (s *State) Bytes() (n int64) {
	for _, st := range s.sortedStreams {
		n += st.bytes + bytesOf(st.KeptSegments())
	}
	return n
}

// Digest summarizes the state, for replicas to compare. It is 0 without streams.
func (s *State) Digest() (sum uint64) {
	for _, st := range s.sortedStreams {
		stats := st.Stats()
		sum += mix(uint64(st.id), stats.First, stats.Next, stats.LastChunk, uint64(stats.LastMs), uint64(stats.Bytes), uint64(stats.Segments),
			uint64(len(st.marks)), uint64(st.config.SegmentBytes), uint64(st.config.FilterBytes), st.publishers.sum, st.offsets.sum,
			st.importProgress.Source, st.importProgress.Steps, st.importProgress.Next)
		sum += st.resumeOffset + st.digestTrash()
	}
	return sum
}

func mix(values ...uint64) (h uint64) {
	for _, v := range values {
		h = (h ^ v + 1) * 0x9E3779B97F4A7C15
		h ^= h >> 32
	}
	return h
}
