package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/await"
	"warren/cluster/transport"
	"warren/storage/background"
	"warren/storage/raftlog"
	"warren/storage/snapshot"
	"warren/storage/vfs"
)

const (
	// disabledElectionTimeout is the election timeout of a replica that must not campaign. It keeps the
	// replica from electing itself even if it is the only member of an early configuration in a log that is
	// being refilled.
	disabledElectionTimeout = 10 * 365 * 24 * time.Hour
	// catchUpPoll is how often a replica that is being rebuilt checks for a leader.
	catchUpPoll = 200 * time.Millisecond
	// ReportTimeout limits the request for another node's Report.
	ReportTimeout = time.Second
	// damagedSuffix marks a damaged file with the term and vote, or with a whole Bolt log. It is kept for
	// inspection until the rebuild is complete.
	damagedSuffix = ".damaged"
)

// errVoteLost means that the term and the vote cannot be read.
var errVoteLost = errors.New("the term and the vote are lost")

// MarkForRebuild durably records that a group's replica must be rebuilt. It reports whether this starts the
// rebuild.
func (f Folder) MarkForRebuild(gid uint64, cause error) (started bool, err error) {
	dir := f.Dir(gid)
	old, err := readRebuildMarker(dir)
	if err != nil || old.step == stepVoteLost || old.step == stepDrop {
		return false, err
	}
	err = rebuildMarker{stepDrop, cause.Error()}.write(dir)
	if vfs.IsFull(err) {
		err = createEmptyMarker(dir)
	}
	return true, err
}

// openOrRebuild opens a group's stores, and first empties them if the rebuild marker requires it.
func openOrRebuild(ctx context.Context, env Environment, gid uint64, meta bool, log *slog.Logger) (*groupStores, rebuildMarker, error) {
	dir := env.Folder.Dir(gid)
	marker, err := readRebuildMarker(dir)
	if err != nil {
		return nil, marker, err
	}
	if marker.step == stepLeft { // the node is a member again
		marker.step = stepDrop
	}
	if marker.step == stepDrop {
		if err := dropStores(env, gid, meta, log); errors.Is(err, errVoteLost) {
			marker = rebuildMarker{stepVoteLost, marker.reason + "; " + err.Error()}
			if err := marker.write(dir); err != nil {
				return nil, marker, err
			}
		} else if err != nil {
			return nil, marker, err
		}
	}
	if marker.step == stepVoteLost {
		if err := recoverTerm(ctx, env, gid, meta, log); err != nil {
			return nil, marker, fmt.Errorf("%w, %w, and the other nodes must report their current terms: %w", ErrDamaged, errVoteLost, err)
		}
		marker.step = stepDrop
		if err := marker.write(dir); err != nil {
			return nil, marker, err
		}
		if err := dropStores(env, gid, meta, log); err != nil {
			return nil, marker, err
		}
	}
	if marker.step == stepDrop {
		marker.step = stepRefill
		if err := marker.write(dir); err != nil {
			return nil, marker, err
		}
	}
	s, err := openStores(env, gid, meta, log)
	return s, marker, wrapDamaged(err)
}

// dropStores empties the log and removes the snapshots of a group that has a rebuild marker. It keeps the
// term and the vote. If those are unreadable, it returns errVoteLost and removes nothing.
func dropStores(env Environment, gid uint64, meta bool, log *slog.Logger) error {
	dir := env.Folder.Dir(gid)
	o := raftlog.Options{Log: log, Fatal: env.Fatal, Stalls: env.Stalls, CacheBytes: -1}
	open, file := raftlog.EmptyBolt, LogFile
	if !meta && env.WAL != nil {
		open, file = raftlog.OpenBolt, stableFile
	}
	b, err := open(filepath.Join(dir, file), o)
	if errors.Is(err, raftlog.ErrDamaged) {
		return fmt.Errorf("%w: %w", errVoteLost, err)
	}
	if err != nil {
		return err
	}
	_, err = b.GetUint64(keyCurrentTerm)
	if err := b.Close(); err != nil {
		return err
	}
	if err != nil { // a replica that has acknowledged anything has a term
		return fmt.Errorf("%w: %w", errVoteLost, err)
	}
	if !meta && env.WAL != nil {
		if _, err := env.WAL.Drop(gid); err != nil {
			return err
		}
	}
	return snapshot.Clear(env.pacedFiles(background.Snapshots), filepath.Join(dir, snapshotsDir))
}

// recoverTerm replaces a lost term and vote. Any node that this replica voted for, or learned a term from,
// has reached that term. The newest term among all other nodes is therefore at least as new as any term in
// which this replica voted or acknowledged entries. recoverTerm records a vote for this node in that term, so
// that the replica cannot vote in it again. Asking a majority would not be enough, because the node that the
// replica voted for may be outside that majority.
func recoverTerm(ctx context.Context, env Environment, gid uint64, meta bool, log *slog.Logger) error {
	term, err := env.Terms(ctx, gid)
	if err != nil {
		return err
	}
	if term == 0 {
		return errors.New("no other node knows a term of this group")
	}
	path := filepath.Join(env.Folder.Dir(gid), stableFile)
	if meta || env.WAL == nil {
		path = filepath.Join(env.Folder.Dir(gid), LogFile)
	}
	fs := vfs.OS{}
	if exists(path) {
		if err := fs.Rename(path, path+damagedSuffix); err != nil {
			return err
		}
	}
	b, err := raftlog.OpenBolt(path, raftlog.Options{Log: log, Fatal: env.Fatal, Stalls: env.Stalls, CacheBytes: -1})
	if err != nil {
		return err
	}
	err = errors.Join(
		b.SetUint64(keyVoteTerm, term), b.Set(keyVoteCandidate, []byte(env.Node)),
		b.SetUint64(keyCurrentTerm, term), // last: it marks the record as complete
		b.Close())
	if err == nil {
		err = fs.SyncDir(filepath.Dir(path))
	}
	return err
}

// awaitRebuilt waits until this replica has every entry that it may have acknowledged before the rebuild, and
// then lets it vote again.
//
// It asks a leader, whose term is not older than the replica's, for its newest entry, and waits until that
// entry is applied. The request is made after the old log was deleted, so the entry covers both cases:
//
//   - Entries that were committed in an earlier term are in the leader's log, because the majority that
//     elected the leader includes another replica that had them.
//   - Entries of the leader's own term are included, because the leader reports the newest entry that it has
//     sent. The leader still counts the replica's old acknowledgements of them, which are then true again.
//
// The leader's commit index would not be enough: the leader may commit an entry a moment later, based on an
// old acknowledgement.
func (g *Group) awaitRebuilt(ctx context.Context) {
	for {
		last, term, err := g.leaderLastIndex(ctx)
		if err == nil {
			err = g.waitCaughtUp(ctx, last, term)
		}
		if err == nil {
			g.endRebuild(last)
			return
		}
		if !await.For(ctx, catchUpPoll) {
			return
		}
	}
}

// waitCaughtUp waits for entry last, which the leader of term had. That entry may be lost with its leader, so
// the wait fails when the term changes, and the next leader is asked.
func (g *Group) waitCaughtUp(ctx context.Context, last, term uint64) error {
	for {
		waitCtx, cancel := context.WithTimeout(ctx, catchUpPoll)
		err := g.WaitApplied(waitCtx, last)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || g.Term() > term {
			return err
		}
	}
}

// leaderLastIndex asks the group's leader for its last index and its term.
func (g *Group) leaderLastIndex(ctx context.Context) (last, term uint64, err error) {
	leader, term, ok := g.Leader()
	if !ok {
		return 0, 0, raft.ErrNotLeader
	}
	ctx, cancel := context.WithTimeout(ctx, ReportTimeout)
	defer cancel()
	r, err := g.env.Report(ctx, leader, g.gid)
	if err != nil {
		return 0, 0, err
	}
	if !r.Leads || r.Term < term {
		return 0, 0, raft.ErrNotLeader
	}
	return r.lastIndex, r.Term, nil
}

// endRebuild ends the rebuild. After a crash before the marker is removed, the replica merely waits again
// before it votes.
func (g *Group) endRebuild(last uint64) {
	if !g.health.State.CompareAndSwap(transport.Rebuilding, transport.Healthy) {
		return // it was damaged again
	}
	dir := g.env.Folder.Dir(g.gid)
	for _, name := range []string{LogFile, stableFile} {
		if err := (vfs.OS{}).Remove(filepath.Join(dir, name+damagedSuffix)); err != nil {
			g.log.Warn("failed to delete a damaged file", "err", err)
		}
	}
	if err := removeRebuildMarker(dir); err != nil {
		g.env.Fatal(fmt.Errorf("end the rebuild of group %d: %w", g.gid, err))
		return
	}
	g.rebuilt.Store(true)
	g.log.Info("replica rebuilt", "index", last)
	if r := g.raft.Load(); r != nil {
		g.restoreTimeouts(r)
	}
}

// restoreTimeouts restores the normal timeouts of a run that started during a rebuild.
func (g *Group) restoreTimeouts(r *raftRun) {
	g.reloadMu.Lock()
	defer g.reloadMu.Unlock()
	c := r.ReloadableConfig()
	if c.HeartbeatTimeout != disabledElectionTimeout || g.IsRebuilding() {
		return
	}
	c.HeartbeatTimeout, c.ElectionTimeout = g.env.Heartbeat, g.env.Heartbeat
	if err := r.ReloadConfig(c); err != nil {
		g.log.Error("failed to set the Raft timeouts", "err", err)
	}
}
