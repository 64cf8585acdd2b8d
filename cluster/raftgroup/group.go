// Package raftgroup is one Raft group on a node: its log, its state machine, who leads it, and how
// a damaged replica is rebuilt. It does not know what entries mean, nor how other nodes are reached.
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
	// proposeWaitMax is how long Propose may wait for room before it answers
	// with an error.
	proposeWaitMax = time.Second
	// configWaitMax bounds a membership change. Zero would wait for ever while
	// an earlier change is not committed.
	configWaitMax = 10 * time.Second
)

// Errors of a Group that callers test for.
var (
	// ErrGroupClosed: the group is closed, or being restarted in place.
	ErrClosed = errors.New("group is closed")
	// ErrTransferTried: leadership was offered to that peer in this term
	// already. See transferLog.
	ErrTransferTried = errors.New("leadership was already offered to this peer in this term")
)

// Group is one Raft group on this node: a log, a Machine that it feeds, and
// who leads it. Safe for concurrent use.
type Group struct {
	gid     uint64
	opts    Options
	env     Environment
	log     *slog.Logger
	machine Machine

	stores    *groupStores
	fsm       *fsm
	proposals *proposals
	leaders   *leadership

	raft atomic.Pointer[raftRun] // nil while closed or between two runs

	health    transport.Health
	reloading sync.Mutex            // held from a look at Raft's configuration to its change
	damage    atomic.Pointer[error] // why health is Damaged or LogLost
	rebuilt   atomic.Bool           // since it was opened
	wipeDue   atomic.Bool           // the log contradicts an installed snapshot, until Raft is restarted

	proposing   sync.Mutex // keeps the order of ApplyLog and of the proposals the same
	closing     atomic.Bool
	stop        <-chan struct{} // closed by halt
	cancel      context.CancelFunc
	work        sync.WaitGroup // every goroutine of the group but the proposals' and its runs'
	logGrown    chan struct{}  // cap 1: the log wants a snapshot
	leaderCheck chan struct{}  // cap 1: the group may need a leader

	transfers transferLog
	committed committedMark
	history   history
	snapshots snapshotCounters
}

// Server is a member of a group.
type Server struct {
	ID    string
	Voter bool
}

// Stats are a group's figures at one moment.
type Stats struct {
	Group              uint64
	State              string // Raft's word: Leader, Follower, Candidate, Shutdown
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
	BytesSinceSnapshot int64  // entry bytes applied since
	Proposals          uint64 // handed to Raft since the start
	ProposalErrors     uint64
	CommitLatency      time.Duration // of the newest proposal
	Restarts           uint64        // of this group's Raft, in place
	LastContact        time.Time
	LogBytes           int64 // size of the log's file, or of the entries in the node's
	CachedBytes        int64 // of entries that are in memory
}

// ID is the group's number; 0 is the metadata group.
func (g *Group) ID() uint64 { return g.gid }

// Propose puts data into the group's log. done runs exactly once, in proposal
// order with all other dones of the group, on one goroutine that is not the
// caller's; it must not block. An error means that the outcome is unknown, or
// that this node does not lead: the caller sends again via the current leader.
// data must not be empty and belongs to the log from here on. Propose blocks
// for at most about a second, while Raft's inbox is full.
func (g *Group) Propose(data []byte, done func(result any, err error)) {
	if len(data) == 0 {
		panic("cluster: an empty proposal is a no-op, which machines never see")
	}
	g.proposing.Lock()
	defer g.proposing.Unlock()
	var f raft.ApplyFuture
	r := g.raft.Load()
	switch {
	case r == nil:
		f = failedApply{ErrClosed}
	case r.State() != raft.Leader: // Raft would say the same, after its main loop's turn
		f = failedApply{raft.ErrNotLeader}
	case !g.proposals.waitForCapacity(proposeWaitMax):
		f = failedApply{raft.ErrEnqueueTimeout}
	default:
		f = g.submit(r, data)
	}
	g.proposals.push(proposal{future: f, done: done, at: time.Now()})
}

// spaceReserver is a log that can tell beforehand whether an entry has room. The WAL cannot.
type spaceReserver interface{ Reserve(data []byte) error }

// submit hands a proposal to Raft. Raft steps down if its log refuses an entry, so that a replica with
// room can lead. An only voter has no successor: it refuses the proposal itself, and goes on leading.
func (g *Group) submit(r *raftRun, data []byte) raft.ApplyFuture {
	if log, ok := g.stores.log.(spaceReserver); ok && len(r.voters()) == 1 {
		if err := log.Reserve(data); err != nil {
			return failedApply{err}
		}
	}
	return r.submit(data)
}

// failedApply answers a proposal that never reached Raft.
type failedApply struct{ err error }

func (f failedApply) Error() error  { return f.err }
func (f failedApply) Response() any { return nil }
func (f failedApply) Index() uint64 { return 0 }

// Lease reports whether this node leads and a quorum answered so recently that
// nobody else can: a leader may deliver while it holds.
func (g *Group) Lease() bool {
	r := g.raft.Load()
	if r == nil || r.State() != raft.Leader {
		return false
	}
	term := r.CurrentTerm()
	if term != g.leaders.term() {
		g.leaders.wake() // not told yet; or a term changed without an edge
		return false
	}
	window := transport.Share(g.env.Heartbeat, transport.LeaseShare)
	return r.transport.Lease(term, r.voters(), g.env.Node, window)
}

// VerifyLeader asks a quorum whether this node still leads.
func (g *Group) VerifyLeader(ctx context.Context) error {
	r := g.raft.Load()
	if r == nil {
		return ErrClosed
	}
	return r.awaitFuture(ctx, func() raft.Future { return r.VerifyLeader() }, nil)
}

// AppliedIndex is the index of the newest entry that the Machine has applied.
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

// CommitIndex is the newest index that this node knows to be committed. It may
// be that of a no-op, which followers apply later than the entry before it:
// whoever waits for an entry everywhere should wait for that entry's own index.
func (g *Group) CommitIndex() uint64 {
	if r := g.raft.Load(); r != nil {
		return max(r.CommitIndex(), r.pacer.Committed.Load())
	}
	return 0
}

// LastIndex is the newest index in this node's log, committed or not.
func (g *Group) LastIndex() uint64 {
	if r := g.raft.Load(); r != nil {
		return r.LastIndex()
	}
	return 0
}

// Term is this node's current term.
func (g *Group) Term() uint64 {
	if r := g.raft.Load(); r != nil {
		return r.CurrentTerm()
	}
	return 0
}

// Leader is who leads, as far as this node knows, and this node's term.
func (g *Group) Leader() (id string, term uint64, ok bool) {
	r := g.raft.Load()
	if r == nil {
		return "", 0, false
	}
	_, leader := r.LeaderWithID()
	return string(leader), r.CurrentTerm(), leader != ""
}

// Leading reports the term that the Machine was last told to lead in, if it
// has not been told to follow since.
func (g *Group) Leading() (term uint64, ok bool) {
	term = g.leaders.term()
	return term, term != 0
}

// LedFor is for how long the Machine has led; 0 if it follows.
func (g *Group) LedFor() time.Duration {
	if since := g.leaders.since.Load(); since != nil && g.leaders.term() != 0 {
		return time.Since(*since)
	}
	return 0
}

// LastContact is when this node last heard from the group's leader.
func (g *Group) LastContact() time.Time {
	if r := g.raft.Load(); r != nil {
		return r.LastContact()
	}
	return time.Time{}
}

// Snapshot takes a snapshot now and waits for it. Nothing new to snapshot is no error.
func (g *Group) Snapshot(ctx context.Context) error {
	r := g.raft.Load()
	if r == nil {
		return ErrClosed
	}
	return g.snapshotNow(ctx, r)
}

// Stats are the group's figures.
func (g *Group) Stats() Stats {
	s := Stats{
		Group: g.gid, State: raft.Shutdown.String(), AppliedIndex: g.AppliedIndex(),
		Snapshots: g.snapshots.taken.Load(), SnapshotErrors: g.snapshots.failed.Load(),
		SnapshotBytes: g.snapshots.lastBytes.Load(), SnapshotIndex: g.snapshots.lastIndex.Load(),
		BytesSinceSnapshot: g.fsm.growth.bytesSince(),
		Proposals:          g.proposals.pushed.Load(), ProposalErrors: g.proposals.failed.Load(),
		CommitLatency: time.Duration(g.proposals.latency.Load()),
		Restarts:      g.leaders.restarts.Load(),
	}
	if r := g.raft.Load(); r != nil {
		_, leader := r.LeaderWithID()
		s.State, s.Term, s.Leader = r.State().String(), r.CurrentTerm(), string(leader)
		s.LastIndex, s.CommitIndex, s.LastContact = r.LastIndex(), g.CommitIndex(), r.LastContact()
		s.FirstIndex, _ = g.stores.log.FirstIndex()
		s.LogBytes, s.CachedBytes = g.stores.log.FileBytes(), g.stores.log.Stats().CachedBytes
	}
	return s
}

// InjectTimeoutNow makes this node stand for election at once, whether it can win
// or not.
func (g *Group) InjectTimeoutNow() {
	if r := g.raft.Load(); r != nil && g.health.MayLead() {
		g.campaign(r, 0)
	}
}

// beforeRestore judges a snapshot that is to replace the Machine's state.
func (g *Group) beforeRestore(m raft.SnapshotMeta) (after func(), err error) {
	if g.fsm.starting.Load() {
		first, err := g.stores.log.WholeFrom()
		if err == nil && first > m.Index+1 {
			err = fmt.Errorf("the log begins at %d, entries after the snapshot are missing: %w", first, ErrDamaged)
		}
		return func() {}, err
	}
	// A leader sent it. If our log holds another entry at its place, then what
	// follows that entry was never committed; but Raft keeps it, refuses the
	// leader's next entries for it, and gets the same snapshot for ever
	// (hashicorp/raft #697). Without that tail a restarted Raft goes on.
	var at raft.Log
	if err := g.stores.log.GetLog(m.Index, &at); err == nil && at.Term != m.Term {
		return func() {
			g.wipeDue.Store(true)
			g.leaders.requestRestart(restartReason{why: "an uncommitted tail outlived an installed snapshot", wipeLog: true})
		}, nil
	}
	return func() {}, nil
}

// afterRestore hears what became of a snapshot that a leader sent. What was gathered
// for one that cannot be restored is used again only if all that is wrong is that
// this node is short of something.
func (g *Group) afterRestore(err error) {
	if err == nil {
		g.stores.snapshots.Restored()
		g.committed.raise(*g.fsm.base.Load())
		return
	}
	g.snapshots.failed.Add(1)
	g.log.Error("failed to restore the leader's snapshot; the replica is unchanged until the leader retries", "err", err)
	if err := g.stores.snapshots.Discard(vfs.IsShort(err)); err != nil {
		g.log.Warn("failed to delete a snapshot that was not restored", "err", err)
	}
}

// afterApply runs on Raft's apply goroutine.
func (g *Group) afterApply(entries int, last *raft.Log) {
	if r := g.raft.Load(); r == nil || last.Index >= r.lastRead.Load() {
		g.fsm.waiting.ReleaseAll() // also what was read and skipped
	}
	if g.snapshotDue() {
		await.Wake(g.logGrown)
	}
	if (g.opts.Meta || g.opts.FollowerReads) && entries > 0 {
		g.announceCommit(last)
	}
	g.committed.raise(entryID{last.Index, last.Term})
	if g.history.copying.TryLock() { // else the next batch does it
		g.uncache(last.Index)
		g.history.copying.Unlock()
	}
}

// announceCommit tells the followers that an entry is committed, if this node leads.
func (g *Group) announceCommit(last *raft.Log) {
	r := g.raft.Load()
	if term, leads := r.leaderTerm(); leads {
		r.transport.AnnounceCommit(transport.CommitNotice{Term: term, Index: last.Index, EntryTerm: last.Term})
	}
}

// Abandon ends Raft at once, and hands nothing over, as a crash does. Close is due all the same.
func (g *Group) Abandon() {
	if r := g.raft.Load(); r != nil {
		r.shutdown()
	}
}

// IsClosing reports whether Close was called.
func (g *Group) IsClosing() bool { return g.closing.Load() }

// Close hands leadership away if it can (within 2 s), stops Raft and closes
// the stores. Unanswered proposals hear an error before it returns.
func (g *Group) Close(ctx context.Context) error {
	if !g.closing.CompareAndSwap(false, true) {
		return nil
	}
	g.transferBeforeClose(ctx)
	g.cancel()
	g.work.Wait() // first, so that nobody starts another run
	g.endRun(true)
	g.proposals.work.Wait()
	g.fsm.waiting.ReleaseAll()
	g.saveCommitted(true)
	return g.stores.close()
}
