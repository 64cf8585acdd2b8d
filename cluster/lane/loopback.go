package lane

import (
	"context"
	"fmt"
	"math"
	"runtime/debug"
	"sync"
	"sync/atomic"
)

// directFramesMax is the number of frames after which RunDirect leaves the rest to the loopback's goroutine, so that
// other senders cannot keep its caller busy.
const directFramesMax = 16

// loopbackFramesKept limits the capacity that the loopback retains after a burst.
const loopbackFramesKept = 4096

// loopback is a node's lane to itself, with the same guarantees and no socket.
//
// All frames pass through one list, and only the loopback's owner takes frames from it. The owner is either the
// loopback's goroutine or a caller of runDirect. The handler therefore gets the frames one at a time and in the order
// in which they were sent, whichever goroutine calls it.
type loopback struct {
	handle func(frame []byte)
	wake   chan struct{} // cap 1: passes the ownership to the loopback's goroutine
	closed atomic.Bool

	mu     sync.Mutex
	owned  bool // set whenever frames is not empty
	frames [][]byte
	bytes  int // of frames and batch

	// The owner's state.
	batch      [][]byte
	batchBytes int
	failure    string // a panic of the handler within runDirect
}

// newLoopback returns a loopback that queues frames until run is called.
func newLoopback(handle func(frame []byte)) *loopback {
	return &loopback{handle: handle, wake: make(chan struct{}, 1), owned: true}
}

// send queues a frame. It never calls the handler, because its caller may hold a lock that the handler takes.
func (l *loopback) send(frame []byte) bool {
	if l.closed.Load() {
		return false
	}
	l.mu.Lock()
	l.frames = append(l.frames, frame)
	l.bytes += len(frame)
	wasOwned := l.owned
	l.owned = true
	l.mu.Unlock()
	if !wasOwned {
		l.wake <- struct{}{}
	}
	return true
}

// run handles frames until ctx ends. It keeps the ownership when it returns, so no frame is handled afterwards.
func (l *loopback) run(ctx context.Context) {
	context.AfterFunc(ctx, l.close)
	for !l.handleFrames(math.MaxInt) {
		<-l.wake
		if l.failure != "" {
			panic(l.failure)
		}
	}
}

func (l *loopback) close() {
	l.closed.Store(true)
	if l.tryOwn() {
		l.wake <- struct{}{}
	}
}

func (l *loopback) tryOwn() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	wasOwned := l.owned
	l.owned = true
	return !wasOwned
}

// runDirect implements Lanes.RunDirect.
func (l *loopback) runDirect(send func()) {
	if l.tryOwn() {
		defer l.handleDirect() // also if send panics
	}
	send()
}

// handleDirect handles the first frames, and then gives up the ownership.
func (l *loopback) handleDirect() {
	owned := true
	defer func() {
		// The handler panics if a replica is corrupt. That must end the process, even if the caller recovers.
		if v := recover(); v != nil {
			l.failure = fmt.Sprintf("%v\n\n%s", v, debug.Stack())
		}
		if owned {
			l.wake <- struct{}{}
		}
	}()
	owned = l.handleFrames(directFramesMax)
}

// handleFrames passes at most limit frames to the handler. The caller remains the owner if frames are left, or if the
// loopback is closed.
func (l *loopback) handleFrames(limit int) (owned bool) {
	for {
		owned = l.takeBatch(limit)
		if !owned || len(l.batch) == 0 {
			return owned
		}
		for i, frame := range l.batch {
			if l.closed.Load() {
				return true
			}
			l.batch[i] = nil
			l.handle(frame)
		}
		if limit < math.MaxInt {
			limit -= len(l.batch)
		}
	}
}

// takeBatch replaces the handled batch with the queued frames, or empties it if they exceed limit. If there are no
// frames, it gives up the ownership.
func (l *loopback) takeBatch(limit int) (owned bool) {
	l.batch = l.batch[:0]
	if cap(l.batch) > loopbackFramesKept {
		l.batch = nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bytes -= l.batchBytes
	l.batchBytes = 0
	switch {
	case l.closed.Load(), len(l.frames) > limit:
	case len(l.frames) == 0:
		l.owned = false
	default:
		l.batch, l.frames = l.frames, l.batch
		l.batchBytes = l.bytes
	}
	return l.owned
}

func (l *loopback) pendingBytes() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bytes
}

// RunDirect calls send. Unless another goroutine is handling this node's frames to itself, RunDirect then handles
// them on the caller's goroutine, together with the frames that they cause. That saves waking another goroutine. The
// caller must not hold a lock that the handler takes, and send must not block.
func (ls *Lanes) RunDirect(send func()) {
	if l := ls.loopback.Load(); l != nil {
		l.runDirect(send)
		return
	}
	send()
}

// startLoopback opens the node's lane to itself, which is always up.
func (ls *Lanes) startLoopback(ctx context.Context) {
	l := newLoopback(func(frame []byte) { ls.receive(ls.self, frame) })
	ls.loopback.Store(l)
	ls.work.Go(func() {
		if ctx.Err() != nil {
			l.close()
			return
		}
		ls.counters.ups.Add(1)
		ls.Handler.PeerUp(ls.self)
		l.run(ctx)
		ls.counters.downs.Add(1)
		ls.Handler.PeerDown(ls.self)
	})
}
