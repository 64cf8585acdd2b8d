package raftgroup

// The WAL writes faster to recycled files, so it asks groups for snapshots that would free its old files. A
// group takes such a snapshot only if it frees many more bytes of log than it has to write.
const (
	// recycleGainMin is the minimum ratio of freed to written bytes.
	recycleGainMin = 32
	// snapshotOverhead is the cost of a snapshot's syncs, as an equivalent number of written bytes.
	snapshotOverhead = 128 << 10
)

// isRecycleWorthwhile reports whether a snapshot is cheap compared to the log that it frees.
func (g *Group) isRecycleWorthwhile() bool {
	log, hasSizes := g.stores.log.(tailSizer)
	m, isLinker := g.machine.(Linker)
	if !hasSizes || !isLinker {
		return false
	}
	if _, _, isRetaining := g.findRetained(g.raft.Load()); isRetaining { // a snapshot would not free the oldest entries
		return false
	}
	bodyBytes := m.BodyBytes()
	writeBytes := min(bodyBytes, g.fsm.logGrowth.bytesSinceSnapshot()) + g.snapshots.lastBytes.Load()
	return log.BytesBefore(trailingCount(log, bodyBytes, g.env.DiskBytes)) >= recycleGainMin*(writeBytes+snapshotOverhead)
}
