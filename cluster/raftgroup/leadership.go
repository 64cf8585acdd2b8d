package raftgroup

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/await"
	"warren/cluster/transport"
)

// barrierRetry is the pause between two tries to pass the first entry of a new
// leader through the log.
const barrierRetry = 20 * time.Millisecond

// leadership tells the Machine when to lead and when to follow. Raft's edges
// only wake it: which term this node leads in is read from Raft, since edges
// come late, and a loss and a gain in a row look like nothing happened.
type leadership struct {
	group *Group
	woken chan struct{} // cap 1

	led      atomic.Uint64 // the term that the Machine leads in; 0: it follows
	since    atomic.Pointer[time.Time]
	restarts atomic.Uint64

	restart atomic.Pointer[restartReason]
}

// restartReason asks for a restart of the group's Raft in place.
type restartReason struct {
	why          string
	wipeLog      bool   // the log holds nothing that the newest snapshot does not, but for an uncommitted tail
	truncateFrom uint64 // if not 0, the log is deleted from this entry on; see errSuperseded
}

func (l *leadership) term() uint64 { return l.led.Load() }
func (l *leadership) wake()        { await.Wake(l.woken) }

// requestRestart makes the leadership goroutine restart Raft over the same stores.
func (l *leadership) requestRestart(r restartReason) {
	l.restart.CompareAndSwap(nil, &r)
	l.wake()
}

// drainNotifications keeps Raft's main loop from blocking on its edges.
func (l *leadership) drainNotifications(r *raftRun) {
	for {
		select {
		case <-r.notify:
			l.wake()
		case <-r.ended:
			return
		}
	}
}

// run owns the Machine's leadership until the group stops.
func (l *leadership) run(ctx context.Context) {
	for {
		select {
		case <-l.woken:
		case <-ctx.Done():
			l.follow()
			return
		}
		if why := l.restart.Swap(nil); why != nil {
			l.follow()
			l.group.restartInPlace(*why)
		}
		l.reconcile(ctx)
	}
}

// reconcile brings the Machine in line with Raft.
func (l *leadership) reconcile(ctx context.Context) {
	var refusedSince time.Time
	for {
		r := l.group.raft.Load()
		term, leads := r.leaderTerm()
		if led := l.led.Load(); led != 0 && (!leads || led != term) {
			l.follow()
		}
		if !leads || l.led.Load() == term || l.group.closing.Load() || l.restart.Load() != nil {
			return // whoever asks for a restart wakes run
		}
		index, err := l.barrier(ctx, r)
		if now, still := r.leaderTerm(); !still || now != term {
			continue // a term is led once: whatever the barrier said is history
		}
		if err == nil {
			// Followers that have begun just now know nothing that is committed, and
			// would hear it after CommitTimeout.
			r.transport.AnnounceCommit(transport.CommitNotice{Term: term, Index: index, EntryTerm: term})
			l.lead(term)
			continue
		}
		if errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			switch {
			case refusedSince.IsZero():
				refusedSince = time.Now()
			case time.Since(refusedSince) > l.group.transferStuckAfter():
				l.requestRestart(restartReason{why: "a leadership transfer is stuck"})
				return
			}
		}
		if !l.sleep(ctx, barrierRetry) {
			return
		}
	}
}

// barrier passes a no-op through the log and the Machine, and returns its index. It
// is Raft's Barrier but for its kind: being a command, it moves the applied index of
// every replica past the leader's first entry, which no Machine ever sees.
func (l *leadership) barrier(ctx context.Context, r *raftRun) (index uint64, err error) {
	var f raft.ApplyFuture // set once there is an answer
	err = r.awaitFuture(ctx, func() raft.Future {
		f = r.ApplyLog(raft.Log{}, proposeWaitMax)
		return f
	}, nil)
	if err != nil {
		return 0, err
	}
	return f.Index(), nil
}

func (l *leadership) sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

func (l *leadership) lead(term uint64) {
	l.group.log.Debug("became Raft leader", "term", term)
	now := time.Now()
	l.since.Store(&now)
	l.led.Store(term) // first, so that the Machine finds its lease in Lead
	l.group.machine.Lead(term)
}

func (l *leadership) follow() {
	if term := l.led.Swap(0); term != 0 {
		l.group.log.Debug("lost Raft leadership", "term", term)
		l.group.machine.Follow()
		l.group.CheckLeader()
	}
}

// leaderTerm reports the term that this node leads in. A term is led at most once,
// and terms only grow: the same term before and after means the state belongs to it.
func (r *raftRun) leaderTerm() (term uint64, ok bool) {
	if r == nil {
		return 0, false
	}
	term = r.CurrentTerm()
	ok = r.State() == raft.Leader
	return term, ok && r.CurrentTerm() == term
}
