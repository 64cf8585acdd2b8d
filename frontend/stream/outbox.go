package stream

import (
	"context"
	"sync"
	"sync/atomic"

	"warren/frontend"
	"warren/frontend/stream/wire"
	"warren/internal/budget"
	"warren/internal/buffer"
)

const (
	// deliveryBytesMax is the output above which subscriptions wait. So a confirm is behind at most
	// two buffers of this size and one chunk each.
	deliveryBytesMax = 256 << 10
	// responseBytesMax is the output other than deliveries above which the reader waits.
	responseBytesMax = 1 << 20
	// frameBytesUsual is enough for most frames without a chunk.
	frameBytesUsual = 1 << 10
)

// outbox has the frames that wait for the socket, in order. It is safe for concurrent use.
type outbox struct {
	buffers *buffer.Pool
	memory  *budget.Meter // counts buf
	turn    chan struct{} // held by the subscription that delivers next; the others queue for it
	// These have a capacity of 1, and one receiver at a time.
	filled, deliveryRoom, responseRoom chan struct{}
	stalled                            atomic.Bool // the reader waits for responseRoom

	mu            sync.Mutex
	buf           []byte // nil while there is no output
	responseBytes int    // of buf, and of the spooled output
	spooled       bool   // earlier output is on disk, so deliveries wait
	closed        bool   // further frames are discarded
}

func newOutbox(buffers *buffer.Pool, memory *budget.Meter) *outbox {
	return &outbox{buffers: buffers, memory: memory, turn: newSignal(), filled: newSignal(), deliveryRoom: newSignal(), responseRoom: newSignal()}
}

func newSignal() chan struct{} { return make(chan struct{}, 1) }

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// send queues a frame other than Deliver. It does not block.
func (o *outbox) send(cmd wire.Command) {
	frame := wire.Append(o.buffers.Get(frameBytesUsual), cmd)
	o.sendEncoded(frame)
	o.buffers.Put(frame)
}

func (o *outbox) sendEncoded(frame []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.closed {
		o.setBufLocked(append(o.buffers.Grow(o.buf, len(frame)), frame...))
		o.responseBytes += len(frame)
		signal(o.filled)
	}
}

// setBufLocked replaces buf by one that is at least as large.
func (o *outbox) setBufLocked(b []byte) {
	o.memory.Add(int64(cap(b) - cap(o.buf)))
	o.buf = b
}

// awaitTurn waits until a chunk may be delivered. Unless it fails, the caller must call endTurn.
func (o *outbox) awaitTurn(ctx context.Context) error {
	select {
	case o.turn <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	for o.isFull() {
		select {
		case <-o.deliveryRoom:
		case <-ctx.Done():
			o.endTurn()
			return ctx.Err()
		}
	}
	return nil
}

func (o *outbox) isFull() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.spooled || len(o.buf) >= deliveryBytesMax
}

func (o *outbox) endTurn() { <-o.turn }

// deliver queues a chunk unless ctx has ended. So no chunk follows a frame that is sent after the end.
func (o *outbox) deliver(ctx context.Context, d *wire.Deliver) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	if o.closed {
		return context.Canceled
	}
	const headBytesMax = 17
	o.setBufLocked(wire.Append(o.buffers.Grow(o.buf, headBytesMax+len(d.Chunk)), d))
	signal(o.filled)
	return nil
}

// awaitClient waits while a client does not read its responses. It calls beforeWait first.
func (o *outbox) awaitClient(ctx context.Context, beforeWait func()) {
	for ctx.Err() == nil && o.hasManyResponses() {
		beforeWait()
		o.stalled.Store(true)
		select {
		case <-o.responseRoom:
		case <-ctx.Done():
		}
		o.stalled.Store(false)
	}
}

func (o *outbox) hasManyResponses() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.responseBytes > responseBytesMax
}

func (o *outbox) pendingBytes() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.buf)
}

// finish queues the last frame, if there is one, and ends writeTo after it.
func (o *outbox) finish(last wire.Command) {
	if last != nil {
		o.send(last)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
	signal(o.filled)
}

// take removes all output. Subscriptions and the reader continue unless earlier output is spooled.
func (o *outbox) take(spooled bool) (b []byte, closed bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	b, o.buf, o.spooled = o.buf, nil, spooled
	o.memory.Release(int64(cap(b))) // WriteOutput counts it
	if !spooled {
		o.responseBytes = 0
		signal(o.deliveryRoom)
		signal(o.responseRoom)
	}
	return b, o.closed
}

// writeTo writes until the outbox is finished or the socket fails. It sends a heartbeat at each tick.
func (o *outbox) writeTo(conn *frontend.Conn, tick <-chan struct{}) error {
	defer o.take(false)
	defer o.finish(nil)
	for {
		spooled := conn.Spooled()
		b, closed := o.take(spooled)
		var err error
		switch {
		case len(b) > 0:
			err = conn.WriteOutput(b)
			o.buffers.Put(b)
		case spooled:
			err = conn.FlushSpool()
		case closed:
			return nil
		default:
			select {
			case <-o.filled:
			case <-tick:
				o.send(&wire.Heartbeat{})
			}
		}
		if err != nil {
			return err
		}
	}
}
