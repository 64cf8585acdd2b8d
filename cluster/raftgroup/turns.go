package raftgroup

import (
	"slices"
	"sync/atomic"
	"time"

	"warren/internal/tick"
)

// The replicas of a group apply the same entries, so each reason for a snapshot arises on all of them at once. A commit
// needs only a majority, and does not wait for a replica that is busy alone. They therefore take turns, without any
// message: each derives its turn from the members. Safety does not depend on the turns, because the log keeps every
// entry until a snapshot covers it.

// periodicSpread is the time over which the replicas spread their periodic snapshots.
const periodicSpread = time.Minute

// growthTurn shifts the snapshots that the log's growth causes. One of them waits for extraBytes, which differ between
// the replicas. Those that follow it keep that distance. A snapshot for any other reason aligns the replicas again.
type growthTurn struct {
	extraBytes atomic.Int64
	lastNumber uint64 // of the last such snapshot among all that were taken, or 0; owned by runSnapshots
}

// turn returns this replica's part of a cycle, from 0 to below 1. Each group begins with another node.
func (g *Group) turn() float64 {
	servers, _, _ := g.Servers() // without them, the replica goes first
	if !slices.ContainsFunc(servers, func(s Server) bool { return s.ID == g.env.Node }) {
		return 0
	}

	position := g.gid
	for _, s := range servers {
		if s.ID < g.env.Node {
			position++
		}
	}
	return float64(position%uint64(len(servers))) / float64(len(servers))
}

// claimGrowthTurn reports whether the log has grown enough for this replica to take a snapshot now.
func (g *Group) claimGrowthTurn() bool {
	t, taken := &g.growthTurn, g.snapshots.taken.Load()
	isShifted := taken > 0 && t.lastNumber == taken
	if !isShifted {
		t.extraBytes.Store(int64(g.turn() * SnapshotBytes))
	}
	if g.hasReachedTurn() {
		t.lastNumber = taken + 1
	}
	return g.snapshotDue()
}

func (g *Group) hasReachedTurn() bool {
	return g.fsm.logGrowth.bytesSinceSnapshot() >= SnapshotBytes+g.growthTurn.extraBytes.Load()
}

// hasTooMuchUnsaved reports whether the replica cannot wait for its turn. The disk's ballast covers a snapshot that
// writes SnapshotBytes of bodies, and no more.
func (g *Group) hasTooMuchUnsaved() bool {
	if g.fsm.logGrowth.bytesSinceSnapshot() < SnapshotBytes {
		return false
	}

	folder := g.segments()
	return folder != nil && folder.Unsaved() >= SnapshotBytes
}

// afterPeriodicInterval and afterReclaimInterval also stagger the groups of a node, by their numbers.
func (g *Group) afterPeriodicInterval() <-chan time.Time {
	interval := snapshotEvery + time.Duration(g.gid*37%120)*time.Second
	return time.After(interval + time.Duration(g.turn()*float64(periodicSpread)))
}

func (g *Group) afterReclaimInterval() <-chan time.Time {
	return time.After(tick.UntilTurn(reclaimEvery+time.Duration(g.gid%8)*time.Second, g.turn()))
}
