package transport

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"warren/cluster/await"
)

// Limiter limits the rate of a node's bulk transfers. Callers are served in order. A nil Limiter is
// unlimited.
type Limiter struct {
	BytesPerSecond int64

	mu          sync.Mutex
	availableAt time.Time // the time at which the rate permits all bytes reserved so far
}

// wait blocks until n bytes may be transferred.
func (l *Limiter) wait(ctx context.Context, n int) error {
	if l == nil || n == 0 {
		return nil
	}
	now := time.Now()
	l.mu.Lock()
	l.availableAt = l.availableAfter(now, n)
	delay := l.availableAt.Sub(now)
	l.mu.Unlock()
	if delay > 0 && !await.For(ctx, delay) {
		return ctx.Err()
	}
	return nil
}

// availableAfter returns the time at which the rate permits n more bytes. Idle time is credited up to burst.
// l.mu must be held.
func (l *Limiter) availableAfter(now time.Time, n int) time.Time {
	from := l.availableAt
	if earliest := now.Add(-burst); from.Before(earliest) {
		from = earliest
	}
	return from.Add(time.Duration(float64(n) / float64(l.BytesPerSecond) * float64(time.Second)))
}

// burst is the longest idle time for which a Limiter accumulates credit.
const burst = 50 * time.Millisecond

// rateExemption lets a snapshot transfer exceed the Limiter's rate by twice the bytes that its group
// replicates during the transfer. The follower can then catch up regardless of the group's write rate,
// because each further snapshot that it needs is less than half as large as the previous one.
//
// Only the leader knows that rate. It marks the other blocks with rpc.FlagLimited, and the follower's Limiter counts only those.
type rateExemption struct {
	replicatedBytes *atomic.Uint64
	initialBytes    uint64 // the initial value of replicatedBytes
	exemptedBytes   uint64
}

// claim reports whether a block of n bytes is exempt, and records it if so.
func (l *rateExemption) claim(n int) bool {
	if l == nil {
		return false
	}

	earned := 2 * (l.replicatedBytes.Load() - l.initialBytes)
	if l.exemptedBytes+uint64(n) > earned {
		return false
	}
	l.exemptedBytes += uint64(n)
	return true
}
