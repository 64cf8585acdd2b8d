package raftgroup

import (
	"context"
	"errors"

	"warren/cluster/transport"
)

// A group continues without a follower that has no space for its entries, nor for a snapshot beside its own data. That
// follower would never catch up, or learn of a purge. It is therefore rebuilt, once its leader has a snapshot that fits
// in the place of that data.
//
// This loses no committed entry. The snapshot ends after the follower's log, so a majority without the follower
// has stored everything up to there, unless that majority was restored from older disks; see IsAhead. The rebuild
// has its usual safeguards; see Cluster.Rebuild.

// replacementPercent limits a replacement's share of the space that it could take. A queue that hovers around the size of
// the disk would otherwise be copied again and again.
const replacementPercent = 90

// errOutOfSpace is the reason for such a rebuild.
var errOutOfSpace = errors.New("it has no disk space to catch up, and will be replaced by its leader's copy")

// FullFollower describes a follower that cannot catch up for lack of disk space.
type FullFollower struct {
	LastIndex uint64
	Bytes     int64 // the most that a replacement may take
}

// RefusedBytes returns what the latest snapshot would have written, if the disk had no space for that, and otherwise 0.
func (g *Group) RefusedBytes() int64 { return g.health.RefusedBytes.Load() }

// FullFollower describes this replica, if it lacks space. A replacement may also take freeBytes, and must leave gainMin.
func (g *Group) FullFollower(freeBytes, gainMin int64) (f FullFollower, ok bool) {
	m, isLinker := g.machine.(Linker)
	r := g.raft.Load()
	if !isLinker || r == nil || !g.health.LacksSpace.Load() || g.Damaged() != nil {
		return f, false
	}
	// The log does not count, or a replica would be replaced while its queues are still growing.
	space := max(m.LinkedBytes(), m.BodyBytes()) + freeBytes
	f = FullFollower{LastIndex: r.LastIndex(), Bytes: space/100*replacementPercent - gainMin}
	return f, f.Bytes > 0
}

// MarkOutOfSpace asks for the rebuild of a full follower, also if it has run out of space during a rebuild.
func (g *Group) MarkOutOfSpace() {
	state := transport.Damaged
	if g.IsRebuilding() {
		state = transport.LogLost
	}
	g.markDamaged(errOutOfSpace, state)
}

// IsTooLargeFor reports whether this replica leads, and has more messages than can replace a follower's data.
func (g *Group) IsTooLargeFor(f FullFollower) bool {
	m, isLinker := g.machine.(Linker)
	_, leads := g.LeadingTerm()
	return isLinker && leads && g.AppliedIndex() > f.LastIndex && m.BodyBytes() > f.Bytes
}

// PrepareReplacement reports whether this replica leads, and has a snapshot that can replace a follower's data.
// If only its unused space prevents that, it takes a step towards freeing it.
func (g *Group) PrepareReplacement(ctx context.Context, f FullFollower, freeBytes func() int64) bool {
	m, isLinker := g.machine.(Linker)
	_, leads := g.LeadingTerm()
	if !isLinker || !leads || g.AppliedIndex() <= f.LastIndex || m.BodyBytes() > f.Bytes {
		return false
	}
	if g.canReplace(f) {
		return true
	}
	g.Reclaim(ctx, Shortage{Alarm: true, FreeBytes: freeBytes})
	return g.canReplace(f)
}

func (g *Group) canReplace(f FullFollower) bool {
	linkedBytes, err := g.stores.snapshots.LinkedBytes()
	laterBytes := 2 * g.fsm.logGrowth.bytesSinceSnapshot() // in the log, and in files
	fits := linkedBytes+g.snapshots.lastBytes.Load()+laterBytes <= f.Bytes
	first, firstErr := g.stores.log.FirstIndex()
	sendsSnapshot := firstErr == nil && first != 1 // a complete log would fill the follower's disk again
	return err == nil && fits && sendsSnapshot && g.snapshots.lastIndex.Load() > f.LastIndex
}
