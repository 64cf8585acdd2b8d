package nemesis

import (
	"math/rand/v2"
	"time"

	"warren/test/harness/load"
	"warren/test/harness/past"
)

// Directories that can be put on a small disk: the queue log or the whole data directory.
const (
	logDisk   = "wal"
	wholeDisk = "."
)

// bulkFlows returns a flow that fills the log's files within seconds.
func bulkFlows() []load.Flow {
	return []load.Flow{{Queue: "bulk", Period: 25 * time.Millisecond, Bytes: 256 << 10, Prefetch: 100, Sparse: true}}
}

// fillDisk fills a node's disk until the node reports it.
func (r *Run) fillDisk(node int) {
	r.t.Helper()
	r.conditions[node] = past.DiskFull
	r.recordEvent("the disk of %d gets full", node)
	r.disks[node-1].FillUntilReported(r.Cluster.Node(node))
	r.recordEvent("%d reports that its disk is full", node)
}

// allFullDuration is how long all disks stay full. Clients keep publishing and are refused.
const allFullDuration = 3 * time.Second

// fillLogDisks fills the log disk of a queue leader, then of all nodes, and frees the space again. No disk alarm
// intervenes, so appends fail.
func fillLogDisks(r *Run, _ *rand.Rand) {
	leader := r.Cluster.Leader(1, r.Prefix+"bulk")
	r.fillDisk(leader)
	r.awaitService("one disk is full")
	next := leader%r.nodeCount + 1
	r.fillDisk(next) // while a leader still replicates to it
	for i := range r.disks {
		if i != leader-1 && i != next-1 {
			r.conditions[i+1] = past.DiskFull
			r.recordEvent("the disk of %d is full", i+1)
			r.disks[i].Fill()
		}
	}
	r.Pause(allFullDuration)
	for i, d := range r.disks {
		d.Free()
		r.conditions[i+1] = past.Healthy
	}
	r.recordEvent("all disks have free space again")
	r.awaitService("all disks have free space again")
}

// corruptMetadata corrupts the metadata of a killed node, which must then be rebuilt from the other nodes.
func corruptMetadata(r *Run, rnd *rand.Rand) {
	x, _, _ := r.pickNodes(rnd)
	r.Kill(x)
	r.rebuildExpected = true
	DamageMetadata(r.t, r.Cluster.Node(x), r.Prefix+"A")
	maybeNetworkFault(r, rnd)
	r.conditions[x] = past.Joining
	r.recordEvent("%d starts on damaged metadata", x)
	r.Cluster.Node(x).Start()
	r.awaitJoined(x)
}
