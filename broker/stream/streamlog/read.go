package streamlog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sort"

	"warren/fsm/stream"
	"warren/mq"
	"warren/mq/chunk"
	"warren/storage/streamfile"
)

var (
	// ErrSeek means that a segment has no more bytes, because it is sealed or removed. The reader
	// continues with Seek.
	ErrSeek = errors.New("end of the segment")
	// ErrClosed means that this node no longer has the replica.
	ErrClosed = errors.New("the replica is closed")
)

// Position is a location in a stream's files. It is valid on every replica.
type Position struct {
	Segment chunk.SegmentID
	Byte    int64
}

// Target selects the first retained chunk that has an offset of at least Offset, and a time of at least TimeMs.
type Target struct {
	Offset uint64
	TimeMs int64
}

// span is a readable part of a segment.
type span struct {
	stream.Segment
	folder *streamfile.Folder
	marks  []chunk.Mark // the segment's index of chunk positions; nil if it must be read from the footer
}

// Seek returns the position and the header of a target's chunk. It waits until this replica has written one.
func (r *Replica) Seek(ctx context.Context, id mq.QueueID, t Target) (Position, chunk.Header, error) {
	for {
		var s span
		err := r.waitUntil(ctx, id, func() (found bool) { s, found = r.findSegmentLocked(id, t); return found })
		if err != nil {
			return Position{}, chunk.Header{}, err
		}
		r.seekSem <- struct{}{}
		at, h, err := s.seek(t)
		<-r.seekSem
		if err == nil {
			return Position{s.SegmentID, at}, h, nil
		}
		if err = r.classifyReadError(s, err); !errors.Is(err, ErrSeek) {
			return Position{}, chunk.Header{}, err
		}
	}
}

// visibleExtentLocked returns the part of a stream that readers may get.
func (r *Replica) visibleExtentLocked(id mq.QueueID) extent {
	if _, deleted := r.recentlyDeleted.Get(id); deleted {
		return extent{}
	}
	return r.writtenExtents[id]
}

// findSegmentLocked returns the segment that contains a target's chunk, if both the chunk and the segment's
// marks are readable.
func (r *Replica) findSegmentLocked(id mq.QueueID, t Target) (span, bool) {
	written := r.visibleExtentLocked(id)
	if written.next <= t.Offset || written.lastMs < t.TimeMs {
		return span{}, false
	}
	st := r.state.Stream(id)
	t.Offset = st.Stats().LastGap.Skip(t.Offset)
	segments := st.Segments()
	i := sort.Search(len(segments)-1, func(i int) bool { return segments[i+1].First > t.Offset && segments[i].LastMs >= t.TimeMs })
	s := span{Segment: segments[i], folder: r.folder}
	if i < len(segments)-1 {
		return s, s.First < written.segment.First // otherwise its footer is not written until the next Write
	}
	s.End, s.marks = written.end, st.Marks()
	return s, s.SegmentID == written.segment
}

// seek finds a target's chunk by scanning chunk headers, starting at the last mark before the target.
func (s *span) seek(t Target) (pos int64, h chunk.Header, err error) {
	marks := s.marks
	if marks == nil {
		footer := make([]byte, s.Bytes-s.End)
		if err = s.folder.ReadAt(s.FileName(), footer, s.End); err == nil {
			marks, err = chunk.ParseFooter(footer)
		}
	}
	pos = int64(chunk.SegmentHeadBytes)
	if i := sort.Search(len(marks), func(i int) bool { return marks[i].Offset > t.Offset && marks[i].TimeMs >= t.TimeMs }); i > 0 {
		pos = marks[i-1].Position
	}
	var block []byte // the bytes that start at pos
	for buf := make([]byte, seekBytes); err == nil; {
		if len(block) < chunk.HeadBytesMax {
			block = buf[:max(0, min(seekBytes, s.End-pos))]
			if err = s.folder.ReadAt(s.FileName(), block, pos); err != nil {
				break
			}
		}
		if h, err = chunk.ParseHeader(block); err != nil || h.Next() > t.Offset && h.TimeMs >= t.TimeMs {
			break
		}
		pos, block = pos+int64(h.Size()), block[min(h.Size(), len(block)):]
	}
	return pos, h, err
}

const (
	// seekBytes is the size of one read of a scan.
	seekBytes = 16 << 10
	// seeksMax limits the number of concurrent seeks. Each holds a buffer and the marks of a segment.
	seeksMax = 8
)

// ReadAt reads chunks from a position into b, and returns at least one byte. The bytes may end inside
// a chunk, and are not checked. At the end of the stream it waits.
func (r *Replica) ReadAt(ctx context.Context, pos Position, b []byte) (int, error) {
	var s span
	var endErr error
	id := mq.QueueID(pos.Segment.Stream)
	err := r.waitUntil(ctx, id, func() (ready bool) { s, ready, endErr = r.readableSpanLocked(pos); return ready })
	if err != nil || endErr != nil {
		return 0, errors.Join(err, endErr)
	}
	b = b[:min(int64(len(b)), s.End-pos.Byte)]
	if err := s.folder.ReadAt(s.FileName(), b, pos.Byte); err != nil {
		return 0, r.classifyReadError(s, err)
	}
	return len(b), nil
}

// Await waits as ReadAt does, and returns the number of bytes that can be read from a position.
func (r *Replica) Await(ctx context.Context, pos Position) (int64, error) {
	var s span
	var endErr error
	err := r.waitUntil(ctx, mq.QueueID(pos.Segment.Stream), func() (ready bool) { s, ready, endErr = r.readableSpanLocked(pos); return ready })
	return s.End - pos.Byte, errors.Join(err, endErr)
}

// Extent is the part of a stream that a replica has written.
type Extent struct {
	First, Next uint64 // offsets
	LastMs      int64  // the time of the last chunk
}

// Extent returns the part of a stream that can be read now.
func (r *Replica) Extent(id mq.QueueID) Extent {
	r.mu.Lock()
	defer r.mu.Unlock()
	written := r.visibleExtentLocked(id)
	return Extent{First: min(r.state.Stream(id).Stats().First, written.next), Next: written.next, LastMs: written.lastMs}
}

// readableSpanLocked returns the written part of a position's segment, if it has bytes from there on.
func (r *Replica) readableSpanLocked(pos Position) (s span, ready bool, endErr error) {
	written := r.visibleExtentLocked(mq.QueueID(pos.Segment.Stream))
	if written.next <= pos.Segment.First {
		return s, false, nil // this replica is behind the one that gave the position
	}
	segment, ok := r.segmentLocked(pos.Segment)
	s = span{Segment: segment, folder: r.folder}
	if ok && pos.Segment == written.segment {
		s.End = written.end
		return s, pos.Byte < s.End, nil
	}
	if !ok || pos.Byte >= s.End {
		return s, true, ErrSeek
	}
	return s, true, nil
}

func (r *Replica) segmentLocked(id chunk.SegmentID) (stream.Segment, bool) {
	st := r.state.Stream(mq.QueueID(id.Stream))
	if st == nil {
		return stream.Segment{}, false
	}
	segments := st.Segments()
	i := sort.Search(len(segments), func(i int) bool { return segments[i].First >= id.First })
	if i == len(segments) || segments[i].SegmentID != id {
		return stream.Segment{}, false
	}
	return segments[i], true
}

// classifyReadError returns ErrSeek if the file was removed or replaced during the read. Otherwise it marks
// the replica as damaged if the file is truncated or corrupt.
func (r *Replica) classifyReadError(s span, err error) error {
	r.mu.Lock()
	_, present := r.segmentLocked(s.SegmentID)
	present = present || r.state.Stream(mq.QueueID(s.Stream)).Keeps(s.SegmentID)
	present = present && s.folder == r.folder && !r.closed
	r.mu.Unlock()
	if !present {
		return ErrSeek
	}
	damage := []error{fs.ErrNotExist, io.ErrUnexpectedEOF, chunk.ErrShort, chunk.ErrDamaged}
	if err = fmt.Errorf("read %s: %w", s.FileName(), err); slices.ContainsFunc(damage, func(kind error) bool { return errors.Is(err, kind) }) {
		r.onDamage(err)
	}
	return err
}

// Verify checks a segment in which a reader has found a corrupt chunk, and marks the replica as damaged if
// the file is corrupt. It reads the whole file.
func (r *Replica) Verify(id chunk.SegmentID) error {
	r.mu.Lock()
	s, ready, endErr := r.readableSpanLocked(Position{Segment: id})
	r.mu.Unlock()
	if !ready || endErr != nil {
		return nil
	}
	if err := chunk.CheckSegment(s, s.End, id.String()); err != nil {
		return r.classifyReadError(s, err)
	}
	return nil
}

// ReadAt implements io.ReaderAt.
func (s span) ReadAt(b []byte, position int64) (int, error) {
	if err := s.folder.ReadAt(s.FileName(), b, position); err != nil {
		return 0, err
	}
	return len(b), nil
}

type readWaiters struct {
	wake    chan struct{}
	readers int
}

// waitUntil blocks until ready returns true. ready is called with mu held.
func (r *Replica) waitUntil(ctx context.Context, id mq.QueueID, ready func() bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for !r.closed && !ready() {
		if err := ctx.Err(); err != nil {
			return err
		}
		w := r.waiters[id]
		if w == nil {
			w = &readWaiters{wake: make(chan struct{})}
			r.waiters[id] = w
		}
		w.readers++
		r.mu.Unlock()
		select {
		case <-w.wake:
		case <-ctx.Done():
		}
		r.mu.Lock()
		w.readers--
		if w.readers == 0 && r.waiters[id] == w {
			delete(r.waiters, id)
		}
	}
	if r.closed {
		return ErrClosed
	}
	return nil
}

func (r *Replica) wakeReadersLocked(id mq.QueueID) {
	if w := r.waiters[id]; w != nil {
		close(w.wake)
		delete(r.waiters, id)
	}
}

func (r *Replica) wakeAllLocked() {
	for id := range r.waiters {
		r.wakeReadersLocked(id)
	}
}
