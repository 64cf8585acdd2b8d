package raftgroup

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/await"
	"warren/cluster/transport"
	"warren/internal/tuning"
)

// raftRun is one run of the group's Raft. A group that is restarted in place has several consecutive runs on
// the same stores.
type raftRun struct {
	*raft.Raft
	startedRaft      atomic.Pointer[raft.Raft] // the same Raft, for its own goroutines
	transport        Transport
	pacer            transport.Pacer
	lastRead         atomic.Uint64 // the newest entry that was read to be applied; see throttleRead
	lastSentAhead    atomic.Uint64 // the newest entry sent to followers before it was stored in this log; see Report
	compactableTo    atomic.Uint64 // the end of a compaction that waits for a follower, or 0; see retainedlogs.go
	notify           chan bool
	startDone        chan struct{} // closed when Raft has started, or has failed to
	ended            chan struct{} // closed when this run is being shut down
	failed           chan struct{} // closed by fail
	failOnce         sync.Once
	initialScanDone  atomic.Bool     // Raft has finished its initial log scan; see scanDetector
	tailTruncated    atomic.Bool     // the log's tail was deleted, and nothing stored since; see abortAfterTruncation
	sameTermConflict atomic.Bool     // see errSameTermConflict
	laggingLogs      map[uint64]bool // the groups whose causes are not awaited; owned by Raft's main loop
	work             sync.WaitGroup
	futures          futureWaits
	verifier         verifier
	// shutdown starts to stop Raft. It is memoized, because only the first call of Raft's Shutdown returns a
	// future that waits.
	shutdown func() raft.Future
}

// startRun starts Raft on the group's stores. With replay, the Machine keeps its state, and entries that it
// has already applied are skipped.
func (g *Group) startRun(replay bool) error {
	run := &raftRun{
		transport:   g.env.Transport(g.gid, &g.health, g.stores.snapshots),
		notify:      make(chan bool, 16),
		startDone:   make(chan struct{}),
		ended:       make(chan struct{}),
		failed:      make(chan struct{}),
		futures:     futureWaits{raftDone: make(chan struct{})},
		laggingLogs: map[uint64]bool{},
	}
	run.pacer.CommitLimit = func(commit uint64) uint64 {
		return g.applyLimit(commit, g.unappliedBytesLimit(g.env.commitAheadLimit()))
	}
	run.pacer.Allowance, run.pacer.RepeatFor = g.unappliedBytesLimit, g.env.Heartbeat/transport.HeartbeatsPerTimeout // the interval between heartbeats
	run.pacer.Trim, run.pacer.AppendTime = g.skipSnapshotted, g.appendTimeOf
	run.pacer.Check = func(cmd any, prev time.Time) error { return g.checkHistory(run, cmd, prev) }
	run.pacer.Snapshotting = make(chan struct{}, 1)
	g.wipePending.Store(false)
	run.transport.SetPacer(&run.pacer)
	run.transport.Promise().OnBehind = func() { await.Wake(g.turnCheck) }
	run.transport.Promise().LastEntry = g.stores.lastEntry
	run.transport.Promise().SetMayElect(g.mayElect)
	conf := g.config(run.notify)
	conf.NoSnapshotRestoreOnStart = replay
	if err := g.stores.bootstrap(g.opts.Bootstrap); err != nil {
		close(run.startDone)
		return errors.Join(err, run.transport.Close())
	}
	g.resetLogEnd()
	g.fsm.lastSeen, g.fsm.memoryOf = entryID{}, run.transport.MemoryOf // Raft may apply entries before g.raft is set
	g.fsm.starting.Store(true)
	err := run.start(g, conf)
	g.fsm.starting.Store(false)
	if err != nil {
		return errors.Join(err, run.transport.Close())
	}
	run.shutdown = sync.OnceValue(run.Shutdown)
	run.work.Go(func() { g.leadership.drainNotifications(run) })
	g.proposeMu.Lock()
	g.raft.Store(run)
	g.proposeMu.Unlock()
	g.restoreTimeouts(run) // if a rebuild ended meanwhile
	g.CheckLeader()
	return nil
}

// start calls raft.NewRaft and waits for it. The call runs on a separate goroutine, because a damaged store
// exits the calling goroutine (failAndExit).
func (r *raftRun) start(g *Group, conf *raft.Config) (err error) {
	go func() {
		defer close(r.startDone)
		log, stable := guardedLog{g.stores.log, g, r}, &guardedStable{StableStore: g.stores.stable, group: g, run: r}
		if r.Raft, err = raft.NewRaft(conf, g.fsm, log, stable, g.stores.snapshots, scanDetector{fallbackGuard{catchUpTransport{r.transport, g.stores.log}, g}, r}); err == nil {
			r.startedRaft.Store(r.Raft)
			r.transport.Promise().Raft.Store(r.Raft)
		}
	}()
	<-r.startDone
	if err == nil && r.Raft == nil {
		err = g.Damaged()
	}
	return err
}

// scanDetector wraps a run's transport to detect the end of Raft's initial scan. NewRaft (v1.8.0) scans the
// log for configurations, sets the heartbeat handler, and then runs. The scan does not need the entries'
// data, which is most of a log.
type scanDetector struct {
	Transport
	run *raftRun
}

func (s scanDetector) SetHeartbeatHandler(f func(raft.RPC)) {
	s.run.initialScanDone.Store(true)
	s.Transport.SetHeartbeatHandler(f)
}

// config returns the Raft configuration. A follower learns of a commit with the next entry, or after one to two
// times CommitTimeout.
func (g *Group) config(notify chan<- bool) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(g.env.Node)
	c.ProtocolVersion = raft.ProtocolVersionMax
	c.HeartbeatTimeout = g.env.Heartbeat
	c.ElectionTimeout = g.env.Heartbeat
	c.LeaderLeaseTimeout = g.env.Heartbeat
	c.CommitTimeout = 500 * time.Millisecond
	c.MaxAppendEntries = batchEntries
	c.BatchApplyCh = true
	c.TrailingLogs = tuning.Lower(g.env.Tuning.Limits.QueueTrailingEntries, uint64(trailingEntries)) // until the first snapshot; see updateTrailingLogs
	c.SnapshotThreshold = 1<<64 - 1                                                                  // runSnapshots decides
	c.SnapshotInterval = time.Hour
	c.ShutdownOnRemove = false
	c.NoLegacyTelemetry = true
	c.RestoreCommittedLogs = false // blocks forever, and loses membership entries (v1.8.0)
	c.NotifyCh = notify
	c.Logger = raftLogger(g.log)
	if g.opts.Meta {
		c.MaxAppendEntries = 64
		c.TrailingLogs = tuning.Lower(g.env.Tuning.Limits.MetaTrailingEntries, uint64(10240))
	}
	if !g.health.MayVote() {
		c.HeartbeatTimeout, c.ElectionTimeout = disabledElectionTimeout, disabledElectionTimeout
	}
	return c
}

// endRun stops Raft, waits for its goroutines and completes every proposal.
func (g *Group) endRun(last bool) {
	g.proposeMu.Lock()
	r := g.raft.Swap(nil)
	g.proposeMu.Unlock()
	if r != nil {
		g.proposals.drain(drainOnEndMax)
		f := r.shutdown()
		close(r.ended)
		if err := r.transport.Close(); err != nil { // ends calls that Raft's goroutines wait for
			g.log.Warn("failed to close the Raft transport", "err", err)
		}
		if err := f.Error(); err != nil {
			g.log.Warn("failed to stop Raft", "err", err)
		}
		r.work.Wait()
	}
	g.proposals.flush(ErrClosed, last)
	if r != nil {
		r.futures.close() // after flush; otherwise the proposals goroutine might complete some proposals itself
	}
}

// restartInPlace replaces a stuck Raft, keeping the stores and the Machine. If the log is damaged, it only
// stops Raft, so that the other replicas can elect a leader. The leadership goroutine calls it after Follow.
func (g *Group) restartInPlace(reason restartReason) {
	if g.raft.Load() == nil {
		return // the log was found damaged when Raft was starting
	}
	g.endRun(false)
	if g.health.State.Load() == transport.LogLost {
		g.log.Error("Raft group is stopped on this node until its replica is rebuilt", "reason", reason.description)
		return
	}
	g.log.Error("restarting the Raft group on this node", "reason", reason.description, "wipe_log", reason.wipeLog)
	g.leadership.restarts.Add(1)
	// Discard a snapshot that was received but not restored: the next run would assume that the Machine has
	// its state.
	err := g.stores.snapshots.DiscardUnrestored(true)
	if err == nil {
		err = g.stores.check()
	}
	if err == nil && reason.wipeLog {
		err = wrapDamaged(g.stores.wipeLog())
	}
	if err == nil && reason.truncateFrom > 0 {
		err = wrapDamaged(g.stores.truncateLog(reason.truncateFrom))
	}
	if err == nil {
		err = wrapDamaged(g.startRun(true))
	}
	if errors.Is(err, ErrDamaged) {
		g.markDamaged(err, transport.LogLost)
	} else if err != nil {
		g.env.Fatal(fmt.Errorf("restart group %d: %w", g.gid, err))
	}
}

// drainOnEndMax is how long endRun waits for pending results from Raft before it fails the proposals with
// ErrClosed.
const drainOnEndMax = 200 * time.Millisecond

// transferStuckAfter returns how long Raft may reject proposals because of a leadership transfer, which lasts
// for at most an election timeout.
func (g *Group) transferStuckAfter() time.Duration { return 2 * g.env.Heartbeat }
