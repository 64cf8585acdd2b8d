package streamlog

import (
	"context"
	"errors"
	"slices"

	"warren/fsm/stream"
	"warren/mq"
	"warren/mq/chunk"
	"warren/storage/streamfile"
)

// Export is a point-in-time view of a group's streams, for a backup. It retains their files until Release.
// Unlike a Capture, it may be taken by any goroutine, and therefore also between an Apply and its Write.
type Export struct {
	Streams []Exported // sorted by ID
	folder  *streamfile.Folder
	pinned  []stream.Segment
	unpin   func() error
	replica *Replica
}

// Exported describes one stream of an Export.
type Exported struct {
	ID          mq.QueueID
	First, Next uint64 // offsets
	Names       []stream.Names
	segments    []stream.Segment
	lastGap     *mq.StreamGap
	marks       []chunk.Mark // of the last segment
}

var errReplaced = errors.New("a snapshot replaced the replica during its capture: run the backup again")

// Export captures the replica without I/O. The caller must call Await successfully before reading.
func (r *Replica) Export() *Export {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := r.exportLocked(r.state.Streams())
	for i := range x.Streams {
		x.Streams[i].Names = r.state.Stream(x.Streams[i].ID).Names()
	}
	return x
}

// ExportChunks is like Export for some streams, in ascending order, and omits their Names.
func (r *Replica) ExportChunks(ids []mq.QueueID) *Export {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.exportLocked(ids)
}

func (r *Replica) exportLocked(ids []mq.QueueID) *Export {
	x := &Export{folder: r.folder, replica: r}
	for _, id := range ids {
		st := r.state.Stream(id)
		if st == nil || id != id.Source() { // the latter has a standby's uncommitted chunks
			continue
		}
		stats := st.Stats()
		x.Streams = append(x.Streams, Exported{ID: id, First: stats.First, Next: stats.Next, segments: slices.Clone(st.Segments()), marks: st.Marks(), lastGap: stats.LastGap})
		x.pinned = append(x.pinned, st.Segments()...)
	}
	x.unpin = r.pinLocked(x.pinned)
	return x
}

// Span returns the positions for ReadAt between which a stream has the chunks from an offset on.
func (x *Export) Span(s *Exported, offset uint64) (start, end int64, err error) {
	if offset >= s.Next {
		return 0, 0, nil
	}
	offset = s.lastGap.Skip(offset)
	for i, segment := range s.segments {
		isLast := i == len(s.segments)-1
		if segment.First <= offset && (isLast || s.segments[i+1].First > offset) {
			file := span{Segment: segment, folder: x.folder}
			if isLast {
				file.marks = s.marks
			}
			at, _, err := file.seek(Target{Offset: offset})
			if err != nil {
				return 0, 0, x.replica.classifyReadError(file, err)
			}
			start = end + at - int64(chunk.SegmentHeadBytes)
		}
		end += segment.End - int64(chunk.SegmentHeadBytes)
	}
	return start, end, nil
}

// Await waits until the files have all captured chunks. It drops the streams that are deleted meanwhile.
func (x *Export) Await(ctx context.Context) error {
	r := x.replica
	var written []Exported
	for _, s := range x.Streams {
		var replaced, deleted bool
		if err := r.waitUntil(ctx, s.ID, func() bool {
			replaced, deleted = r.folder != x.folder, r.state.Stream(s.ID) == nil
			return replaced || deleted || r.writtenExtents[s.ID].next >= s.Next
		}); err != nil {
			return err
		}
		if replaced {
			return errReplaced
		}
		if !deleted {
			written = append(written, s)
		}
	}
	x.Streams = written
	return nil
}

// locate maps a position in the concatenated chunks of a stream to a file. ok is false at the end.
func (x *Export) locate(s *Exported, position int64) (file span, fileOffset int64, ok bool) {
	for _, segment := range s.segments {
		fileOffset = position + int64(chunk.SegmentHeadBytes)
		if fileOffset < segment.End {
			return span{Segment: segment, folder: x.folder}, fileOffset, true
		}
		position = fileOffset - segment.End
	}
	return span{}, 0, false
}

// ReadAt reads from a position in the concatenated chunks of a stream, and returns 0 at their end. The
// bytes may end inside a chunk, and are not checked.
func (x *Export) ReadAt(s *Exported, position int64, b []byte) (int, error) {
	file, fileOffset, ok := x.locate(s, position)
	if !ok {
		return 0, nil
	}
	n, err := file.ReadAt(b[:min(int64(len(b)), file.End-fileOffset)], fileOffset)
	if err != nil {
		err = x.replica.classifyReadError(file, err) // marks the replica as damaged if it still owns the file
	}
	return n, err
}

// Verify calls Replica.Verify for the segment that contains a position of ReadAt.
func (x *Export) Verify(s *Exported, position int64) error {
	if file, _, ok := x.locate(s, position); ok {
		return x.replica.Verify(file.SegmentID)
	}
	return nil
}

// PinnedBytes returns the size of the export's files that the replica has removed.
func (x *Export) PinnedBytes() (bytes int64) {
	r := x.replica
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range x.pinned {
		if _, present := r.segmentLocked(s.SegmentID); !present || r.folder != x.folder {
			bytes += s.Bytes
		}
	}
	return bytes
}

// Release allows the export's files to be removed. A later read of a removed file returns ErrSeek.
func (x *Export) Release() { x.replica.logRemovalError(x.unpin()) }
