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
	marks  []chunk.Mark // nil if they are in the footer
}

// Seek returns the position and the header of a target's chunk. It waits until this replica has written one.
func (r *Replica) Seek(ctx context.Context, id mq.QueueID, t Target) (Position, chunk.Header, error) {
	for {
		var s span
		err := r.await(ctx, id, func() (found bool) { s, found = r.findLocked(id, t); return found })
		if err != nil {
			return Position{}, chunk.Header{}, err
		}
		r.seeks <- struct{}{}
		at, h, err := s.seek(t)
		<-r.seeks
		if err == nil {
			return Position{s.SegmentID, at}, h, nil
		}
		if err = r.classifyReadError(s, err); !errors.Is(err, ErrSeek) {
			return Position{}, chunk.Header{}, err
		}
	}
}

// visibleLocked returns the part of a stream that readers may get.
func (r *Replica) visibleLocked(id mq.QueueID) extent {
	if _, deleted := r.deleted.Get(id); deleted {
		return extent{}
	}
	return r.written[id]
}

// findLocked returns the segment with a target's chunk, if that chunk and the segment's marks can be read.
func (r *Replica) findLocked(id mq.QueueID, t Target) (span, bool) {
	written := r.visibleLocked(id)
	if written.next <= t.Offset || written.lastMs < t.TimeMs {
		return span{}, false
	}
	st := r.state.Stream(id)
	all := st.Segments()
	i := sort.Search(len(all)-1, func(i int) bool { return all[i+1].First > t.Offset && all[i].LastMs >= t.TimeMs })
	s := span{Segment: all[i], folder: r.folder}
	if i < len(all)-1 {
		return s, s.First < written.segment.First // otherwise its footer is not written until the next Write
	}
	s.End, s.marks = written.end, st.Marks()
	return s, s.SegmentID == written.segment
}

// seek scans the headers from the last mark before a target.
func (s *span) seek(t Target) (at int64, h chunk.Header, err error) {
	marks := s.marks
	if marks == nil {
		footer := make([]byte, s.Bytes-s.End)
		if err = s.folder.ReadAt(s.FileName(), footer, s.End); err == nil {
			marks, err = chunk.ParseFooter(footer)
		}
	}
	at = int64(chunk.SegmentHeadBytes)
	if i := sort.Search(len(marks), func(i int) bool { return marks[i].Offset > t.Offset && marks[i].TimeMs >= t.TimeMs }); i > 0 {
		at = marks[i-1].Position
	}
	var block []byte // the bytes from at on
	for buf := make([]byte, seekBytes); err == nil; {
		if len(block) < chunk.HeadBytesMax {
			block = buf[:max(0, min(seekBytes, s.End-at))]
			if err = s.folder.ReadAt(s.FileName(), block, at); err != nil {
				break
			}
		}
		if h, err = chunk.ParseHeader(block); err != nil || h.Next() > t.Offset && h.TimeMs >= t.TimeMs {
			break
		}
		at, block = at+int64(h.Size()), block[min(h.Size(), len(block)):]
	}
	return at, h, err
}

const (
	// seekBytes is the size of one read of a scan.
	seekBytes = 16 << 10
	// seeksMax bounds the scans at a time. Each has a buffer and the marks of a segment.
	seeksMax = 8
)

// ReadAt reads chunks from a position into b, and returns at least one byte. The bytes may end inside
// a chunk, and are not checked. At the end of the stream it waits.
func (r *Replica) ReadAt(ctx context.Context, at Position, b []byte) (int, error) {
	var s span
	var end error
	id := mq.QueueID(at.Segment.Stream)
	err := r.await(ctx, id, func() (ready bool) { s, ready, end = r.readableLocked(at); return ready })
	if err != nil || end != nil {
		return 0, errors.Join(err, end)
	}
	b = b[:min(int64(len(b)), s.End-at.Byte)]
	if err := s.folder.ReadAt(s.FileName(), b, at.Byte); err != nil {
		return 0, r.classifyReadError(s, err)
	}
	return len(b), nil
}

// Await waits as ReadAt does, and returns the number of bytes that can be read from a position.
func (r *Replica) Await(ctx context.Context, at Position) (int64, error) {
	var s span
	var end error
	err := r.await(ctx, mq.QueueID(at.Segment.Stream), func() (ready bool) { s, ready, end = r.readableLocked(at); return ready })
	return s.End - at.Byte, errors.Join(err, end)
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
	written := r.visibleLocked(id)
	return Extent{First: min(r.state.Stream(id).Stats().First, written.next), Next: written.next, LastMs: written.lastMs}
}

// readableLocked returns the written part of a position's segment, if it has bytes from there on.
func (r *Replica) readableLocked(at Position) (s span, ready bool, end error) {
	written := r.visibleLocked(mq.QueueID(at.Segment.Stream))
	if written.next <= at.Segment.First {
		return s, false, nil // this replica is behind the one that gave the position
	}
	segment, ok := r.segmentLocked(at.Segment)
	s = span{Segment: segment, folder: r.folder}
	if ok && at.Segment == written.segment {
		s.End = written.end
		return s, at.Byte < s.End, nil
	}
	if !ok || at.Byte >= s.End {
		return s, true, ErrSeek
	}
	return s, true, nil
}

func (r *Replica) segmentLocked(id chunk.SegmentID) (stream.Segment, bool) {
	st := r.state.Stream(mq.QueueID(id.Stream))
	if st == nil {
		return stream.Segment{}, false
	}
	all := st.Segments()
	i := sort.Search(len(all), func(i int) bool { return all[i].First >= id.First })
	if i == len(all) || all[i].SegmentID != id {
		return stream.Segment{}, false
	}
	return all[i], true
}

// classifyReadError returns ErrSeek if the file was removed or replaced during the read. Otherwise it marks
// the replica as damaged if the file is truncated or corrupt.
func (r *Replica) classifyReadError(s span, err error) error {
	r.mu.Lock()
	_, present := r.segmentLocked(s.SegmentID)
	present = present && s.folder == r.folder && !r.closed
	r.mu.Unlock()
	if !present {
		return ErrSeek
	}
	damage := []error{fs.ErrNotExist, io.ErrUnexpectedEOF, chunk.ErrShort, chunk.ErrDamaged}
	if err = fmt.Errorf("read %s: %w", s.FileName(), err); slices.ContainsFunc(damage, func(kind error) bool { return errors.Is(err, kind) }) {
		r.damaged(err)
	}
	return err
}

// Verify checks a segment in which a reader has found a corrupt chunk, and marks the replica as damaged if
// the file is corrupt. It reads the whole file.
func (r *Replica) Verify(id chunk.SegmentID) error {
	r.mu.Lock()
	s, ready, end := r.readableLocked(Position{Segment: id})
	r.mu.Unlock()
	if !ready || end != nil {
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

// readWaiters tracks the readers that wait for the next Write of one stream.
type readWaiters struct {
	woken   chan struct{}
	readers int
}

// await returns when ready, which runs with mu held, returns true.
func (r *Replica) await(ctx context.Context, id mq.QueueID, ready func() bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for !r.closed && !ready() {
		if err := ctx.Err(); err != nil {
			return err
		}
		w := r.waits[id]
		if w == nil {
			w = &readWaiters{woken: make(chan struct{})}
			r.waits[id] = w
		}
		w.readers++
		r.mu.Unlock()
		select {
		case <-w.woken:
		case <-ctx.Done():
		}
		r.mu.Lock()
		w.readers--
		if w.readers == 0 && r.waits[id] == w {
			delete(r.waits, id)
		}
	}
	if r.closed {
		return ErrClosed
	}
	return nil
}

func (r *Replica) wakeLocked(id mq.QueueID) {
	if w := r.waits[id]; w != nil {
		close(w.woken)
		delete(r.waits, id)
	}
}

func (r *Replica) wakeAllLocked() {
	for id := range r.waits {
		r.wakeLocked(id)
	}
}
