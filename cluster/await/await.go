// Package await provides small helpers for waiting on timers, contexts and channels.
package await

import (
	"context"
	"time"
)

// For sleeps for d. It returns false if ctx is done first.
func For(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// Wake signals a channel of capacity 1 without blocking.
func Wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Closed is a context that ends when a channel is closed.
type Closed <-chan struct{}

func (Closed) Deadline() (time.Time, bool) { return time.Time{}, false }

func (Closed) Value(any) any { return nil }

func (e Closed) Done() <-chan struct{} { return e }

// Err implements context.Context.
func (e Closed) Err() error {
	select {
	case <-e:
		return context.Canceled
	default:
		return nil
	}
}

// Until polls done until it returns true or ctx is done.
func Until(ctx context.Context, every time.Duration, done func() bool) {
	for !done() && For(ctx, every) {
	}
}
