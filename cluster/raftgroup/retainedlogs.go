package raftgroup

import (
	"math"

	"github.com/hashicorp/raft"

	"warren/storage/raftlog"
)

// A busy group writes more than its trailing entries between two snapshots. A follower that has installed one would then
// find the next entries compacted, and need one snapshot after another. The leader therefore postpones the compaction of
// entries that a responsive follower needs next.
//
// This is safe because it only deletes fewer entries than Raft has asked for, as a larger TrailingLogs would.

// retainedBytesMax limits the log that a leader keeps for a follower. Snapshots close a larger gap with fewer writes.
const retainedBytesMax = 4 * SnapshotBytes

// limitCompaction returns up to where the log is deleted now, if Raft compacts the entries first..last.
func (g *Group) limitCompaction(r *raftRun, first, last uint64) uint64 {
	r.compactableTo.Store(0)
	if !r.isLeading() {
		return last
	}

	// A follower continues from the last entry of a snapshot. Once there is a newer one, Raft reads that entry's term in the log.
	if list, err := g.stores.snapshots.List(); err == nil && len(list) > 0 {
		last = min(last, list[0].Index-1)
	}

	keepFrom := g.findOldestNeeded(r, first)
	if keepFrom > last {
		return last
	}
	r.compactableTo.Store(last)
	return keepFrom - 1
}

// findRetained returns the entries whose compaction is postponed, if there are any.
func (g *Group) findRetained(r *raftRun) (first, last uint64, found bool) {
	if r == nil {
		return 0, 0, false
	}

	last = r.compactableTo.Load()
	first, err := g.stores.log.FirstIndex()
	return first, last, err == nil && 0 < first && first <= last
}

// resumeCompaction deletes the retained entries that no follower needs any more.
func (g *Group) resumeCompaction() {
	r := g.raft.Load()
	if first, last, found := g.findRetained(r); found {
		g.compactOrWarn(r, min(last+1, g.findOldestNeeded(r, first)))
	}
}

// unpinWAL deletes all retained entries if those that are needed keep too many files in use. Their follower gets a
// snapshot instead.
func (g *Group) unpinWAL() {
	g.resumeCompaction()

	r := g.raft.Load()
	_, last, found := g.findRetained(r)
	log, isInWAL := g.stores.log.(*raftlog.GroupLog)
	if found && isInWAL && log.IsPinning() {
		g.compactOrWarn(r, last+1)
	}
}

func (g *Group) compactOrWarn(r *raftRun, keepFrom uint64) {
	if err := g.compactLog(r, keepFrom); err != nil {
		g.log.Warn("failed to compact the log", "err", err)
	}
}

// isLeading may be called from Raft's own goroutines.
func (r *raftRun) isLeading() bool {
	current := r.startedRaft.Load()
	return current != nil && current.State() == raft.Leader
}

// findOldestNeeded returns the oldest entry that is worth keeping for a follower, or math.MaxUint64 if there is none. The
// log begins at first.
func (g *Group) findOldestNeeded(r *raftRun, first uint64) uint64 {
	oldest := uint64(math.MaxUint64)
	if !r.isLeading() {
		return oldest
	}

	current := r.startedRaft.Load()
	end := current.LastIndex() + 1
	retainableFrom := max(first, end-min(end, g.countRetainable()))
	for _, s := range current.GetConfiguration().Configuration().Servers {
		index, isKnown := r.transport.OldestNeeded(string(s.ID), current.CurrentTerm())
		if isKnown && index >= retainableFrom {
			oldest = min(oldest, index)
		}
	}
	return oldest
}

// countRetainable returns how many of the newest entries may be kept for a follower. A short disk does not lower that
// number: the follower's disk is probably short too, and then has no room for a snapshot beside its own data.
func (g *Group) countRetainable() uint64 {
	log, hasSizes := g.stores.log.(tailSizer)
	m, isLinker := g.machine.(Linker)
	if !hasSizes || !isLinker {
		return 0
	}
	return log.CountNewestWithin(min(m.BodyBytes()/trailingDivisor, retainedBytesMax), trailingEntriesMax)
}
