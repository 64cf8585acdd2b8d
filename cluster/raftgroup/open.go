package raftgroup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/transport"
	"warren/internal/budget"
	"warren/internal/buffer"
	"warren/internal/tuning"
	"warren/storage/raftlog"
	"warren/storage/snapshot"
	"warren/storage/vfs"
)

// Options say how a group is opened.
type Options struct {
	// Bootstrap lists the node ids that the group starts with, the same on
	// each of them. It is used only if this node has no state of the group.
	Bootstrap []string
	// CheckFile, if set, says whether a file that another node sent for a snapshot
	// is the one that its id promises, at least as many bytes of it.
	CheckFile func(f io.ReaderAt, bytes int64, id string) error
	// Verifier checks the contents of the files that a snapshot's transfer copies.
	Verifier snapshot.Verifier
	// Meta marks the metadata group: followers apply an entry within a round
	// trip instead of with the next one, and the log keeps more of its past.
	Meta bool
	// FollowerReads marks a group whose followers serve readers, so they too apply an entry within a round trip.
	FollowerReads bool
}

// Transport is what a group needs of the wire: Raft's transport, and what
// is known there about answers and peers.
type Transport interface {
	raft.Transport
	raft.WithClose
	raft.WithPreVote
	// Lease reports whether a quorum of voters, self included, answered with
	// success in term to something sent less than window ago.
	Lease(term uint64, voters []string, selfID string, window time.Duration) bool
	// Inject hands a request to this node's own Raft, as if another node had sent it.
	Inject(cmd any)
	// Promised is what this node owes the group's leader.
	Promised() *transport.VotePromise
	// AnnounceCommit tells followers what is committed, as soon as they have it.
	AnnounceCommit(n transport.CommitNotice)
	// SendAhead sends followers what Raft has just handed to the leader's log, if they have
	// all before it. Raft's own request gets the answer. It never blocks.
	SendAhead(entries []*raft.Log, commit uint64)
	// Hurry has all followers get entries without delay for a moment, also those that a
	// majority can do without.
	Hurry()
	// Replicated is the newest entry that all followers have which took any in a term. Without
	// such followers there is no bound.
	Replicated(term uint64) uint64
	// Progress is how far a follower's log matches the leader's, and whether the follower has
	// recently accepted the latest replication request of a term.
	Progress(follower string, term uint64) (match uint64, accepts bool)
	// MemoryOf is where the data of an entry are, if Recycle may release that; else nil.
	MemoryOf(l *raft.Log) *buffer.Shared
	// Recycle calls uncache, and releases the memory of the entries up to there, which are applied.
	// term is this replica's.
	Recycle(upTo uint64, uncache func(upTo uint64), term func() uint64)
	// SetPacer has p see requests on their way to Raft, before Raft runs.
	SetPacer(p *transport.Pacer)
}

// Environment is what a node gives to a group that it opens.
type Environment struct {
	Node   string // this node's; also its Raft address
	Folder Folder // has %08x/{log.bolt or stable.bolt,snapshots/}
	Files  vfs.FS // for snapshots; nil is vfs.OS
	Log    *slog.Logger
	Fatal  func(error) // ends the process; see raftlog.Options
	Tuning tuning.Tuning

	Heartbeat time.Duration   // Raft's; also the election timeout and the leader's lease
	CacheMax  int64           // bytes of the newest entries that each group keeps in memory
	Memory    *budget.Account // counts and limits the entries of all groups that wait to be applied; may be nil
	aheadMax  int64           // 0: see commitAheadLimit and readAheadLimit

	WAL *raftlog.WAL // the node's log of all queue groups; nil if each has a log.bolt
	// Report asks another node about its replica of a group, and Terms all other
	// nodes for the newest term that any of them knows.
	Report func(ctx context.Context, node string, gid uint64) (Report, error)
	Terms  func(ctx context.Context, gid uint64) (uint64, error)
	// SaveCopy saves a replica whose committed entries are about to be overwritten (Group.Export), and says where.
	SaveCopy func(g *Group) (dir string, err error)
	// Transport makes a fresh one for each run of Raft.
	Transport func(gid uint64, s *transport.Health, snapshots *snapshot.Store) Transport
}

// Open opens gid's stores, bootstraps it if it is fresh and asked to, and
// starts Raft. The group lives until Close; ctx only carries values.
func Open(ctx context.Context, env Environment, gid uint64, m Machine, o Options) (*Group, error) {
	log := env.Log.With("group", gid)
	stores, marker, err := openOrRebuild(ctx, env, gid, o.Meta, log)
	if err != nil {
		return nil, fmt.Errorf("open group %d: %w", gid, err)
	}
	stores.snapshots.CheckFiles(o.CheckFile)
	stores.snapshots.VerifyFiles(o.Verifier)
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	g := &Group{
		gid: gid, opts: o, env: env, log: log, machine: m, stores: stores,
		stop: ctx.Done(), cancel: cancel,
		logGrown: make(chan struct{}, 1), leaderCheck: make(chan struct{}, 1),
	}
	if marker.step != stepNone {
		g.health.State.Store(transport.Rebuilding)
		g.opts.Bootstrap = nil // it began long ago
	}
	g.leaders = &leadership{group: g, woken: make(chan struct{}, 1)}
	g.proposals = newProposals(g.transferStuckAfter(), func() {
		g.leaders.requestRestart(restartReason{why: "proposals are refused because a leadership transfer is stuck"})
	})
	g.fsm = &fsm{machine: m, fatal: env.Fatal, beforeRestore: g.beforeRestore, onRestored: g.afterRestore, onApplied: g.afterApply}
	g.fsm.waiting.Account = env.Memory
	if hook := env.Tuning.BeforeApply; hook != nil {
		g.fsm.beforeApply = func() { hook(uint32(gid)) }
	}
	g.recordNewestSnapshot()
	g.committed.changed = make(chan struct{}, 1)
	g.loadCommitted()
	if err := g.startFirstRun(); err != nil {
		cancel()
		return nil, errors.Join(fmt.Errorf("open group %d: %w", gid, err), stores.close())
	}
	g.proposals.work.Go(g.proposals.run) // ends with the last flush, in Close
	g.work.Go(func() { g.leaders.run(ctx) })
	g.work.Go(func() { g.runSnapshots(ctx) })
	g.work.Go(func() { g.runElections(ctx) })
	g.work.Go(func() { g.recordCommitted(ctx) })
	if marker.step != stepNone {
		g.work.Go(func() { g.awaitRebuilt(ctx) })
	}
	g.leaders.wake()
	return g, nil
}

func (e *Environment) commitAheadLimit() int64 { return cmp.Or(e.aheadMax, commitAheadBytes) }
func (e *Environment) readAheadLimit() int64   { return cmp.Or(e.aheadMax, readAheadBytes) }
func (e *Environment) files() vfs.FS           { return cmp.Or[vfs.FS](e.Files, vfs.OS{}) }
