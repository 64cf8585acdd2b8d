package transport

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"warren/cluster/await"
)

// Limiter holds back what a node moves in bulk. Who takes more than there is
// waits for it; the order of those who wait is that of their takes. A nil Limiter has no limit.
type Limiter struct {
	BytesPerSecond int64

	mu          sync.Mutex
	availableAt time.Time // by when all that was taken has flowed in
}

// wait waits until n bytes may be moved.
func (l *Limiter) wait(ctx context.Context, n int) error {
	if l == nil || n == 0 {
		return nil
	}
	now := time.Now()
	l.mu.Lock()
	l.availableAt = l.timeFor(now, n)
	delay := l.availableAt.Sub(now)
	l.mu.Unlock()
	if delay > 0 && !await.For(ctx, delay) {
		return ctx.Err()
	}
	return nil
}

// allow takes n bytes if nobody has to wait for them.
func (l *Limiter) allow(n int) bool {
	if l == nil {
		return true
	}
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	at := l.timeFor(now, n)
	if at.After(now) {
		return false
	}
	l.availableAt = at
	return true
}

// timeFor is by when n more bytes have flowed in. At most burst of what
// nobody took in the past counts. The lock is held.
func (l *Limiter) timeFor(now time.Time, n int) time.Time {
	from := l.availableAt
	if earliest := now.Add(-burst); from.Before(earliest) {
		from = earliest
	}
	return from.Add(time.Duration(float64(n) / float64(l.BytesPerSecond) * float64(time.Second)))
}

// burst is for how long a limiter gathers what nobody takes.
const burst = 50 * time.Millisecond

// allowance exempts a snapshot's transfer from the Limiter by twice the bytes that its group replicates
// meanwhile. The follower then gains on a stream of any rate, and each further snapshot that it needs
// is less than half as large as the one before.
type allowance struct {
	replicated *atomic.Uint64
	start      uint64 // of replicated
	spent      uint64
}

// charge returns how many of n bytes the Limiter has to count.
func (l *allowance) charge(n int) int {
	if l == nil {
		return n
	}
	free := min(uint64(n), 2*(l.replicated.Load()-l.start)-l.spent)
	l.spent += free
	return n - int(free)
}
