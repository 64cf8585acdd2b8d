package raftgroup

// The shared log writes faster to files that it has used before, and asks for snapshots that let
// old ones go. A group takes one if that frees much more of the log than it has to write.
const (
	// recycleGainMin is how many times as much.
	recycleGainMin = 32
	// snapshotOverhead is what the syncs of a snapshot cost, in bytes that take as long to write.
	snapshotOverhead = 128 << 10
)

// worthRecycling reports whether a snapshot is cheap beside the log that it frees.
func (g *Group) worthRecycling() bool {
	log, hasSizes := g.stores.log.(tailSizer)
	m, links := g.machine.(Linker)
	if !hasSizes || !links {
		return false
	}
	bodies := m.BodyBytes()
	writes := min(bodies, g.fsm.growth.bytesSince()) + g.snapshots.lastBytes.Load()
	return log.BytesBefore(trailingCount(log, bodies)) >= recycleGainMin*(writes+snapshotOverhead)
}
