package budget

import (
	"container/list"
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// Account counts the bytes that one component (a Holder) keeps in memory. It is safe for concurrent use, and
// takes a lock only while it is full or callers wait.
type Account struct {
	used, limit atomic.Int64
	share       atomic.Int64
	waiterCount atomic.Int32
	pressure    chan struct{}
	watched     atomic.Int64 // see Watch
	grown       chan struct{}
	fullSince   atomic.Pointer[time.Time] // when the account filled, or last released bytes while full; nil below the limit

	mu      sync.Mutex
	waiters list.List // of *waiter, in the order of arrival
}

type waiter struct {
	bytes   int64
	granted chan struct{}
}

// NewAccount returns an account that is not part of a Budget. It is for tests, and for subdividing another
// account's limit.
func NewAccount(limit int64) *Account {
	a := &Account{}
	a.init(limit)
	return a
}

func (a *Account) init(limit int64) {
	a.pressure, a.grown = make(chan struct{}, 1), make(chan struct{}, 1)
	a.watched.Store(math.MaxInt64)
	a.limit.Store(limit)
	a.share.Store(limit)
}

// Limit returns the number of bytes at which the account is full.
func (a *Account) Limit() int64 {
	if a == nil {
		return math.MaxInt64
	}
	return a.limit.Load()
}

// SetLimit changes the limit, which must be positive.
func (a *Account) SetLimit(limit int64) { a.resize(limit, limit) }

// Share returns the limit that applies while the node has memory to spare. The backstop must only slow clients down, so
// a holder that refuses or drops something decides by Share instead of Limit.
func (a *Account) Share() int64 {
	if a == nil {
		return math.MaxInt64
	}
	return a.share.Load()
}

func (a *Account) resize(share, limit int64) {
	a.share.Store(share)
	if a.limit.Swap(limit) == limit {
		return
	}
	if a.Used() < limit {
		a.recordProgress()
	}
	a.admitWaiters()
	a.signalPressure()
}

// Used returns the bytes that are reserved.
func (a *Account) Used() int64 {
	if a == nil {
		return 0
	}
	return a.used.Load()
}

// Waiting returns the number of callers that wait for space.
func (a *Account) Waiting() int {
	if a == nil {
		return 0
	}
	return int(a.waiterCount.Load())
}

// Full reports whether Reserve would wait.
func (a *Account) Full() bool { return a.Used() >= a.Limit() || a.Waiting() > 0 }

// UnderPressure reports whether three quarters of the limit are in use. A holder that can free memory by
// itself starts doing so at that point, so that the account seldom fills.
func (a *Account) UnderPressure() bool { return a.Used() > a.Limit()/4*3 }

// Pressure returns a channel that is signaled when a reservation leaves the account UnderPressure. It
// supports only one receiver.
func (a *Account) Pressure() <-chan struct{} {
	if a == nil {
		return nil
	}
	return a.pressure
}

func (a *Account) signalPressure() {
	if a.UnderPressure() {
		a.recordFull()
		select {
		case a.pressure <- struct{}{}:
		default:
		}
	}
}

// Watch makes Add signal Grown while more than bytes are in use, whatever the limit is.
func (a *Account) Watch(bytes int64) { a.watched.Store(bytes) }

// Grown returns the channel of Watch. It supports only one receiver.
func (a *Account) Grown() <-chan struct{} {
	if a == nil {
		return nil
	}
	return a.grown
}

// Stalled returns for how long the account has been at its limit without a Release.
func (a *Account) Stalled() time.Duration {
	if a.Used() < a.Limit() {
		return 0
	}
	a.recordFull() // a Release may have raced with the reservation that filled the account
	if since := a.fullSince.Load(); since != nil {
		return time.Since(*since)
	}
	return 0
}

func (a *Account) recordFull() {
	if a.Used() >= a.Limit() && a.fullSince.Load() == nil {
		a.fullSince.CompareAndSwap(nil, new(time.Now()))
	}
}

// recordProgress resets the duration that Stalled reports. Below the limit it costs one atomic load.
func (a *Account) recordProgress() {
	if a.fullSince.Load() != nil {
		a.fullSince.Store(nil)
		a.recordFull()
	}
}

// Add reserves bytes even if the account is full. It is for bytes that are in memory already, and whose
// producer checks Full or calls WaitForSpace.
func (a *Account) Add(bytes int64) {
	if a == nil {
		return
	}
	if a.used.Add(bytes) > a.watched.Load() {
		select {
		case a.grown <- struct{}{}:
		default:
		}
	}
	a.signalPressure()
}

// Release returns reserved bytes.
func (a *Account) Release(bytes int64) {
	if a == nil || bytes == 0 {
		return
	}
	used := a.used.Add(-bytes)
	a.recordProgress()
	if used < a.limit.Load() && a.waiterCount.Load() > 0 {
		a.admitWaiters()
	}
}

// Adjust changes a holder's reservation from *reserved to bytes, with Add or Release, and updates *reserved.
func (a *Account) Adjust(reserved *int64, bytes int64) {
	if bytes > *reserved {
		a.Add(bytes - *reserved)
	} else {
		a.Release(*reserved - bytes)
	}
	*reserved = bytes
}

// TryReserve reserves bytes unless the account is full.
func (a *Account) TryReserve(bytes int64) bool {
	return a == nil || a.waiterCount.Load() == 0 && a.addIfBelowLimit(bytes)
}

func (a *Account) addIfBelowLimit(bytes int64) bool {
	for used := a.used.Load(); used < a.limit.Load(); used = a.used.Load() {
		if a.used.CompareAndSwap(used, used+bytes) {
			a.signalPressure()
			return true
		}
	}
	return false
}

// Reserve waits until the account is below its limit, and reserves bytes. Callers are served in the order of
// arrival. To avoid a deadlock, a caller must not hold bytes of this account that it releases only after
// Reserve returns.
func (a *Account) Reserve(ctx context.Context, bytes int64) error {
	if a.TryReserve(bytes) {
		return nil
	}
	w := &waiter{bytes, make(chan struct{})}
	a.mu.Lock()
	element := a.waiters.PushBack(w)
	a.waiterCount.Add(1)
	a.admitWaitersLocked() // a Release since TryReserve may have seen no waiter
	a.mu.Unlock()
	select {
	case <-w.granted:
		return nil
	case <-ctx.Done():
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	select {
	case <-w.granted:
		return nil
	default:
		a.waiters.Remove(element)
		a.waiterCount.Add(-1)
		return ctx.Err()
	}
}

// WaitForSpace waits like Reserve, but reserves nothing. All such callers may continue at once, so each must
// add only a small amount before it waits again.
func (a *Account) WaitForSpace(ctx context.Context) error { return a.Reserve(ctx, 0) }

// WithSpace waits until the account has space, and calls produce, which is expected to add roughly the given
// number of bytes to the account. Those bytes are reserved during the call so that other callers keep
// waiting. The reservation is skipped for at most unreservedBytesMax bytes if the account is not full.
func (a *Account) WithSpace(ctx context.Context, bytes int64, produce func()) error {
	if bytes > unreservedBytesMax || a.Full() {
		if err := a.Reserve(ctx, bytes); err != nil {
			return err
		}
		defer a.Release(bytes)
	}
	produce()
	return nil
}

// unreservedBytesMax is how far each concurrent caller of WithSpace can exceed the limit.
const unreservedBytesMax = 16 << 10

func (a *Account) admitWaiters() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.admitWaitersLocked()
}

func (a *Account) admitWaitersLocked() {
	for first := a.waiters.Front(); first != nil; first = a.waiters.Front() {
		w := first.Value.(*waiter)
		if !a.addIfBelowLimit(w.bytes) {
			return
		}
		a.waiters.Remove(first)
		a.waiterCount.Add(-1)
		close(w.granted)
	}
}
