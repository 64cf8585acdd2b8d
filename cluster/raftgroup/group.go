package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/await"
	"warren/cluster/transport"
	"warren/storage/vfs"
)

const (
	// proposeWaitMax is how long Propose waits for queue capacity before it fails.
	proposeWaitMax = time.Second
	// configWaitMax limits a membership change. Zero would wait forever while an earlier change is
	// uncommitted.
	configWaitMax = 10 * time.Second
)

// Errors of a Group that callers test for.
var (
	// ErrClosed means that the group is closed, or is being restarted in place.
	ErrClosed = errors.New("group is closed")
	// ErrTransferTried means that leadership was already offered to the peer in this term. See transferLog.
	ErrTransferTried = errors.New("leadership was already offered to this peer in this term")
)

// Group is one Raft group on this node: its log, its Machine and its leadership state. It is safe for
// concurrent use.
type Group struct {
	gid     uint64
	opts    Options
	env     Environment
	log     *slog.Logger
	machine Machine

	stores     *groupStores
	fsm        *fsm
	proposals  *proposals
	leadership *leadership

	raft atomic.Pointer[raftRun] // nil while closed or between two runs

	health      transport.Health
	reloadMu    sync.Mutex            // held from reading Raft's reloadable config to changing it
	damageCause atomic.Pointer[error] // why health is Damaged or LogLost
	rebuilt     atomic.Bool           // a rebuild has completed since the group was opened
	wipePending atomic.Bool           // the log contradicts an installed snapshot; cleared when Raft is restarted

	proposeMu   sync.Mutex // keeps proposals in the order of their ApplyLog calls
	closing     atomic.Bool
	stop        <-chan struct{} // closed by cancel
	cancel      context.CancelFunc
	work        sync.WaitGroup // all goroutines except those of proposals and of runs
	logGrown    chan struct{}  // cap 1: a snapshot is due
	leaderCheck chan struct{}  // cap 1: the group may need a leader
	turnCheck   chan struct{}  // cap 1: a voter has lost its turn in an election

	first      firstElection
	transfers  transferLog
	stall      stallClock
	committed  committedMark
	history    history
	snapshots  snapshotCounters
	growthTurn growthTurn

	reclaiming      atomic.Bool         // a request is in reclaimRequests, or is being served
	reclaimRequests chan reclaimRequest // cap 1
	shortage        shortageState
}

// Server is a member of a group.
type Server struct {
	ID    string
	Voter bool
}

// Stats is a snapshot of a group's state and counters.
type Stats struct {
	Group              uint64
	State              string // Leader, Follower, Candidate or Shutdown
	Term               uint64
	Leader             string
	LastIndex          uint64
	CommitIndex        uint64
	AppliedIndex       uint64
	FirstIndex         uint64
	SnapshotIndex      uint64
	Snapshots          uint64 // taken since the start
	SnapshotErrors     uint64
	SnapshotBytes      int64  // size of the newest one, without linked files
	BytesSinceSnapshot int64  // bytes of the entries applied since the newest snapshot
	Proposals          uint64 // passed to Raft since the start
	ProposalErrors     uint64
	CommitLatency      time.Duration // of the newest proposal
	Restarts           uint64        // of this group's Raft, in place
	LastContact        time.Time
	LogBytes           int64         // size of the log file, or of the group's entries in the WAL
	CachedBytes        int64         // of entries that are in memory
	Appends            uint64        // to the log, since the start
	AppendTime         time.Duration // their total, including the syncs
}

// ID returns the group's number. The metadata group is 0.
func (g *Group) ID() uint64 { return g.gid }

// Propose appends data to the group's log. done is called exactly once, in proposal order, on a single
// goroutine other than the caller's, and must not block. An error means that the outcome is unknown or that
// this node is not the leader; the caller then retries through the current leader. data must not be empty,
// and is owned by the log from now on. Propose blocks for at most about a second, while Raft's queue is full.
func (g *Group) Propose(data []byte, done func(result any, err error)) {
	if len(data) == 0 {
		panic("cluster: an empty proposal is a no-op, which machines never see")
	}
	g.proposeMu.Lock()
	defer g.proposeMu.Unlock()
	var f raft.ApplyFuture
	r := g.raft.Load()
	switch {
	case r == nil:
		f = failedApply{ErrClosed}
	case r.State() != raft.Leader: // saves a round trip through Raft's main loop
		f = failedApply{raft.ErrNotLeader}
	case !g.proposals.waitForCapacity(proposeWaitMax):
		f = failedApply{raft.ErrEnqueueTimeout}
	default:
		f = g.submit(r, data)
	}
	g.proposals.push(proposal{future: f, done: done, proposedAt: time.Now()})
}

// spaceReserver is a log that can check in advance whether an entry fits. The WAL does not implement it.
type spaceReserver interface{ Reserve(data []byte) error }

// submit passes a proposal to Raft. Raft steps down if its log rejects an entry, so that a replica with free
// space can lead. A sole voter has no successor, so submit rejects a proposal that does not fit before Raft
// sees it.
func (g *Group) submit(r *raftRun, data []byte) raft.ApplyFuture {
	if log, ok := g.stores.log.(spaceReserver); ok && len(r.voters()) == 1 {
		if err := log.Reserve(data); err != nil {
			return failedApply{err}
		}
	}
	return r.submit(data)
}

// failedApply is the future of a proposal that never reached Raft.
type failedApply struct{ err error }

func (f failedApply) Error() error  { return f.err }
func (f failedApply) Response() any { return nil }
func (f failedApply) Index() uint64 { return 0 }

// Lease reports whether this node leads, and a quorum responded so recently that no other node can have been
// elected. A leader may deliver messages while it has the lease.
func (g *Group) Lease() bool {
	r := g.raft.Load()
	if r == nil || r.State() != raft.Leader {
		return false
	}
	term := r.CurrentTerm()
	if term != g.leadership.term() {
		g.leadership.wake() // the Machine is not leading yet, or the term changed without a notification
		return false
	}
	window := transport.FractionOf(g.env.Heartbeat, transport.LeaseFraction)
	state := r.transport.Lease(term, r.voters(), g.env.Node, window)
	if state == transport.LeaseDoubted {
		r.verify() // its heartbeats renew the lease at once, so that a step of the clock costs one round trip
	}
	return state == transport.LeaseHeld
}

// AppliedIndex returns the index of the newest entry that the Machine has applied.
func (g *Group) AppliedIndex() uint64 { return g.fsm.applied.Load() }

// WaitApplied waits until the Machine has applied the entry at index.
func (g *Group) WaitApplied(ctx context.Context, index uint64) error {
	for {
		applied, changed := g.fsm.watch()
		if applied >= index {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("wait for index %d of group %d (applied %d): %w", index, g.gid, applied, ctx.Err())
		case <-g.stop:
			return ErrClosed
		}
	}
}

// CommitIndex returns the newest index that this node knows to be committed. That may be a no-op, which
// followers apply later than the entry before it. To wait for an entry on all nodes, use the entry's own
// index.
func (g *Group) CommitIndex() uint64 {
	if r := g.raft.Load(); r != nil {
		return max(r.CommitIndex(), r.pacer.Committed.Load())
	}
	return 0
}

// LastIndex returns the newest index in this node's log, committed or not.
func (g *Group) LastIndex() uint64 {
	if r := g.raft.Load(); r != nil {
		return r.LastIndex()
	}
	return 0
}

// Term returns this node's current term.
func (g *Group) Term() uint64 {
	if r := g.raft.Load(); r != nil {
		return r.CurrentTerm()
	}
	return 0
}

// Leader returns the leader known to this node, and this node's term.
func (g *Group) Leader() (id string, term uint64, ok bool) {
	r := g.raft.Load()
	if r == nil {
		return "", 0, false
	}
	_, leader := r.LeaderWithID()
	return string(leader), r.CurrentTerm(), leader != ""
}

// LeadingTerm returns the term of the last Machine.Lead call, unless Follow was called since.
func (g *Group) LeadingTerm() (term uint64, ok bool) {
	term = g.leadership.term()
	return term, term != 0
}

// LeadershipDuration returns how long the Machine has led, or 0 if it follows.
func (g *Group) LeadershipDuration() time.Duration {
	if since := g.leadership.leadingSince.Load(); since != nil && g.leadership.term() != 0 {
		return time.Since(*since)
	}
	return 0
}

// LastContact returns the time of the last contact with the group's leader.
func (g *Group) LastContact() time.Time {
	if r := g.raft.Load(); r != nil {
		return r.LastContact()
	}
	return time.Time{}
}

// LeaderlessFor returns how long this node has neither led the group nor had contact with a leader or a candidate that
// it voted for.
func (g *Group) LeaderlessFor() time.Duration {
	_, leading := g.LeadingTerm()
	if leading { // Raft records the end of a leadership as a contact, but only after it has stepped down
		return 0
	}
	return time.Since(g.LastContact())
}

// Snapshot takes a snapshot and waits for it. It returns nil if there is nothing new to snapshot.
func (g *Group) Snapshot(ctx context.Context) error {
	r := g.raft.Load()
	if r == nil {
		return ErrClosed
	}
	return g.snapshotNow(ctx, r)
}

// Stats returns the group's state and counters.
func (g *Group) Stats() Stats {
	s := Stats{
		Group: g.gid, State: raft.Shutdown.String(), AppliedIndex: g.AppliedIndex(),
		Snapshots: g.snapshots.taken.Load(), SnapshotErrors: g.snapshots.failed.Load(),
		SnapshotBytes: g.snapshots.lastBytes.Load(), SnapshotIndex: g.snapshots.lastIndex.Load(),
		BytesSinceSnapshot: g.fsm.logGrowth.bytesSinceSnapshot(),
		Proposals:          g.proposals.pushedCount.Load(), ProposalErrors: g.proposals.failedCount.Load(),
		CommitLatency: time.Duration(g.proposals.latency.Load()),
		Restarts:      g.leadership.restarts.Load(),
	}
	if r := g.raft.Load(); r != nil {
		_, leader := r.LeaderWithID()
		s.State, s.Term, s.Leader = r.State().String(), r.CurrentTerm(), string(leader)
		s.LastIndex, s.CommitIndex, s.LastContact = r.LastIndex(), g.CommitIndex(), r.LastContact()
		s.FirstIndex, _ = g.stores.log.FirstIndex()
		log := g.stores.log.Stats()
		s.LogBytes, s.CachedBytes = g.stores.log.FileBytes(), log.CachedBytes
		s.Appends, s.AppendTime = log.Stores, time.Duration(log.StoreNanos)
	}
	return s
}

// InjectTimeoutNow makes this node campaign immediately, even if it cannot win.
func (g *Group) InjectTimeoutNow() {
	if r := g.raft.Load(); r != nil && g.health.MayLead() {
		g.campaign(r, 0)
	}
}

// beforeRestore validates a snapshot that is about to replace the Machine's state.
func (g *Group) beforeRestore(m raft.SnapshotMeta) (after func(), err error) {
	if g.fsm.starting.Load() {
		first, err := g.stores.log.ContiguousFrom()
		if err == nil && first > m.Index+1 {
			err = fmt.Errorf("the log begins at %d, entries after the snapshot are missing: %w", first, ErrDamaged)
		}
		return func() {}, err
	}
	// A leader sent the snapshot. If the log has a different entry at the snapshot's index, the entries after
	// that index were never committed. But Raft keeps them, rejects the leader's next entries, and receives
	// the same snapshot forever (hashicorp/raft #697). To prevent that, Raft is restarted without those
	// entries.
	var entry raft.Log
	if err := g.stores.log.GetLog(m.Index, &entry); err == nil && entry.Term != m.Term {
		return func() {
			// The snapshot can arrive again until Raft has stopped. The restart that is under way covers that, and clears the flag.
			if !g.wipePending.Swap(true) {
				g.leadership.requestRestart(restartReason{description: "an uncommitted tail outlived an installed snapshot", wipeLog: true})
			}
		}, nil
	}
	return func() {}, nil
}

// afterRestore handles the result of restoring a leader's snapshot. After a failure, the downloaded files are
// kept for reuse only if the cause was a lack of resources on this node.
func (g *Group) afterRestore(err error) {
	if err == nil {
		g.stores.snapshots.MarkRestored()
		g.committed.raise(*g.fsm.snapshotBase.Load())
		g.resetLogEnd()
		return
	}
	g.snapshots.failed.Add(1)
	g.log.Error("failed to restore the leader's snapshot; the replica is unchanged until the leader retries", "err", err)
	if err := g.stores.snapshots.DiscardUnrestored(vfs.IsResourceExhausted(err)); err != nil {
		g.log.Warn("failed to delete a snapshot that was not restored", "err", err)
	}
}

// afterApply runs on Raft's apply goroutine.
func (g *Group) afterApply(entries int, last *raft.Log) {
	if r := g.raft.Load(); r == nil || last.Index >= r.lastRead.Load() {
		g.fsm.unappliedBytes.ReleaseAll() // includes entries that were read but not passed to the Machine
	}
	if g.snapshotDue() {
		await.Wake(g.logGrown)
	}
	if (g.opts.Meta || g.opts.FollowerReads) && entries > 0 {
		g.announceCommit(last)
	}
	g.committed.raise(entryID{last.Index, last.Term})
	if g.history.exportMu.TryLock() { // if Export holds the lock, the next batch evicts these entries
		g.uncache(last.Index)
		g.history.exportMu.Unlock()
	}
}

// announceCommit notifies the followers that an entry is committed, if this node leads.
func (g *Group) announceCommit(last *raft.Log) {
	r := g.raft.Load()
	if term, leads := r.leaderTerm(); leads {
		r.transport.AnnounceCommit(transport.CommitNotice{Term: term, Index: last.Index, EntryTerm: last.Term})
	}
}

// Abort stops Raft immediately without a leadership transfer, like a crash. Close must still be called.
func (g *Group) Abort() {
	if r := g.raft.Load(); r != nil {
		r.shutdown()
	}
}

// IsClosing reports whether Close was called.
func (g *Group) IsClosing() bool { return g.closing.Load() }

// Close tries to transfer leadership (for up to 2 s), stops Raft and closes the stores. Pending proposals
// fail before it returns.
func (g *Group) Close(ctx context.Context) error {
	if !g.closing.CompareAndSwap(false, true) {
		return nil
	}
	g.transferBeforeClose(ctx)
	g.cancel()
	g.work.Wait() // first, so that no new run is started
	g.endRun(true)
	g.env.LogEnds.remove(g.gid)
	g.proposals.work.Wait()
	g.fsm.unappliedBytes.ReleaseAll()
	g.saveCommitted(true)
	return g.stores.close()
}
