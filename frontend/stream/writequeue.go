package stream

import (
	"context"

	"warren/frontend"
	"warren/frontend/stream/wire"
	"warren/internal/buffer"
)

const (
	// deliveryBytesMax is the amount of queued output at which subscriptions stop adding chunks. It bounds
	// the delay of a confirm: at most two buffers precede it, the one being written and the queued one, and
	// each exceeds this size by at most one chunk.
	deliveryBytesMax = 256 << 10
	// initialFrameBufferBytes is enough for most frames without a chunk.
	initialFrameBufferBytes = 1 << 10
)

var heartbeatFrame = wire.Append(nil, &wire.Heartbeat{})

// writeQueue holds the frames that wait for the socket. Frames are encoded immediately and appended to the
// queue's single item, so the caller can reuse a chunk's memory when deliver returns. It is safe for
// concurrent use.
type writeQueue struct {
	*frontend.WriteQueue[output]
	buffers      *buffer.Pool
	deliveryLock chan struct{} // a semaphore held by the subscription that delivers next
}

// output is a sequence of encoded frames.
type output struct {
	frames          []byte
	uncreditedBytes int // bytes of the frames other than Deliver, which count against frontend.UncreditedBytesMax
}

func newSignal() chan struct{} { return make(chan struct{}, 1) }

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// send queues a frame other than Deliver. It does not block.
func (o *writeQueue) send(cmd wire.Command) {
	frame := wire.Append(o.buffers.Get(initialFrameBufferBytes), cmd)
	o.sendEncoded(frame)
	o.buffers.Put(frame)
}

func (o *writeQueue) sendEncoded(frame []byte) {
	o.Lock()
	defer o.Unlock()
	if out := o.outputLocked(); out != nil {
		o.extendLocked(out, append(o.buffers.Grow(out.frames, len(frame)), frame...))
		out.uncreditedBytes += len(frame)
		o.AddUncredited(len(frame))
	}
}

// deliver queues a chunk unless ctx is cancelled. It checks ctx under the queue's lock, so a chunk never
// follows a frame that was queued after the cancellation, such as the response to Unsubscribe.
func (o *writeQueue) deliver(ctx context.Context, d *wire.Deliver) error {
	o.Lock()
	defer o.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	out := o.outputLocked()
	if out == nil {
		return context.Canceled
	}
	const headBytesMax = 17
	o.extendLocked(out, wire.Append(o.buffers.Grow(out.frames, headBytesMax+len(d.Chunk)), d))
	return nil
}

// outputLocked returns the item to append frames to, or nil if the queue is sealed.
func (o *writeQueue) outputLocked() *output {
	if o.LastLocked() == nil {
		o.AddLocked(&output{}, 0, 0)
	}
	return o.LastLocked()
}

// extendLocked replaces out.frames by a slice that is at least as large, and counts the difference.
func (o *writeQueue) extendLocked(out *output, frames []byte) {
	o.CountLocked(len(frames)-len(out.frames), int64(cap(frames)-cap(out.frames)))
	out.frames = frames
}

// acquireDelivery takes deliveryLock and waits until a chunk may be queued. Unless it fails, the caller must
// call releaseDelivery.
func (o *writeQueue) acquireDelivery(ctx context.Context) error {
	select {
	case o.deliveryLock <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	err := o.WaitQueuedBelow(ctx, deliveryBytesMax)
	if err != nil {
		o.releaseDelivery()
	}
	return err
}

func (o *writeQueue) releaseDelivery() { <-o.deliveryLock }

// finish queues the last frame, if there is one, and ends the writer after it.
func (o *writeQueue) finish(lastFrame wire.Command) {
	if lastFrame != nil {
		o.send(lastFrame)
	}
	o.Lock()
	o.SealLocked()
	o.Unlock()
	o.Finish()
}

// writeBatch writes a batch, which is always one item.
func (o *writeQueue) writeBatch(batch []output) error {
	w, out := o.Writer(), batch[0]
	batch[0] = output{}
	w.ReleaseMemory(int64(cap(out.frames))) // Send charges the buffer again while it writes
	w.CountUncredited(out.uncreditedBytes)
	w.ReleaseUncredited()
	defer o.buffers.Put(out.frames)
	return w.Send(out.frames)
}
