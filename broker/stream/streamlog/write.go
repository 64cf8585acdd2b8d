package streamlog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"time"

	"warren/fsm/stream"
	"warren/mq"
	"warren/mq/chunk"
	"warren/mq/format"
)

const (
	// writeRetryDelay is the delay before a failed write is repeated.
	writeRetryDelay = time.Second
	// maxRetainedBuffer bounds the write buffer that a replica keeps after a large message.
	maxRetainedBuffer = 2 << 20
)

// extent is the end of the written part of a stream. Earlier segments are complete.
type extent struct {
	next    uint64 // offset
	lastMs  int64
	segment chunk.SegmentID
	end     int64 // position in that segment
}

func extentOf(st *stream.Stream) extent {
	segments := st.Segments()
	if len(segments) == 0 {
		return extent{}
	}
	last := segments[len(segments)-1]
	return extent{next: st.Stats().Next, lastMs: last.LastMs, segment: last.SegmentID, end: last.End}
}

// Write writes the applied chunks to the segment files, and wakes the readers.
//
// It does not sync, and publishers may already have their confirms. That is safe: the messages are synced in
// the log, and the log is truncated only up to a snapshot, which syncs the files.
func (r *Replica) Write() {
	defer r.fx.Reset()
	for i := 0; i < len(r.fx.Writes) && r.writeErr == nil; i++ {
		r.writeErr = r.writeWithRetry(&r.fx.Writes[i])
	}
	if r.writeErr != nil {
		return
	}
	r.mu.Lock()
	for _, id := range r.fx.Mirrored {
		r.markWrittenLocked(id)
	}
	for i := range r.fx.Writes {
		r.markWrittenLocked(mq.QueueID(r.fx.Writes[i].Segment.Stream))
		if r.fx.Writes[i].Footer != nil {
			select {
			case r.segmentSealed <- struct{}{}:
			default:
			}
		}
	}
	r.mu.Unlock()
	for _, s := range r.fx.Removed {
		r.logRemovalError(r.folder.Remove(s.FileName()))
	}
}

func (r *Replica) markWrittenLocked(id mq.QueueID) {
	if st := r.state.Stream(id); st != nil {
		r.writtenExtents[id] = extentOf(st)
		r.wakeReadersLocked(id)
	}
}

// Sealed signals to one receiver that a segment was sealed.
func (r *Replica) Sealed() <-chan struct{} { return r.segmentSealed }

// writeWithRetry writes one chunk or footer. It retries a failed write until StopRetries is called, and blocks the
// group's log on this node meanwhile. A full disk therefore loses nothing, and the replica continues when
// space is free. A missing file is a permanent error: the replica is marked as damaged, and applies the log
// without writing until it is rebuilt.
func (r *Replica) writeWithRetry(w *stream.Write) error {
	for failed := false; ; failed = true {
		err := r.writeOnce(w)
		if err == nil {
			return nil
		}
		wrapped := fmt.Errorf("write a stream's segment: %w", err)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.ErrUnexpectedEOF) {
			r.onDamage(fmt.Errorf("%w; unless the replica is rebuilt, restart this node", wrapped))
			return wrapped
		}
		if !failed {
			r.log.Error("failed to write a stream's segment; retrying", "err", err)
		}
		select {
		case <-time.After(writeRetryDelay):
		case <-r.stopRetries:
			return wrapped
		}
	}
}

func (r *Replica) writeOnce(w *stream.Write) error {
	if w.Source != nil {
		return r.copyChunks(w)
	}
	b := encodeWrite(r.buf[:0], w)
	if cap(b) <= maxRetainedBuffer {
		r.buf = b
	}
	return r.folder.WriteAt(w.Segment.FileName(), b, w.Position)
}

func (r *Replica) copyChunks(w *stream.Write) error {
	for from, to := int64(chunk.SegmentHeadBytes), w.Position; from < w.Source.End; {
		n := min(w.Source.End-from, maxRetainedBuffer/2)
		r.buf = slices.Grow(r.buf[:0], int(n))
		if err := r.folder.ReadAt(w.Source.FileName(), r.buf[:n], from); err != nil {
			return err
		}
		if err := r.folder.WriteAt(w.Segment.FileName(), r.buf[:n], to); err != nil {
			return err
		}
		from, to = from+n, to+n
	}
	return nil
}

func encodeWrite(dst []byte, w *stream.Write) []byte {
	if w.Footer != nil {
		return chunk.AppendFooter(dst, w.Footer)
	}
	if w.Position == 0 {
		dst = w.Segment.AppendHead(dst)
	}
	if w.Chunk != nil {
		return append(dst, w.Chunk...)
	}
	if w.Header.Kind == chunk.Content {
		for i := range w.Records {
			w.Records[i].Filter = format.StreamFilter(w.Records[i].Data)
		}
	}
	return chunk.Append(dst, w.Header, w.Records)
}
