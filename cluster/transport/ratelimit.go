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

// allow reserves n bytes if that needs no wait, and reports whether it did.
func (l *Limiter) allow(n int) bool {
	if l == nil {
		return true
	}
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	at := l.availableAfter(now, n)
	if at.After(now) {
		return false
	}
	l.availableAt = at
	return true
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
type rateExemption struct {
	replicatedBytes *atomic.Uint64
	initialBytes    uint64 // the initial value of replicatedBytes
	exemptedBytes   uint64
}

// chargeableBytes returns how many of n bytes the Limiter has to count.
func (l *rateExemption) chargeableBytes(n int) int {
	if l == nil {
		return n
	}
	exempt := min(uint64(n), 2*(l.replicatedBytes.Load()-l.initialBytes)-l.exemptedBytes)
	l.exemptedBytes += exempt
	return n - int(exempt)
}

// nextSnapshotDelayMax is how soon after an installation the leader sends another snapshot if its log has moved on meanwhile.
// It covers Raft's longest backoff.
const nextSnapshotDelayMax = 15 * time.Second

// downloadRate returns the follower's own limit for a snapshot, or nil. A follower that needs a snapshot right after another
// is slower than its group's writes. It leaves the limit to the sender, which knows their rate; see rateExemption.
func (t *Transport) downloadRate() *Limiter {
	installedAt := t.installedAt.Load()
	isOutpaced := installedAt != nil && time.Since(*installedAt) < nextSnapshotDelayMax
	if t.Retains || isOutpaced {
		return nil
	}
	return t.Rate
}
