package nemesis

import (
	"math/rand/v2"
	"time"

	"warren/test/harness/load"
	"warren/test/harness/past"
)

// What can be on a small disk: the log of a node's queues, or all that it has.
const (
	logDisk   = "wal"
	wholeDisk = "."
)

// bulkFlows makes the files of the log full within seconds.
func bulkFlows() []load.Flow {
	return []load.Flow{{Queue: "bulk", Period: 25 * time.Millisecond, Bytes: 256 << 10, Prefetch: 100, Rare: true}}
}

// fillDisk takes a node's disk until the node says so.
func (r *Run) fillDisk(node int) {
	r.t.Helper()
	r.nodes[node] = past.Full
	r.record("the disk of %d gets full", node)
	r.disks[node-1].FullAt(r.Cluster.Node(node))
	r.record("%d says that its disk is full", node)
}

// allFullDuration is for how long no disk has room: clients go on, and are refused.
const allFullDuration = 3 * time.Second

// fullLogs has the disk of the logs full on one node that leads queues, then on all of them,
// and gives the room back. Nobody's alarm helps here: appends are refused.
func fullLogs(r *Run, _ *rand.Rand) {
	leader := r.Cluster.Leader(1, r.Prefix+"bulk")
	r.fillDisk(leader)
	r.awaitService("one disk is full")
	next := leader%r.n + 1
	r.fillDisk(next) // while there is a leader that sends it something
	for i := range r.disks {
		if i != leader-1 && i != next-1 {
			r.nodes[i+1] = past.Full
			r.record("the disk of %d is full", i+1)
			r.disks[i].Fill()
		}
	}
	r.Pause(allFullDuration)
	for i, d := range r.disks {
		d.Free()
		r.nodes[i+1] = past.Well
	}
	r.record("all disks have room again")
	r.awaitService("all disks have room again")
}

// damage changes bytes in the metadata of a node that has been killed. The others bring it
// up to what they have.
func damage(r *Run, rnd *rand.Rand) {
	x, _, _ := r.pickNodes(rnd)
	r.Kill(x)
	r.rebuilt = true
	Damage(r.t, r.Cluster.Node(x), r.Prefix+"A")
	maybeNetworkFault(r, rnd)
	r.nodes[x] = past.Coming
	r.record("%d starts on damaged metadata", x)
	r.Cluster.Node(x).Start()
	r.awaitJoined(x)
}
