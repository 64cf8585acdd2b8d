package metadata

import (
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// A node routes by its own replica of the metadata. That may be behind: the
// others do not wait for ever for a node that hangs or is cut off before they
// tell a client that its queue is declared. So a node routes only while it has
// the metadata leader's word that nothing is answered that it has not applied:
// a lease on its View. The leader keeps that word in visibility.
//
// While publishes use the lease it is renewed well before it ends, and costs them
// a look at the clock. When nothing was published for a while it is let go: a node
// at rest sends nothing, and the next publish waits for one answer of the leader.
// An answer that comes too late for a lease still tells who has waited since before
// the question: far from the leader publishes are slow, and go on.

const (
	// ViewLeaseTerm is what the metadata leader gives at once.
	ViewLeaseTerm = 500 * time.Millisecond
	// ViewLeaseRenew is how long after one question the next is asked, or as soon as
	// that is answered. A leader that was killed is replaced within what is left.
	ViewLeaseRenew = 150 * time.Millisecond
	// ViewLeaseIdle is how long a lease is renewed that nobody uses.
	ViewLeaseIdle = 5 * time.Second
)

// leaseNotRequired is ViewLease.until in a cluster whose level is below LevelViewLeases:
// nodes route without a lease, and confirm with the leader what they do not find.
const leaseNotRequired = math.MaxInt64

// ErrNoView ends the wait for a lease that cannot be had.
var ErrNoView = errors.New("no contact with the metadata leader")

// ViewLease is a node's lease on its View. Looking at it takes no lock: see holds.
type ViewLease struct {
	meta  *Replica
	epoch time.Time    // what durations below count from; they never go back
	until atomic.Int64 // nanoseconds, or leaseNotRequired
	used  atomic.Bool  // since keep last looked

	wake chan struct{} // to keep, cap 1: somebody waits

	mu            sync.Mutex
	renewing      bool               // keep runs
	cancelRequest context.CancelFunc // gives the question up that is being asked; may be nil
	requestSeq    uint64             // questions so far
	completedSeq  uint64             // the last of them that was answered, and the View was as new
	lastWaiterSeq uint64             // asked when the last one came who waits
	waiters       int
	lastResponse  time.Duration // when that answer came, or keep began
	responded     chan struct{} // closed and replaced with each answer
}

func newViewLease(m *Replica) *ViewLease {
	l := &ViewLease{meta: m, epoch: time.Now(), wake: make(chan struct{}, 1), responded: make(chan struct{})}
	l.until.Store(leaseNotRequired)
	return l
}

func (l *ViewLease) now() time.Duration { return time.Since(l.epoch) }

// enable makes leases count from now on.
func (l *ViewLease) enable() { l.until.CompareAndSwap(leaseNotRequired, 0) }

// Holds reports whether this node may route by the View that it has from now
// on: ask first, then load it. With sure, what is not in it is not there.
//
// A node that hangs after it has asked does no harm: whatever it is about to
// route had come before, while the View was good.
func (l *ViewLease) Holds() (ok, sure bool) {
	until := l.until.Load()
	if until == leaseNotRequired {
		return true, false
	}
	ok = int64(l.now()) < until
	return ok, ok
}

// Use is holds for a message that is to be routed: the lease is kept for the next.
func (l *ViewLease) Use() (ok, sure bool) {
	if !l.used.Load() { // most of the time it is, and the cache line stays shared
		l.used.Store(true)
	}
	return l.Holds()
}

// Await returns once this node may route what came before the call, with or
// without a lease: an answer to a question that was asked later says as much,
// however long it took. It gives up with ErrNoView when the leader has been silent
// for peer.AnswerDeadline, at once if that has passed.
func (l *ViewLease) Await(ctx context.Context) error { return l.await(ctx, true) }

// AwaitWithoutDeadline is Await that gives up only when ctx ends.
func (l *ViewLease) AwaitWithoutDeadline(ctx context.Context) error { return l.await(ctx, false) }

func (l *ViewLease) await(ctx context.Context, deadline bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.startRenewingLocked()
	arrivalSeq := l.requestSeq
	l.lastWaiterSeq = arrivalSeq
	l.waiters++
	defer func() { l.waiters-- }()
	for {
		if ok, _ := l.Holds(); ok || l.completedSeq > arrivalSeq {
			return nil
		}
		left := peer.AnswerDeadline
		if deadline {
			left += l.lastResponse - l.now()
		}
		if left <= 0 {
			return ErrNoView
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		l.waitForResponse(ctx, left)
	}
}

// startRenewingLocked has leases asked for, unless they already are. Runs with mu held.
func (l *ViewLease) startRenewingLocked() {
	if !l.renewing {
		l.renewing, l.lastResponse = true, l.now()
		go l.renewLoop() // ends when nobody has used the lease for a while
	}
}

// Held returns current metadata if the lease holds, without blocking. It has the lease kept, or
// asked for, so that the next call is likely to succeed.
func (m *Replica) Held() (meta.Current, bool) {
	ok, sure := m.Lease.Use()
	if sure {
		return meta.Certify(m.View()), true
	}
	if !ok {
		m.Lease.mu.Lock()
		m.Lease.startRenewingLocked()
		m.Lease.mu.Unlock()
	}
	return meta.Current{}, false
}

// Leased is Current for callers that come often, as with basic.get: it has the lease kept, under
// which the next call asks the leader nothing.
func (m *Replica) Leased(ctx context.Context) (meta.Current, error) {
	if c, ok := m.Held(); ok {
		return c, nil
	}
	return m.Current(ctx)
}

// waitForResponse waits for the next answer, with mu given up meanwhile.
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

// renewLoop asks for leases as long as they are used.
func (l *ViewLease) renewLoop() {
	lastUsed := l.now()
	for {
		start := l.now()
		err := l.renew()
		held, _ := l.Holds()
		l.mu.Lock()
		if l.used.Swap(false) || l.waiters > 0 {
			lastUsed = l.now()
		}
		idle := ViewLeaseIdle
		if err != nil { // the next publish must not wait for peer.AnswerDeadline anew
			idle = peer.AnswerDeadline + 2*peer.LookEvery
		}
		if l.now()-lastUsed >= idle || l.meta.stopped() {
			l.renewing = false
			l.mu.Unlock()
			return
		}
		requestNeeded := l.waiters > 0 && l.lastWaiterSeq >= l.completedSeq // somebody came after the last question was asked
		l.mu.Unlock()
		switch {
		case held:
			l.sleep(start+ViewLeaseRenew-l.now(), l.wake)
		case err != nil:
			l.sleep(peer.CallRetryMin, nil)
		case !requestNeeded:
			l.sleep(peer.CallRetryMin, l.wake)
		}
	}
}

// sleep waits, until it is woken up by somebody without a lease.
func (l *ViewLease) sleep(timeout time.Duration, woken <-chan struct{}) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			return
		case <-woken:
			if held, _ := l.Holds(); !held {
				return
			}
		}
	}
}

// renew asks the metadata leader once. The lease counts from before the
// question, which was before the leader looked whether it still leads. The question
// is not given up for being late: the next one would be no faster.
func (l *ViewLease) renew() error {
	ctx, cancel := context.WithTimeout(context.Background(), peer.ChangeWait)
	defer cancel()
	l.mu.Lock()
	l.requestSeq++
	seq := l.requestSeq
	l.cancelRequest = cancel
	l.mu.Unlock()
	sent := l.now()
	r, err := l.meta.peers.CallLeader(ctx, peer.CallReadIndex, mq.MetadataGroup, fields.AppendUint(nil, readLease))
	if err != nil {
		return err
	}
	p := fields.Read(r)
	index, term := p.Uint(), time.Duration(0)
	if p.More() {
		term = time.Duration(min(p.Uint(), uint64(ViewLeaseTerm.Milliseconds()))) * time.Millisecond
	}
	if p.Err() != nil {
		return p.Err()
	}
	applyCtx, stop := context.WithTimeout(context.Background(), peer.ChangeWait)
	defer stop()
	if err := l.meta.Await(applyCtx, index); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.completedSeq, l.lastResponse = seq, l.now()
	// A tenth is for clocks that do not run alike.
	if until := int64(sent + term/10*9); until > l.until.Load() {
		l.until.Store(until)
	}
	close(l.responded)
	l.responded = make(chan struct{})
	return nil
}

// LeaderChanged has a question asked again that an earlier metadata leader may
// never answer.
func (l *ViewLease) LeaderChanged() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cancelRequest != nil {
		l.cancelRequest()
	}
}
