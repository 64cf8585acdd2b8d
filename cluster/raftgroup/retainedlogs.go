package raftgroup

import (
	"math"

	"github.com/hashicorp/raft"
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
	keepFrom := g.findOldestNeeded(r, first)
	if keepFrom > last {
		r.compactableTo.Store(0)
		return last
	}

	r.compactableTo.Store(last)
	return keepFrom - 1
}

// resumeCompaction deletes the entries that limitCompaction has kept, as far as they are not needed any more.
func (g *Group) resumeCompaction() {
	r := g.raft.Load()
	if r == nil {
		return
	}

	last := r.compactableTo.Load()
	first, err := g.stores.log.FirstIndex()
	if err == nil && 0 < first && first <= last {
		err = g.compactLog(r, min(last+1, g.findOldestNeeded(r, first)))
	}
	if err != nil {
		g.log.Warn("failed to compact the log", "err", err)
	}
}

// findOldestNeeded returns the oldest entry that is worth keeping for a follower, or math.MaxUint64 if there is none. The
// log begins at first.
func (g *Group) findOldestNeeded(r *raftRun, first uint64) uint64 {
	oldest := uint64(math.MaxUint64)
	current := r.startedRaft.Load()
	if current == nil || current.State() != raft.Leader {
		return oldest
	}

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

// countRetainable returns how many of the newest entries may be kept for a follower: none near a limit of disk or memory.
func (g *Group) countRetainable() uint64 {
	log, hasSizes := g.stores.log.(tailSizer)
	m, isLinker := g.machine.(Linker)
	isUrgent := g.env.Background != nil && g.env.Background.IsUrgent()
	if !hasSizes || !isLinker || isUrgent {
		return 0
	}
	return log.CountNewestWithin(min(m.BodyBytes()/trailingDivisor, retainedBytesMax), trailingEntriesMax)
}
