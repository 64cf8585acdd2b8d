package frontend

import (
	"context"
	"sync/atomic"
	"time"

	"warren/internal/progress"
	"warren/mq"
)

// A request, a commit and an orderly close are ordered after the connection's earlier publishes, of which the node
// may hold megabytes. Their timeouts therefore restart whenever one of those publishes is done.

// WithRequestTimeout returns the context for one request to the broker. It ends after Config.SlowTimeout without
// progress; see package progress.
func (c *Conn) WithRequestTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return progress.WithTimeout(ctx, c.Config.SlowTimeout)
}

// stallTimer is an element of a list.
type stallTimer struct {
	timeout time.Duration
	current atomic.Pointer[progress.Timer] // nil once it is stopped
	next    *stallTimer
}

// CancelWhenStalled calls Cancel once the connection's publishes have made no progress for timeout, unless stop is
// called first. A protocol calls it after its last read or a failed write, while it passes its backlog to the broker.
// A message that waits for an alarm is not stalled.
func (c *Conn) CancelWhenStalled(timeout time.Duration) (stop func()) {
	t := &stallTimer{timeout: timeout}
	t.current.Store(c.startStallPeriod(t))

	c.mu.Lock()
	defer c.mu.Unlock()
	t.next = c.stallTimers.Load()
	c.stallTimers.Store(t)
	return t.stop
}

func (c *Conn) startStallPeriod(t *stallTimer) *progress.Timer {
	return progress.AfterFunc(t.timeout, func() { c.endStallPeriod(t) })
}

func (c *Conn) endStallPeriod(t *stallTimer) {
	switch {
	case c.hasWaitsWhilePresent():
		// The input has ended although the socket is open, so the blocked messages must become orphans.
		c.markDeparted()
	case !c.keepsMessages():
		c.cancel()
		return
	}

	ended, next := t.current.Load(), c.startStallPeriod(t)
	if ended == nil || !t.current.CompareAndSwap(ended, next) {
		next.Stop()
	}
}

func (t *stallTimer) restart() {
	if current := t.current.Load(); current != nil {
		current.Restart()
	}
}

func (t *stallTimer) stop() {
	if current := t.current.Swap(nil); current != nil {
		current.Stop()
	}
}

// keepForMessage suspends CancelWhenStalled until done is called, because the end of the connection would lose a message.
func (c *Conn) keepForMessage() (done func()) {
	if c.keptMessages.Add(1) == 1 {
		c.server.orphanSpace.keptConnections.Add(1)
	}
	return func() {
		c.restartStallTimers()
		if c.keptMessages.Add(-1) == 0 {
			c.server.orphanSpace.keptConnections.Add(-1)
		}
	}
}

// keepForCommit is keepForMessage, except for a consumer. Its deliveries must return to their queues, and whoever gets them
// repeats the transaction.
func (c *Conn) keepForCommit() (done func()) {
	if c.isConsumer() {
		return func() {}
	}
	return c.keepForMessage()
}

func (c *Conn) keepsMessages() bool { return c.keptMessages.Load() > 0 && c.ctx.Err() == nil }

// KeepWhileBlocked is for a protocol that passes a message to the broker by another way than a Channel. waits takes the
// place of MarkBlocked, and must be called by the caller's goroutine. The caller calls done when the broker has returned.
func (c *Conn) KeepWhileBlocked(p *mq.Publish) (waits func(reason string), done func()) {
	var release func()
	waits = func(reason string) {
		c.MarkBlocked(reason)
		if release == nil && !c.willRepeat(p) {
			release = c.keepForMessage()
		}
	}
	return waits, func() {
		if release != nil {
			release()
		}
	}
}

func (c *Conn) restartStallTimers() {
	for t := c.stallTimers.Load(); t != nil; t = t.next {
		t.restart()
	}
}

// stopStallTimers keeps the timers from retaining a connection that has ended.
func (c *Conn) stopStallTimers() {
	c.departure.detected.Store(true) // so that no check starts another
	for t := c.stallTimers.Load(); t != nil; t = t.next {
		t.stop()
	}
}
