package raftgroup

import "time"

// A drained queue still uses disk space: in segments that snapshots link, and in the log since the last
// snapshot. A new snapshot frees both. The older snapshots are deleted too, because the log that follows them
// has been compacted.
const (
	reclaimEvery = 10 * time.Second
	// reclaimBytes is the size of the files that only snapshots still link, above which a snapshot is taken
	// regardless of load.
	reclaimBytes = 256 << 20
	// reclaimBytesMin is the minimum gain for which a snapshot is taken otherwise. The gain is the space that
	// the snapshot frees, minus twice the size of the messages that it must write. The gain must also exceed
	// reclaimGrowthRatio times the log's growth since the last check, so that a busy group waits for
	// SnapshotBytes instead.
	reclaimBytesMin    = 16 << 20
	reclaimGrowthRatio = 16
)

// reclaimCheck is the result of a check for reclaimable space.
type reclaimCheck struct {
	appliedIndex, snapshotCount uint64
	logBytes                    int64 // the log's growth since the last snapshot
	machineBytes                int64 // Linker.LinkedBytes, which also falls when a reader releases files
	unchanged                   bool  // appliedIndex, snapshotCount and machineBytes are the same as at the previous check
	shouldReclaim               bool  // older snapshots, and most of the log, should be deleted
	snapshotCurrent             bool  // the newest snapshot is current, so no new one is needed
}

// checkReclaimable checks the group for reclaimable space. Once a group is idle, it is examined one more
// time, and later checks return early.
func (g *Group) checkReclaimable(previous reclaimCheck) reclaimCheck {
	check := reclaimCheck{appliedIndex: g.fsm.applied.Load(), snapshotCount: g.snapshots.taken.Load(), logBytes: g.fsm.logGrowth.bytesSinceSnapshot()}
	check.snapshotCurrent = g.fsm.logGrowth.entriesSinceSnapshot() == 0
	m, isLinker := g.machine.(Linker)
	if isLinker {
		check.machineBytes = m.LinkedBytes()
	}
	check.unchanged = check.appliedIndex == previous.appliedIndex && check.snapshotCount == previous.snapshotCount && check.machineBytes == previous.machineBytes
	if !isLinker || !g.health.MayLead() || check.unchanged && previous.unchanged {
		return check
	}
	linkedBytes, err := g.stores.snapshots.LinkedBytes()
	if err != nil {
		g.log.Warn("failed to list old snapshots", "err", err)
		return reclaimCheck{}
	}
	recentGrowth := check.logBytes - previous.logBytes
	if recentGrowth < 0 { // there was a snapshot
		recentGrowth = check.logBytes
	}
	check.shouldReclaim = isSnapshotWorthwhile(linkedBytes-check.machineBytes, check.logBytes, recentGrowth, m.BodyBytes())
	return check
}

// isSnapshotWorthwhile reports whether a snapshot frees enough space. heldBytes is the size of the files that
// only snapshots link, logBytes the log's growth since the last snapshot, recentGrowth its growth since the
// last check, and bodyBytes the size of the stored messages. The snapshot writes only the messages that are
// not in segments yet, which amount to at most logBytes.
func isSnapshotWorthwhile(heldBytes, logBytes, recentGrowth, bodyBytes int64) bool {
	gain := heldBytes + logBytes - 2*min(bodyBytes, logBytes)
	return heldBytes > reclaimBytes || gain > reclaimBytesMin && gain > reclaimGrowthRatio*recentGrowth
}
