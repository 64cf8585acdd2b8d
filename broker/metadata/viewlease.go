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

// viewFree is ViewLease.until in a cluster whose level is below LevelViewLeases:
// nodes route without a lease, and confirm with the leader what they do not find.
const viewFree = math.MaxInt64

// ErrNoView ends the wait for a lease that cannot be had.
var ErrNoView = errors.New("no contact with the metadata leader")

// ViewLease is a node's lease on its View. Looking at it takes no lock: see holds.
type ViewLease struct {
	meta  *Replica
	epoch time.Time    // what durations below count from; they never go back
	until atomic.Int64 // nanoseconds, or viewFree
	used  atomic.Bool  // since keep last looked

	wake chan struct{} // to keep, cap 1: somebody waits

	mu       sync.Mutex
	keeping  bool               // keep runs
	hangUp   context.CancelFunc // gives the question up that is being asked; may be nil
	asked    uint64             // questions so far
	answered uint64             // the last of them that was answered, and the View was as new
	wanted   uint64             // asked when the last one came who waits
	waiting  int
	heard    time.Duration // when that answer came, or keep began
	moved    chan struct{} // closed and replaced with each answer
}

func newViewLease(m *Replica) *ViewLease {
	l := &ViewLease{meta: m, epoch: time.Now(), wake: make(chan struct{}, 1), moved: make(chan struct{})}
	l.until.Store(viewFree)
	return l
}

func (l *ViewLease) now() time.Duration { return time.Since(l.epoch) }

// require makes leases count from now on.
func (l *ViewLease) require() { l.until.CompareAndSwap(viewFree, 0) }

// Holds reports whether this node may route by the View that it has from now
// on: ask first, then load it. With sure, what is not in it is not there.
//
// A node that hangs after it has asked does no harm: whatever it is about to
// route had come before, while the View was good.
func (l *ViewLease) Holds() (ok, sure bool) {
	until := l.until.Load()
	if until == viewFree {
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
	l.startKeeping()
	came := l.asked
	l.wanted = came
	l.waiting++
	defer func() { l.waiting-- }()
	for {
		if ok, _ := l.Holds(); ok || l.answered > came {
			return nil
		}
		left := peer.AnswerDeadline
		if deadline {
			left += l.heard - l.now()
		}
		if left <= 0 {
			return ErrNoView
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		l.pause(ctx, left)
	}
}

// startKeeping has leases asked for, unless they already are. Runs with mu held.
func (l *ViewLease) startKeeping() {
	if !l.keeping {
		l.keeping, l.heard = true, l.now()
		go l.keep() // ends when nobody has used the lease for a while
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
		m.Lease.startKeeping()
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

// pause waits for the next answer, with mu given up meanwhile.
func (l *ViewLease) pause(ctx context.Context, most time.Duration) {
	moved := l.moved
	l.mu.Unlock()
	defer l.mu.Lock()
	select {
	case l.wake <- struct{}{}:
	default:
	}
	over := time.NewTimer(most)
	defer over.Stop()
	select {
	case <-moved:
	case <-over.C:
	case <-ctx.Done():
	}
}

// keep asks for leases as long as they are used.
func (l *ViewLease) keep() {
	needed := l.now()
	for {
		asked := l.now()
		err := l.renew()
		held, _ := l.Holds()
		l.mu.Lock()
		if l.used.Swap(false) || l.waiting > 0 {
			needed = l.now()
		}
		idle := ViewLeaseIdle
		if err != nil { // the next publish must not wait for peer.AnswerDeadline anew
			idle = peer.AnswerDeadline + 2*peer.LookEvery
		}
		if l.now()-needed >= idle || l.meta.stopped() {
			l.keeping = false
			l.mu.Unlock()
			return
		}
		open := l.waiting > 0 && l.wanted >= l.answered // somebody came after the last question was asked
		l.mu.Unlock()
		switch {
		case held:
			l.rest(asked+ViewLeaseRenew-l.now(), l.wake)
		case err != nil:
			l.rest(peer.CallRetryMin, nil)
		case !open:
			l.rest(peer.CallRetryMin, l.wake)
		}
	}
}

// rest waits, until it is woken up by somebody without a lease.
func (l *ViewLease) rest(most time.Duration, woken <-chan struct{}) {
	over := time.NewTimer(most)
	defer over.Stop()
	for {
		select {
		case <-over.C:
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
	l.asked++
	question := l.asked
	l.hangUp = cancel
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
	applying, stop := context.WithTimeout(context.Background(), peer.ChangeWait)
	defer stop()
	if err := l.meta.Await(applying, index); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.answered, l.heard = question, l.now()
	// A tenth is for clocks that do not run alike.
	if until := int64(sent + term/10*9); until > l.until.Load() {
		l.until.Store(until)
	}
	close(l.moved)
	l.moved = make(chan struct{})
	return nil
}

// LeaderChanged has a question asked again that an earlier metadata leader may
// never answer.
func (l *ViewLease) LeaderChanged() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.hangUp != nil {
		l.hangUp()
	}
}
