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
	"warren/storage/raftlog"
	"warren/storage/snapshot"
	"warren/storage/vfs"
)

const (
	// neverCampaigns is Raft's election timeout in a replica that must not stand
	// for election: also one that finds itself the only member of an early
	// configuration, in a log that is just being filled, does not elect itself.
	neverCampaigns = 10 * 365 * 24 * time.Hour
	// catchUpPoll is how often a replica that is being rebuilt looks for a leader.
	catchUpPoll = 200 * time.Millisecond
	// ReportMax is how long another node may take to tell of its replica.
	ReportMax = time.Second
	// damagedSuffix marks the file of a term and a vote, and in a Bolt of a whole
	// log, that is kept for a human to look at until the replica is whole again.
	damagedSuffix = ".damaged"
)

// errVoteLost: the term and the vote cannot be read.
var errVoteLost = errors.New("the term and the vote are lost")

// NoteRebuild notes, durably, that the replica of a group is to be rebuilt. It answers
// whether the rebuild begins with this.
func (f Folder) NoteRebuild(gid uint64, why error) (started bool, err error) {
	dir := f.Dir(gid)
	old, err := readRebuildMarker(dir)
	if err != nil || old.step == stepVoteLost || old.step == stepDrop {
		return false, err
	}
	return true, rebuildMarker{stepDrop, why.Error()}.write(dir)
}

// openOrRebuild opens a group's stores, emptied first if a note says so.
func openOrRebuild(ctx context.Context, env Environment, gid uint64, meta bool, log *slog.Logger) (*groupStores, rebuildMarker, error) {
	dir := env.Folder.Dir(gid)
	marker, err := readRebuildMarker(dir)
	if err != nil {
		return nil, marker, err
	}
	if marker.step == stepLeft { // and is a member again
		marker.step = stepDrop
	}
	if marker.step == stepDrop {
		if err := dropStores(env, gid, meta, log); errors.Is(err, errVoteLost) {
			marker = rebuildMarker{stepVoteLost, marker.why + "; " + err.Error()}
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

// dropStores empties the log and removes the snapshots, of a group that a note
// says is being rebuilt. The term and the vote stay; without them it answers
// errVoteLost, and has removed nothing.
func dropStores(env Environment, gid uint64, meta bool, log *slog.Logger) error {
	dir := env.Folder.Dir(gid)
	o := raftlog.Options{Log: log, Fatal: env.Fatal, CacheBytes: -1}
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
	if err != nil { // whoever has acknowledged anything has a term
		return fmt.Errorf("%w: %w", errVoteLost, err)
	}
	if !meta && env.WAL != nil {
		if _, err := env.WAL.Drop(gid); err != nil {
			return err
		}
	}
	return snapshot.Clear(env.files(), filepath.Join(dir, snapshotsDir))
}

// recoverTerm makes up for a term and a vote that are lost. Whoever this replica
// voted for, or heard of a term from, was in that term; so the newest term of
// all others is at least as new as any that it promised something in. In that
// one it has voted, for itself: it will vote for nobody in it. Asking a majority
// would not do: the one it voted for may be the one that was not asked.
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
	b, err := raftlog.OpenBolt(path, raftlog.Options{Log: log, Fatal: env.Fatal, CacheBytes: -1})
	if err != nil {
		return err
	}
	err = errors.Join(
		b.SetUint64(keyVoteTerm, term), b.Set(keyVoteCandidate, []byte(env.Node)),
		b.SetUint64(keyCurrentTerm, term), // last: this says that all is there
		b.Close())
	if err == nil {
		err = fs.SyncDir(filepath.Dir(path))
	}
	return err
}

// awaitRebuilt waits until this replica has again all that it can be counted for, and
// then gives it back its say.
//
// That is so when it has applied up to the newest entry of a leader, asked
// after the old log was gone, of a term no older than its own. Entries that
// were committed by counting it in an earlier term are in that leader's log,
// because its electors met their majority in somebody else. Entries of the
// leader's own term that it acknowledged before are there, since the leader names
// the newest that it has sent: that leader still counts it for them, and rightly
// from here on. The commit index alone would not do: a leader that counts it
// for an entry may commit that one a moment later.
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

// waitCaughtUp waits for the entry at last, which the leader of term had. It may
// have gone with that leader, and never come: the next one is asked anew.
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

// leaderLastIndex asks the group's leader for its newest entry, and its term.
func (g *Group) leaderLastIndex(ctx context.Context) (last, term uint64, err error) {
	leader, term, ok := g.Leader()
	if !ok {
		return 0, 0, raft.ErrNotLeader
	}
	ctx, cancel := context.WithTimeout(ctx, ReportMax)
	defer cancel()
	r, err := g.env.Report(ctx, leader, g.gid)
	if err != nil {
		return 0, 0, err
	}
	if !r.Leads || r.Term < term {
		return 0, 0, raft.ErrNotLeader
	}
	return r.last, r.Term, nil
}

// endRebuild ends the rebuild. A crash before the note is gone only has the
// replica abstain once more.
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

// restoreTimeouts gives a run of Raft that began in a rebuild its timeouts back.
func (g *Group) restoreTimeouts(r *raftRun) {
	g.reloading.Lock()
	defer g.reloading.Unlock()
	c := r.ReloadableConfig()
	if c.HeartbeatTimeout != neverCampaigns || g.Rebuilding() {
		return
	}
	c.HeartbeatTimeout, c.ElectionTimeout = g.env.Heartbeat, g.env.Heartbeat
	if err := r.ReloadConfig(c); err != nil {
		g.log.Error("failed to set the Raft timeouts", "err", err)
	}
}
