package lane

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
)

// directFramesMax is the number of frames after which RunDirect leaves the rest to the loopback's goroutine, so that
// other senders cannot keep its caller busy.
const directFramesMax = 16

// loopbackFramesKept limits the capacity that the loopback retains after a burst.
const loopbackFramesKept = 4096

// ContentionReporter is a Handler that takes locks which others may hold for long.
type ContentionReporter interface {
	// IsContended reports whether a frame would have to wait for such a lock now. RunDirect then leaves that frame and
	// the later ones to the loopback's goroutine.
	IsContended(frame []byte) bool
}

// loopback is a node's lane to itself, with the same guarantees and no socket.
//
// All frames pass through one list, and only the loopback's owner takes frames from it. The owner is either the
// loopback's goroutine or a caller of runDirect. The handler therefore gets the frames one at a time and in the order
// in which they were sent, whichever goroutine calls it.
type loopback struct {
	handle      func(frame []byte)
	isContended func(frame []byte) bool
	wake        chan struct{} // cap 1: passes the ownership to the loopback's goroutine
	closed      atomic.Bool

	mu     sync.Mutex
	owned  bool // set whenever frames is not empty
	frames [][]byte
	bytes  int // of frames and batch

	// The owner's state.
	batch      [][]byte
	batchBytes int
	next       int    // the first frame of batch that is not handled
	failure    string // a panic of the handler within runDirect
}

// newLoopback returns a loopback that queues frames until run is called.
func newLoopback(handle func(frame []byte)) *loopback {
	return &loopback{handle: handle, isContended: func([]byte) bool { return false }, wake: make(chan struct{}, 1), owned: true}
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
	for !l.handleFrames(func([]byte) bool { return true }) {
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
	count := 0
	owned = l.handleFrames(func(frame []byte) bool {
		count++
		return count <= directFramesMax && !l.isContended(frame)
	})
}

// handleFrames passes frames to the handler while admit allows it. The caller remains the owner if frames are left, or
// if the loopback is closed.
func (l *loopback) handleFrames(admit func(frame []byte) bool) (owned bool) {
	for {
		if l.next == len(l.batch) && !l.takeBatch() {
			return false
		}
		if l.closed.Load() || !admit(l.batch[l.next]) {
			return true
		}
		frame := l.batch[l.next]
		l.batch[l.next] = nil
		l.next++
		l.handle(frame)
	}
}

// takeBatch replaces the handled batch with the queued frames. If there are none, it gives up the ownership, unless the
// loopback is closed.
func (l *loopback) takeBatch() (owned bool) {
	if cap(l.batch) > loopbackFramesKept {
		l.batch = nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bytes -= l.batchBytes
	l.batch, l.frames = l.frames, l.batch[:0]
	l.batchBytes, l.next = l.bytes, 0
	l.owned = len(l.batch) > 0 || l.closed.Load()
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
	if reporter, ok := ls.Handler.(ContentionReporter); ok {
		l.isContended = reporter.IsContended
	}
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
