package raftgroup

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/transport"
	"warren/internal/tuning"
)

// raftRun is one run of the group's Raft. A group that is restarted in place
// has several, one after the other, over the same stores.
type raftRun struct {
	*raft.Raft
	started    atomic.Pointer[raft.Raft] // the same, for Raft's own goroutines
	transport  Transport
	pacer      transport.Pacer
	lastRead   atomic.Uint64 // the newest entry that was read to be applied; see throttleRead
	sent       atomic.Uint64 // the newest entry that followers may have before this log; see Report
	notify     chan bool
	startDone  chan struct{} // closed when Raft runs, or has failed to start
	ended      chan struct{} // closed when this run is being shut down
	failed     chan struct{} // closed by fail
	failing    sync.Once
	scanned    atomic.Bool // Raft has read the log that it begins with; see scanDetector
	truncated  atomic.Bool // the end of the log was deleted, and nothing stored since; see abortAfterTruncation
	superseded atomic.Bool // see errSuperseded
	work       sync.WaitGroup
	futures    futureWaits
	// shutdown begins to stop Raft. Of several calls of Raft's own Shutdown, only the first returns a future that waits.
	shutdown func() raft.Future
}

// startRun starts Raft over the group's stores. A replaying run keeps the
// Machine's state: entries that it has applied already are passed over.
func (g *Group) startRun(replay bool) error {
	run := &raftRun{
		transport: g.env.Transport(g.gid, &g.health, g.stores.snapshots),
		notify:    make(chan bool, 16),
		startDone: make(chan struct{}),
		ended:     make(chan struct{}),
		failed:    make(chan struct{}),
		futures:   futureWaits{raftDone: make(chan struct{})},
	}
	run.pacer.Reach = func(commit uint64) uint64 { return g.applyLimit(commit, g.allowance(g.env.commitAheadLimit())) }
	run.pacer.Allowance, run.pacer.RepeatFor = g.allowance, g.env.Heartbeat/10 // Raft's interval between heartbeats
	run.pacer.Trim, run.pacer.Stamp = g.skipSnapshotted, g.stampOf
	run.pacer.Check = func(cmd any, prev time.Time) error { return g.checkHistory(run, cmd, prev) }
	run.pacer.Snapshotting = make(chan struct{}, 1)
	g.wipeDue.Store(false)
	run.transport.SetPacer(&run.pacer)
	run.transport.Promised().MetBehind = g.CheckLeader
	run.transport.Promised().LastEntry = g.stores.lastEntry
	conf := g.config(run.notify)
	conf.NoSnapshotRestoreOnStart = replay
	if err := g.stores.bootstrap(g.opts.Bootstrap); err != nil {
		close(run.startDone)
		return errors.Join(err, run.transport.Close())
	}
	g.fsm.seen, g.fsm.memoryOf = entryID{}, run.transport.MemoryOf // Raft may apply entries before g.raft says who runs
	g.fsm.starting.Store(true)
	err := run.start(g, conf)
	g.fsm.starting.Store(false)
	if err != nil {
		return errors.Join(err, run.transport.Close())
	}
	run.shutdown = sync.OnceValue(run.Shutdown)
	run.work.Go(func() { g.leaders.drainNotifications(run) })
	g.proposing.Lock()
	g.raft.Store(run)
	g.proposing.Unlock()
	g.restoreTimeouts(run) // if a rebuild ended meanwhile
	g.CheckLeader()
	return nil
}

// start starts Raft, on a goroutine that damage to the stores may end.
func (r *raftRun) start(g *Group, conf *raft.Config) (err error) {
	go func() {
		defer close(r.startDone)
		log, stable := guardedLog{g.stores.log, g, r}, &guardedStable{StableStore: g.stores.stable, group: g, run: r}
		if r.Raft, err = raft.NewRaft(conf, g.fsm, log, stable, g.stores.snapshots, scanDetector{r.transport, r}); err == nil {
			r.started.Store(r.Raft)
			r.transport.Promised().Raft.Store(r.Raft)
		}
	}()
	<-r.startDone
	if err == nil && r.Raft == nil {
		err = g.Damaged()
	}
	return err
}

// scanDetector is a run's transport, and notices the end of the scan that Raft begins
// with: it looks through the log for members, sets this handler, and runs (NewRaft of
// v1.8.0). Until then it has no use for what entries hold, which is most of a log.
type scanDetector struct {
	Transport
	run *raftRun
}

// SetHeartbeatHandler is raft.Transport's.
func (s scanDetector) SetHeartbeatHandler(f func(raft.RPC)) {
	s.run.scanned.Store(true)
	s.Transport.SetHeartbeatHandler(f)
}

// config is Raft's. The lowest cost of an idle group lies in CommitTimeout: an
// empty AppendEntries per follower every one to two of it.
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
	c.SnapshotThreshold = 1<<64 - 1                                                                  // compact decides
	c.SnapshotInterval = time.Hour
	c.ShutdownOnRemove = false
	c.NoLegacyTelemetry = true
	c.RestoreCommittedLogs = false // blocks for ever, and forgets membership entries (v1.8.0)
	c.NotifyCh = notify
	c.Logger = raftLogger(g.log)
	if g.opts.Meta {
		c.MaxAppendEntries = 64
		c.TrailingLogs = tuning.Lower(g.env.Tuning.Limits.MetaTrailingEntries, uint64(10240))
	}
	if !g.health.MayVote() {
		c.HeartbeatTimeout, c.ElectionTimeout = neverCampaigns, neverCampaigns
	}
	return c
}

// endRun stops Raft, waits for its goroutines and answers every proposal.
func (g *Group) endRun(last bool) {
	g.proposing.Lock()
	r := g.raft.Swap(nil)
	g.proposing.Unlock()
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
		r.futures.close() // after flush, or the goroutine of the proposals might give some of the answers
	}
}

// restartInPlace replaces a Raft that is stuck, over the same stores and the
// same Machine; of a replica whose log is damaged it only ends Raft, so that
// the others elect somebody if this one led. Called by the leadership goroutine,
// after Follow.
func (g *Group) restartInPlace(why restartReason) {
	if g.raft.Load() == nil {
		return // the log was found to be damaged when Raft was to start
	}
	g.endRun(false)
	if g.health.State.Load() == transport.LogLost {
		g.log.Error("Raft group is stopped on this node until its replica is rebuilt", "reason", why.why)
		return
	}
	g.log.Error("restarting the Raft group on this node", "reason", why.why, "wipe_log", why.wipeLog)
	g.leaders.restarts.Add(1)
	// Of a snapshot that was sent, and that there was no time to restore, the next
	// run would think that the Machine has it.
	err := g.stores.snapshots.Discard(true)
	if err == nil {
		err = g.stores.check()
	}
	if err == nil && why.wipeLog {
		err = wrapDamaged(g.stores.wipeLog())
	}
	if err == nil && why.truncateFrom > 0 {
		err = wrapDamaged(g.stores.truncateLog(why.truncateFrom))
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

// drainOnEndMax is how long the end of a run waits for answers of Raft that
// are on their way, before it answers with ErrGroupClosed itself.
const drainOnEndMax = 200 * time.Millisecond

// transferStuckAfter is how long Raft may refuse proposals because of a leadership
// transfer: one lasts for an election timeout at most.
func (g *Group) transferStuckAfter() time.Duration { return 2 * g.env.Heartbeat }
