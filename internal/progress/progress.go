// Package progress provides timeouts that limit the time without progress, and not the total time.
//
// An operation that is ordered after a backlog needs time in proportion to that backlog, so no fixed limit tells a
// slow cluster from a failed one. Code that waits for a backlog therefore calls Report whenever an item is done,
// which restarts the timeouts of its context.
//
// Only work that existed when the wait began may be reported. Otherwise the wait would have no bound.
package progress

import (
	"context"
	"errors"
	"sync"
	"time"
)

// Timer calls a function once a timeout has passed without progress. It is safe for concurrent use.
type Timer struct {
	timeout time.Duration
	expire  func()

	mu       sync.Mutex
	timer    *time.Timer // nil once it has expired or is stopped
	deadline time.Time
}

// AfterFunc returns a Timer that calls expire on its own goroutine.
func AfterFunc(timeout time.Duration, expire func()) *Timer {
	t := &Timer{timeout: timeout, expire: expire, deadline: time.Now().Add(timeout)}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(timeout, t.checkDeadline)
	return t
}

// Restart gives the Timer its whole timeout again, unless it has ended.
func (t *Timer) Restart() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.deadline = time.Now().Add(t.timeout)
	}
}

// Stop ends the Timer without a call.
func (t *Timer) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Stop()
		t.timer = nil
	}
}

func (t *Timer) checkDeadline() {
	if t.endIfOverdue() {
		t.expire()
	}
}

// endIfOverdue ends the Timer if its deadline has passed, and otherwise schedules the next check.
func (t *Timer) endIfOverdue() (ended bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer == nil {
		return false
	}
	if remaining := time.Until(t.deadline); remaining > 0 {
		t.timer.Reset(remaining)
		return false
	}
	t.timer = nil
	return true
}

// listenerKey is the key of a context's innermost listener.
type listenerKey struct{}

type listener interface{ handleProgress() }

// Report restarts the timeouts of ctx and its parents, and calls their listeners. It does not block, and the caller
// may hold any lock.
func Report(ctx context.Context) {
	if l, ok := ctx.Value(listenerKey{}).(listener); ok {
		l.handleProgress()
	}
}

// WithListener returns a context for which Report calls onProgress, which must not block.
func WithListener(parent context.Context, onProgress func()) context.Context {
	return &listenerContext{parent, onProgress}
}

type listenerContext struct {
	context.Context
	onProgress func()
}

func (c *listenerContext) Value(key any) any {
	if key == (listenerKey{}) {
		return c
	}
	return c.Context.Value(key)
}

func (c *listenerContext) handleProgress() {
	c.onProgress()
	Report(c.Context)
}

var errStalled = errors.New("no progress within the timeout")

// WithTimeout is like context.WithTimeout, except that Report restarts the timeout. The context's Deadline is its
// parent's, because context.WithTimeout sets no timer behind an earlier deadline, and this one can move.
func WithTimeout(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	inner, cancel := context.WithCancelCause(parent)
	c := &timeoutContext{parent: parent, inner: inner, timer: AfterFunc(timeout, func() { cancel(errStalled) })}
	return c, func() {
		c.timer.Stop()
		cancel(nil)
	}
}

// timeoutContext hides inner from derived contexts, which would otherwise take its error, context.Canceled.
type timeoutContext struct {
	parent, inner context.Context
	timer         *Timer
}

func (c *timeoutContext) Done() <-chan struct{} { return c.inner.Done() }

// AfterFunc lets package context watch c without a goroutine.
func (c *timeoutContext) AfterFunc(f func()) (stop func() bool) { return context.AfterFunc(c.inner, f) }

func (c *timeoutContext) Err() error {
	err := c.inner.Err()
	if err != nil && errors.Is(context.Cause(c.inner), errStalled) {
		return context.DeadlineExceeded
	}
	return err
}

func (c *timeoutContext) Deadline() (time.Time, bool) { return c.parent.Deadline() }

func (c *timeoutContext) Value(key any) any {
	if key == (listenerKey{}) {
		return c
	}
	return c.parent.Value(key)
}

func (c *timeoutContext) handleProgress() {
	c.timer.Restart()
	Report(c.parent)
}
