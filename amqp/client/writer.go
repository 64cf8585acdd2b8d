package client

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/amqp/wire"
	"warren/internal/budget"
)

// unsentBodyBytesMax is the size of the unsent large bodies at which publishes block. The buffer references
// these bodies instead of copying them.
const unsentBodyBytesMax = 1 << 20

// batch holds the frames of a writer's next write.
type batch struct {
	frames    *[]byte // nil if the batch is empty
	bodies    []largeBody
	bodyBytes int
}

// largeBody is a body that is divided into frames only as it is written.
type largeBody struct {
	offset  int // offset in the batch's frames
	channel uint16
	size    int
	source  io.Reader
}

// unsentRepliesMax limits the buffered replies to the server's requests, because the reader adds them without
// waiting.
const unsentRepliesMax = 64

// writer sends frames on its own goroutine. Frames that are added during a write are batched into the next.
type writer struct {
	wake          chan struct{}
	buffers       sync.Pool    // of *[]byte; the garbage collector empties it, so an idle connection has none
	unsentReplies atomic.Int32 // the number of replies to server requests in the unsent batch

	mu       sync.Mutex
	unsent   batch
	meter    budget.Meter  // counts the frames until they are written
	notFull  chan struct{} // closed when unsent is taken; nil unless a publish waits
	finished bool          // the last frame has been added
}

func newWriter(account *budget.Account) *writer {
	return &writer{wake: make(chan struct{}, 1), meter: budget.Meter{Account: account}}
}

func (w *writer) getBuffer() *[]byte {
	if buffer, ok := w.buffers.Get().(*[]byte); ok {
		return buffer
	}
	return new([]byte)
}

func (w *writer) putBuffer(buffer *[]byte) {
	if *buffer = (*buffer)[:0]; cap(*buffer) <= 2*transferBytes(w.meter.Account) {
		w.buffers.Put(buffer)
	}
}

// add appends the frames that encode produces, without blocking. It calls encode with mu held.
func (w *writer) add(encode func(dst []byte) []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.finished {
		return
	}
	if w.unsent.frames == nil {
		w.unsent.frames = w.getBuffer()
		signal(w.wake)
	}
	before := *w.unsent.frames
	*w.unsent.frames = encode(before)
	w.meter.Add(int64(len(*w.unsent.frames) - len(before)))
}

// addLargeBodyLocked adds a large body. Only the function that is passed to add may call it.
func (w *writer) addLargeBodyLocked(body largeBody) {
	w.unsent.bodies = append(w.unsent.bodies, body)
	w.unsent.bodyBytes += body.size
}

// finish adds the last frame of the connection.
func (w *writer) finish(frame []byte) {
	w.add(func(dst []byte) []byte {
		w.finished = true
		return append(dst, frame...)
	})
}

// waitChanIfFull returns nil if the buffer has space, or else a channel that is closed once it has.
func (w *writer) waitChanIfFull() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	if b := &w.unsent; w.notFull == nil && b.frames != nil && (len(*b.frames) >= transferBytes(w.meter.Account) || b.bodyBytes >= unsentBodyBytesMax) {
		w.notFull = make(chan struct{})
	}
	return w.notFull
}

func (w *writer) takeBatch() batch {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.notFull != nil {
		close(w.notFull)
		w.notFull = nil
	}
	w.unsentReplies.Store(0)
	taken := w.unsent
	w.unsent = batch{}
	return taken
}

// discard drops the unsent frames, and all that are added later.
func (w *writer) discard() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unsent, w.finished = batch{}, true
	w.meter.ReleaseAll()
}

// run writes until ctx ends or a write fails. Writes have no deadline, because a server with a
// resource alarm stops reading. The reader detects a dead server by its missing heartbeats.
func (w *writer) run(ctx context.Context, dst io.Writer, heartbeat time.Duration, appendHeartbeat func([]byte) []byte, frameMax uint32) error {
	defer w.discard()
	var heartbeatTick <-chan time.Time
	if heartbeat > 0 {
		ticker := time.NewTicker(heartbeat)
		defer ticker.Stop()
		heartbeatTick = ticker.C
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-heartbeatTick:
			w.add(appendHeartbeat)
		case <-w.wake:
		}
		b := w.takeBatch()
		if b.frames == nil {
			continue
		}
		if err := w.writeBatch(dst, b, frameMax); err != nil {
			return err
		}
		w.meter.Release(int64(len(*b.frames)))
		w.putBuffer(b.frames)
	}
}

// writeBatch sends a batch. If a body cannot be read, the connection ends in the middle of that message, so the
// server discards the message.
func (w *writer) writeBatch(dst io.Writer, b batch, frameMax uint32) error {
	if len(b.bodies) == 0 {
		return writeFrames(dst, *b.frames)
	}
	buffer := w.getBuffer()
	defer w.putBuffer(buffer)
	writeBytes := transferBytes(w.meter.Account)
	out, copiedBytes := slices.Grow(*buffer, writeBytes), 0
	*buffer = out
	for i, body := range b.bodies {
		b.bodies[i] = largeBody{} // drop the reference, because the body's lease may be released before the batch is written
		out, copiedBytes = append(out, (*b.frames)[copiedBytes:body.offset]...), body.offset
		for offset := 0; offset < body.size; {
			if len(out) > writeBytes-smallBodyBytes {
				if err := writeFrames(dst, out); err != nil {
					return err
				}
				out = out[:0]
			}
			n := min(body.size-offset, min(writeBytes-len(out), int(frameMax))-wire.FrameOverhead)
			payload := out[:cap(out)][len(out)+wire.FrameOverhead-1:][:n] // the payload's position in the frame, within the capacity
			if _, err := io.ReadFull(body.source, payload); err != nil {
				return err
			}
			out, offset = wire.AppendBody(out, body.channel, payload, frameMax), offset+n
		}
	}
	return writeFrames(dst, append(out, (*b.frames)[copiedBytes:]...))
}

func writeFrames(dst io.Writer, frames []byte) error {
	if len(frames) == 0 {
		return nil
	}
	if _, err := dst.Write(frames); err != nil {
		return fmt.Errorf("the connection was lost: %w", err)
	}
	return nil
}

// signal wakes the receiver of a channel with a capacity of one.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
