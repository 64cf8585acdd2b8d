package streamlog

import (
	"errors"
	"sort"

	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/mq"
	"warren/mq/chunk"
)

// keptReadBytes is how much ReadKept returns, unless the first chunk is larger.
const keptReadBytes = 1 << 20

// InspectAll is Inspect for each stream, in the order of their IDs.
func (r *Replica) InspectAll(f func(mq.QueueID, *stream.Stream)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, st := range r.state.All() {
		f(id, st)
	}
}

// ReadKept returns checked, consecutive chunks of a kept set from an offset on. With queue.DeletionEntry, they are those
// of the stream itself. It returns none if this replica has not written such a chunk.
func (r *Replica) ReadKept(id mq.QueueID, set mq.TrashID, offset uint64) ([]chunk.Chunk, error) {
	s, found := r.findKeptSegment(id, set, offset)
	if !found {
		return nil, nil
	}

	chunks, err := s.readChunks(offset)
	if err != nil {
		return nil, r.classifyReadError(s, err)
	}
	return chunks, nil
}

func (r *Replica) findKeptSegment(id mq.QueueID, entry mq.TrashID, offset uint64) (span, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	st := r.state.Stream(id)
	if st == nil || r.closed {
		return span{}, false
	}
	if entry == queue.DeletionEntry {
		return r.findSegmentLocked(id, Target{Offset: offset})
	}

	set := st.KeptSet(entry)
	offset = st.Stats().LastGap.Skip(offset)
	if set == nil || offset >= set.End {
		return span{}, false
	}

	i := sort.Search(len(set.Segments)-1, func(i int) bool { return set.Segments[i+1].First > offset })
	s := span{Segment: set.Segments[i], folder: r.folder}
	return s, s.First < r.writtenExtents[id].segment.First // otherwise its footer is not written yet
}

func (s *span) readChunks(offset uint64) (chunks []chunk.Chunk, _ error) {
	position, h, err := s.seek(Target{Offset: offset})
	if err != nil {
		return nil, err
	}

	rest := make([]byte, min(s.End-position, int64(max(h.Size(), keptReadBytes))))
	if err := s.folder.ReadAt(s.FileName(), rest, position); err != nil {
		return nil, err
	}

	for len(rest) > 0 {
		var c chunk.Chunk
		c, rest, err = chunk.Parse(rest)
		if errors.Is(err, chunk.ErrShort) && len(chunks) > 0 {
			break
		}
		if err != nil {
			return nil, err
		}
		chunks = append(chunks, c)
	}
	return chunks, nil
}
