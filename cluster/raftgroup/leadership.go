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

// barrierRetry is the delay between attempts to commit a new leader's barrier.
const barrierRetry = 20 * time.Millisecond

// leadership calls the Machine's Lead and Follow. It uses Raft's notifications only as wake-ups, and reads
// the actual state from Raft, because notifications arrive late, and losing and regaining leadership would
// look like no change.
type leadership struct {
	group  *Group
	wakeup chan struct{} // cap 1

	leadingTerm  atomic.Uint64 // the term in which the Machine leads; 0 if it follows
	leadingSince atomic.Pointer[time.Time]
	restarts     atomic.Uint64

	pendingRestart atomic.Pointer[restartReason]
}

// restartReason is a request to restart the group's Raft in place.
type restartReason struct {
	description  string
	wipeLog      bool   // the newest snapshot covers the log, except for an uncommitted tail
	truncateFrom uint64 // if not 0, the log is deleted from this entry on; see errSameTermConflict
}

func (l *leadership) term() uint64 { return l.leadingTerm.Load() }
func (l *leadership) wake()        { await.Wake(l.wakeup) }

// requestRestart makes the leadership goroutine restart Raft on the same stores.
func (l *leadership) requestRestart(r restartReason) {
	l.pendingRestart.CompareAndSwap(nil, &r)
	l.wake()
}

// drainNotifications keeps Raft's main loop from blocking on its NotifyCh.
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
		case <-l.wakeup:
		case <-ctx.Done():
			l.follow()
			return
		}
		if reason := l.pendingRestart.Swap(nil); reason != nil {
			l.follow()
			l.group.restartInPlace(*reason)
		}
		l.reconcile(ctx)
	}
}

// reconcile brings the Machine's role in line with Raft's.
func (l *leadership) reconcile(ctx context.Context) {
	var rejectedSince time.Time
	for {
		r := l.group.raft.Load()
		term, leads := r.leaderTerm()
		if machineTerm := l.leadingTerm.Load(); machineTerm != 0 && (!leads || machineTerm != term) {
			l.follow()
		}
		if !leads || l.leadingTerm.Load() == term || l.group.closing.Load() || l.pendingRestart.Load() != nil {
			return // requestRestart wakes run
		}
		index, err := l.commitBarrier(ctx, r)
		if currentTerm, stillLeads := r.leaderTerm(); !stillLeads || currentTerm != term {
			continue // this node cannot lead that term again, so the barrier's result is obsolete
		}
		if err == nil {
			// Followers that have just started have no commit index, and would otherwise get it only after
			// CommitTimeout. A spare one needs the entry first.
			r.transport.SkipDelay()
			r.transport.AnnounceCommit(transport.CommitNotice{Term: term, Index: index, EntryTerm: term})
			l.lead(term)
			continue
		}
		if errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			switch {
			case rejectedSince.IsZero():
				rejectedSince = time.Now()
			case time.Since(rejectedSince) > l.group.transferStuckAfter():
				l.requestRestart(restartReason{description: "a leadership transfer is stuck"})
				return
			}
		}
		if !l.sleep(ctx, barrierRetry) {
			return
		}
	}
}

// commitBarrier commits and applies a no-op, and returns its index. Unlike Raft's Barrier, the no-op is a command
// entry. It therefore advances the applied index of every replica past the entry that Raft appends for a new
// leader, which is never passed to the FSM.
func (l *leadership) commitBarrier(ctx context.Context, r *raftRun) (index uint64, err error) {
	var f raft.ApplyFuture // valid only after a result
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
	l.group.first.recordLead(term)
	now := time.Now()
	l.leadingSince.Store(&now)
	l.leadingTerm.Store(term) // first, so that the Machine has its lease in Lead
	l.group.machine.Lead(term)
}

func (l *leadership) follow() {
	if term := l.leadingTerm.Swap(0); term != 0 {
		l.group.log.Debug("lost Raft leadership", "term", term)
		l.group.machine.Follow()
		l.group.CheckLeader()
	}
}

// leaderTerm returns the term in which this node leads. A term is led at most once and terms only grow, so if
// the term is the same before and after reading the state, the state belongs to it.
func (r *raftRun) leaderTerm() (term uint64, ok bool) {
	if r == nil {
		return 0, false
	}
	term = r.CurrentTerm()
	ok = r.State() == raft.Leader
	return term, ok && r.CurrentTerm() == term
}
