package frontend

import (
	"context"
	"time"

	"warren/internal/progress"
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
	*progress.Timer
	next *stallTimer
}

// CancelWhenStalled calls Cancel once the connection's publishes have made no progress for timeout, unless stop is
// called first. A protocol calls it after its last read or a failed write, while it passes its backlog to the broker.
func (c *Conn) CancelWhenStalled(timeout time.Duration) (stop func()) {
	t := &stallTimer{Timer: progress.AfterFunc(timeout, c.cancel)}
	c.mu.Lock()
	defer c.mu.Unlock()
	t.next = c.stallTimers.Load()
	c.stallTimers.Store(t)
	return t.Stop
}

func (c *Conn) restartStallTimers() {
	for t := c.stallTimers.Load(); t != nil; t = t.next {
		t.Restart()
	}
}

// stopStallTimers keeps the timers from retaining a connection that has ended.
func (c *Conn) stopStallTimers() {
	c.departure.detected.Store(true) // so that no check starts another
	for t := c.stallTimers.Load(); t != nil; t = t.next {
		t.Stop()
	}
}
