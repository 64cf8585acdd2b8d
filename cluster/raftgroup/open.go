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
	"warren/storage/background"
	"warren/storage/raftlog"
	"warren/storage/snapshot"
	"warren/storage/vfs"
)

// Options configures how a group is opened.
type Options struct {
	// Bootstrap lists the ids of the group's initial members, and must be the same on each of them. It is
	// used only if this node has no state for the group.
	Bootstrap []string
	// CheckFile, if set, verifies that a snapshot file from another node matches its id, for at least the
	// given number of bytes.
	CheckFile func(f io.ReaderAt, bytes int64, id string) error
	// Verifier checks the contents of the files that a snapshot's transfer copies.
	Verifier snapshot.Verifier
	// Meta marks the metadata group. Its followers apply an entry within a round trip of its commit, instead
	// of when the next entry arrives, and its log keeps more trailing entries.
	Meta bool
	// FollowerReads marks a group whose followers serve readers. As with Meta, they apply an entry within a
	// round trip of its commit.
	FollowerReads bool
	// Causes, if set, returns the entries of other groups that this node stores before an entry with the given data.
	Causes func(data []byte) []Cause
}

// Transport is raft.Transport, extended with the state that the transport keeps about peers and their
// responses.
type Transport interface {
	raft.Transport
	raft.WithClose
	raft.WithPreVote
	// Lease reports whether a quorum of voters, including this node, accepted a request of term that was sent
	// less than window ago.
	Lease(term uint64, voters []string, selfID string, window time.Duration) transport.LeaseState
	// Inject passes a request to this node's Raft, as if another node had sent it.
	Inject(cmd any)
	// Promise returns the state that keeps this node from voting while its leader's lease may depend on it.
	Promise() *transport.VotePromise
	// AnnounceCommit sends the commit index to each follower as soon as it has the entry.
	AnnounceCommit(n transport.CommitNotice)
	// SendAhead sends entries to the up-to-date followers while the leader is still writing them to its own
	// log. When Raft later replicates those entries, it is given the response to this request. SendAhead
	// never blocks.
	SendAhead(entries []*raft.Log, commit uint64)
	// SkipDelay briefly sends entries to all followers without delay, including spare ones.
	SkipDelay()
	// Expedite sends the entries up to index to all followers without delay. Those that keep up with the majority
	// briefly get the next entries as early as it does.
	Expedite(index uint64)
	// ExpediteHeartbeats sends each heartbeat at once, instead of with those of the other groups, until end is called.
	ExpediteHeartbeats() (end func())
	// AwaitStored waits briefly until the voters have stored an entry, except those that are unreachable or lag.
	AwaitStored(term, index uint64, voters []string)
	// Replicated returns the lowest match index among the followers that have accepted entries in term, or
	// math.MaxUint64 if there are none.
	Replicated(term uint64) uint64
	// Progress returns how far a follower's log matches the leader's, and whether the follower has recently
	// accepted the latest replication request of term.
	Progress(follower string, term uint64) (match uint64, accepts bool)
	// OldestNeeded returns the last entry that a follower has, or will have with the snapshot that it is being sent. It is
	// unknown if the latest request of term has failed or was refused.
	OldestNeeded(follower string, term uint64) (index uint64, isKnown bool)
	// MemoryOf returns the buffer that holds an entry's data if Recycle may release it, and otherwise nil.
	MemoryOf(l *raft.Log) *buffer.Shared
	// Recycle calls uncache, and releases the buffers of the entries through index upTo, which must be
	// applied. The term callback returns this replica's current term.
	Recycle(upTo uint64, uncache func(upTo uint64), term func() uint64)
	// SetPacer routes requests to Raft through p. Call it before Raft starts.
	SetPacer(p *transport.Pacer)
}

// Environment holds the node's resources and callbacks for a group.
type Environment struct {
	Node   string // this node's id and Raft address
	Folder Folder // has %08x/{log.bolt or stable.bolt,snapshots/}
	Files  vfs.FS // for snapshots; nil is vfs.OS
	Log    *slog.Logger
	Fatal  func(error)     // exits the process; see raftlog.Options
	Stalls *raftlog.Stalls // may be nil; see raftlog.Options
	Tuning tuning.Tuning
	// Background paces the I/O of snapshots on Files. It may be nil.
	Background *background.Scheduler
	// DiskBytes is the size of the disk, or 0 if it is unknown.
	DiskBytes int64

	Heartbeat time.Duration   // Raft's heartbeat, election and leader lease timeout
	CacheMax  int64           // bytes of the newest entries that each group keeps in memory
	Memory    *budget.Account // counts and limits the entries of all groups that wait to be applied; may be nil
	aheadMax  int64           // if not 0, overrides commitAheadBytes and readAheadBytes

	WAL *raftlog.WAL // the shared log of all queue groups; nil if each has a log.bolt
	// LogEnds is shared by the node's groups. If it is nil, they store their entries independently.
	LogEnds *LogEnds
	// Report queries another node's replica of a group. Terms returns the newest term that any other node
	// knows.
	Report func(ctx context.Context, node string, gid uint64) (Report, error)
	Terms  func(ctx context.Context, gid uint64) (uint64, error)
	// Survey returns the positions of the cluster's other nodes in a group, by id, in a new map.
	Survey func(ctx context.Context, gid uint64) map[string]Position
	// AwaitNodesUntil is when the first election stops waiting for unreachable nodes. It is zero for a new replica.
	AwaitNodesUntil time.Time
	// SaveCopy saves a replica whose committed entries are about to be overwritten (Group.Export), and
	// returns the directory.
	SaveCopy func(g *Group) (dir string, err error)
	// Transport creates the transport for each run of Raft.
	Transport func(gid uint64, s *transport.Health, snapshots *snapshot.Store) Transport
}

// Open opens the stores of group gid, bootstraps it if it is fresh and o requests that, and starts Raft. The
// group runs until Close; ctx only carries values.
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
		stop: ctx.Done(), cancel: cancel, reclaimRequests: make(chan reclaimRequest, 1),
		logGrown: make(chan struct{}, 1), leaderCheck: make(chan struct{}, 1), turnCheck: make(chan struct{}, 1),
	}
	if marker.step != stepNone {
		g.health.State.Store(transport.Rebuilding)
		g.opts.Bootstrap = nil // the group already exists
	}
	g.leadership = &leadership{group: g, wakeup: make(chan struct{}, 1)}
	g.proposals = newProposals(g.transferStuckAfter(), func() {
		g.leadership.requestRestart(restartReason{description: "proposals are refused because a leadership transfer is stuck"})
	})
	g.fsm = &fsm{machine: m, fatal: env.Fatal, beforeRestore: g.beforeRestore, onRestored: g.afterRestore, onApplied: g.afterApply}
	g.fsm.unappliedBytes.Account = env.Memory
	if hook := env.Tuning.BeforeApply; hook != nil {
		g.fsm.beforeApply = func() { hook(uint32(gid)) }
	}
	g.recordNewestSnapshot()
	g.committed.changed = make(chan struct{}, 1)
	g.loadCommitted()
	if err := g.startFirstRun(); err != nil {
		cancel()
		env.LogEnds.remove(gid)
		return nil, errors.Join(fmt.Errorf("open group %d: %w", gid, err), stores.close())
	}
	g.proposals.work.Go(g.proposals.run) // ends with the last flush, in Close
	g.work.Go(func() { g.leadership.run(ctx) })
	g.work.Go(func() { g.runSnapshots(ctx) })
	g.work.Go(func() { g.runSurveys(ctx) })
	g.work.Go(func() { g.runElections(ctx) })
	g.work.Go(func() { g.runCommittedSaver(ctx) })
	if marker.step != stepNone {
		g.work.Go(func() { g.awaitRebuilt(ctx) })
	}
	g.leadership.wake()
	return g, nil
}

func (e *Environment) commitAheadLimit() int64 { return cmp.Or(e.aheadMax, commitAheadBytes) }
func (e *Environment) readAheadLimit() int64   { return cmp.Or(e.aheadMax, readAheadBytes) }
func (e *Environment) files() vfs.FS           { return cmp.Or[vfs.FS](e.Files, vfs.OS{}) }

// pacedFiles is like files, for the writes and removals that no client waits for.
func (e *Environment) pacedFiles(kind background.Kind) vfs.FS {
	if e.Background == nil {
		return e.files()
	}
	return e.Background.Files(kind)
}
