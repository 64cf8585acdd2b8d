package metadata

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/elapsed"
	"warren/mq"
)

// A node routes with its own replica of the metadata, which may be stale: the leader does not wait
// indefinitely for a stalled or partitioned node before it acknowledges a declaration. A node therefore
// routes only while it holds a lease on its View, which guarantees that the leader acknowledges no change
// that the node has not applied. The visibility type enforces this on the leader.
//
// While publishes use the lease, it is renewed well before it expires, and costs them one clock read. An
// unused lease lapses, so that an idle node sends nothing; the next publish then waits for one response. A
// response that arrives too late to grant a lease still releases the callers that began waiting before the
// request. Publishes far from the leader are therefore slow, but make progress.
//
// Routing also starts a message's TTL or delay, so the lease does not hold while the node's clock is unchecked.

const (
	// ViewLeaseTerm is the duration of one lease.
	ViewLeaseTerm = 500 * time.Millisecond
	// ViewLeaseRenewInterval is the interval between renewals while the lease is valid. The remainder of the
	// term is long enough to replace a killed leader. Without a valid lease, the next request may be sent at
	// once.
	ViewLeaseRenewInterval = 150 * time.Millisecond
	// ViewLeaseIdleTimeout is how long an unused lease is still renewed.
	ViewLeaseIdleTimeout = 5 * time.Second
)

// ErrNoView is returned when a lease cannot be obtained in time.
var ErrNoView = errors.New("no contact with the metadata leader")

// ViewLease is a node's lease on its View. Checking it takes no lock: see Check.
type ViewLease struct {
	meta         *Replica
	epoch        elapsed.Instant // origin of validUntil
	validUntil   atomic.Int64    // nanoseconds since epoch
	usedRecently atomic.Bool     // the lease has been used since renewLoop last checked

	wake chan struct{} // cap 1; wakes renewLoop for a waiter

	mu            sync.Mutex
	renewing      bool               // renewLoop is running
	cancelRequest context.CancelFunc // cancels the pending request; may be nil
	requestSeq    uint64             // number of requests sent
	completedSeq  uint64             // latest request whose response the View has caught up with
	lastWaiterSeq uint64             // requestSeq when the latest waiter arrived
	waiters       int
	lastResponse  time.Time     // time of the latest response, or of the start of renewLoop
	lastPause     time.Time     // when a waiter last found the disks paused
	responded     chan struct{} // closed and replaced with each response
}

func newViewLease(m *Replica) *ViewLease {
	return &ViewLease{meta: m, epoch: elapsed.Now(), wake: make(chan struct{}, 1), responded: make(chan struct{})}
}

// now reads the lease's clock, which counts anything that may have been a suspension. Timeouts use the monotonic clock
// instead, so that a step of the wall clock fails no publish.
func (l *ViewLease) now() time.Duration { return elapsed.MaxSince(l.epoch) }

// Check reports whether this node may route with its View, which the caller must load after the call. An object missing from that View does not exist.
//
// A stall after the call is harmless: the message being routed arrived earlier, while the View was valid.
func (l *ViewLease) Check() bool {
	return int64(l.now()) < l.validUntil.Load() && l.meta.clock.IsChecked()
}

// CheckAndKeepAlive returns the same result as Check, and marks the lease as used, so that a running
// renewLoop keeps renewing it. It is called before a message is routed.
func (l *ViewLease) CheckAndKeepAlive() bool {
	if !l.usedRecently.Load() { // usually set already; skipping the store keeps the cache line shared
		l.usedRecently.Store(true)
	}
	return l.Check()
}

// Await blocks until this node may route messages received before the call. That requires a lease, or a
// response of any latency to a request sent after the call. It returns ErrNoView once the leader has not
// responded for peer.ResponseTimeout, immediately if that time has already passed.
func (l *ViewLease) Await(ctx context.Context) error { return l.await(ctx, true) }

// AwaitWithoutDeadline is like Await, but fails only when ctx is done.
func (l *ViewLease) AwaitWithoutDeadline(ctx context.Context) error { return l.await(ctx, false) }

func (l *ViewLease) await(ctx context.Context, withDeadline bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.startRenewingLocked()
	arrivalSeq := l.requestSeq
	l.lastWaiterSeq = arrivalSeq
	l.waiters++
	defer func() { l.waiters-- }()
	for {
		if l.Check() || l.completedSeq > arrivalSeq {
			return nil
		}
		remaining := peer.ResponseTimeout
		if withDeadline {
			remaining -= time.Since(l.deadlineStartLocked())
		}
		if remaining <= 0 {
			return ErrNoView
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		l.waitForResponse(ctx, min(remaining, peer.DeadlineCheckInterval))
	}
}

// deadlineStartLocked returns the time from which peer.ResponseTimeout counts.
func (l *ViewLease) deadlineStartLocked() time.Time {
	if l.meta.peers.DisksPaused(mq.MetadataGroup) {
		l.lastPause = time.Now()
	}
	if l.lastPause.After(l.lastResponse) {
		return l.lastPause
	}
	return l.lastResponse
}

// Silence returns how long this node has tried in vain to renew the lease.
func (l *ViewLease) Silence() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.renewing {
		return 0
	}
	return time.Since(l.lastResponse)
}

func (l *ViewLease) startRenewingLocked() {
	if !l.renewing {
		l.renewing, l.lastResponse = true, time.Now()
		go l.renewLoop() // exits when the lease has been unused for a while
	}
}

// Held returns current metadata if this node has a valid lease, and false otherwise. Unlike Current and
// Leased, it never blocks. It requests or renews the lease in the background, so that the next call is likely
// to succeed.
func (m *Replica) Held() (meta.Current, bool) {
	if m.Lease.CheckAndKeepAlive() {
		return meta.Certify(m.View()), true
	}

	m.Lease.mu.Lock()
	defer m.Lease.mu.Unlock()
	m.Lease.startRenewingLocked()
	return meta.Current{}, false
}

// Leased returns current metadata, and asks the leader if this node has no valid lease. Unlike Current, it
// also requests or renews the lease, so that the next call needs no request to the leader. It is meant for
// frequent callers such as basic.get.
func (m *Replica) Leased(ctx context.Context) (meta.Current, error) {
	if c, ok := m.Held(); ok {
		return c, nil
	}
	return m.Current(ctx)
}

// waitForResponse waits for the next response. It releases mu while waiting.
func (l *ViewLease) waitForResponse(ctx context.Context, timeout time.Duration) {
	responded := l.responded
	l.mu.Unlock()
	defer l.mu.Lock()
	select {
	case l.wake <- struct{}{}:
	default:
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-responded:
	case <-timer.C:
	case <-ctx.Done():
	}
}

func (l *ViewLease) renewLoop() {
	lastUsed := time.Now()
	for {
		start := time.Now()
		err := l.renew()
		valid := l.Check()
		l.mu.Lock()
		if l.usedRecently.Swap(false) || l.waiters > 0 {
			lastUsed = time.Now()
		}
		idleTimeout := ViewLeaseIdleTimeout
		if err != nil { // keep trying, so that the next publish fails at once instead of waiting for another peer.ResponseTimeout
			idleTimeout = peer.ResponseTimeout + 2*peer.DeadlineCheckInterval
		}
		if time.Since(lastUsed) >= idleTimeout || l.meta.isStopped() {
			l.renewing = false
			l.mu.Unlock()
			return
		}
		requestNeeded := l.waiters > 0 && l.lastWaiterSeq >= l.completedSeq // a waiter arrived after the last request was sent
		l.mu.Unlock()
		switch {
		case valid:
			l.sleep(ViewLeaseRenewInterval-time.Since(start), l.wake)
		case err != nil:
			l.sleep(peer.CallRetryMin, nil)
		case !requestNeeded:
			l.sleep(peer.CallRetryMin, l.wake)
		}
	}
}

// sleep waits until the timeout has passed, or until wake receives a value while the lease is not valid.
func (l *ViewLease) sleep(timeout time.Duration, wake <-chan struct{}) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			return
		case <-wake:
			if !l.Check() {
				return
			}
		}
	}
}

// renew sends one lease request. The lease is measured from before the request, and so from before the leader
// verified its leadership. A slow request is not abandoned, because the next would be no faster.
func (l *ViewLease) renew() error {
	ctx, cancel := context.WithTimeout(context.Background(), peer.ChangeWait)
	defer cancel()
	l.mu.Lock()
	l.requestSeq++
	seq := l.requestSeq
	l.cancelRequest = cancel
	l.mu.Unlock()
	sentAt := l.now()
	granted, err := leaseCall.Send(ctx, l.meta.peers.ToMetadata(), struct{}{})
	if err != nil {
		return err
	}
	term := time.Duration(min(granted.termMs, uint64(ViewLeaseTerm.Milliseconds()))) * time.Millisecond
	applyCtx, stop := context.WithTimeout(context.Background(), peer.ChangeWait)
	defer stop()
	if err := l.meta.Await(applyCtx, granted.index); err != nil {
		return err
	}
	if err := l.meta.clock.AwaitCheck(applyCtx); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.completedSeq, l.lastResponse = seq, time.Now()
	// Reserve a tenth for clock drift.
	if until := int64(sentAt + term/10*9); until > l.validUntil.Load() {
		l.validUntil.Store(until)
	}
	close(l.responded)
	l.responded = make(chan struct{})
	return nil
}

// LeaderChanged cancels the pending request, to which the previous leader may never respond, so that it is
// retried.
func (l *ViewLease) LeaderChanged() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cancelRequest != nil {
		l.cancelRequest()
	}
}
