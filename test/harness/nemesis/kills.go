package nemesis

import (
	"math/rand/v2"
	"time"

	"warren/test/harness/fault"
)

func (r *Run) killFor(d time.Duration, node int) {
	r.t.Helper()
	r.Kill(node)
	r.Pause(d)
	r.Start(node)
}

func (r *Run) freezeFor(d time.Duration, node int) {
	r.t.Helper()
	r.Freeze(node)
	r.Pause(d)
	r.Thaw(node)
}

// killIsolated kills and restarts a node while it is isolated.
func killIsolated(r *Run, rnd *rand.Rand) {
	x, _, _ := r.pickNodes(rnd)
	r.SetLinks("isolate one node", Dropped, r.NodeLinks(x)...)
	r.Pause(randDuration(rnd, 2000, 4000))
	r.killFor(randDuration(rnd, 500, 2000), x)
	r.Pause(randDuration(rnd, 2000, 5000))
}

// isolateAndKillOther isolates one node, then kills and restarts a node of the majority.
func isolateAndKillOther(r *Run, rnd *rand.Rand) {
	x, y, _ := r.pickNodes(rnd)
	r.SetLinks("isolate one node", Dropped, r.NodeLinks(x)...)
	r.Pause(randDuration(rnd, 1000, 4000))
	r.killFor(randDuration(rnd, 300, 1800), y)
	r.Pause(randDuration(rnd, 4000, 8000))
}

func isolateAndFreezeOther(r *Run, rnd *rand.Rand) {
	x, y, _ := r.pickNodes(rnd)
	r.SetLinks("isolate one node", Dropped, r.NodeLinks(x)...)
	r.Pause(randDuration(rnd, 1000, 4000))
	r.freezeFor(randDuration(rnd, 1000, 5000), y)
	r.Pause(randDuration(rnd, 3000, 6000))
}

func killAllIsolated(r *Run, rnd *rand.Rand) {
	r.SetLinks("isolate all nodes", Dropped, r.linksOf(fault.IsolateAll, 0, 0)...)
	r.Pause(randDuration(rnd, 1000, 3000))
	r.Kill(r.AllNodes()...)
	r.Start(r.AllNodes()...)
	r.Pause(2 * time.Second)
}

// freezeBridge cuts the link between two nodes and freezes a third that reaches both.
func freezeBridge(r *Run, rnd *rand.Rand) {
	x, y, z := r.pickNodes(rnd)
	r.SetLinks("one link", Dropped, BothDirections(x, y)...)
	r.Pause(randDuration(rnd, 2000, 4000))
	r.freezeFor(randDuration(rnd, 1000, 4000), z)
	r.Pause(randDuration(rnd, 3000, 6000))
}

func killBridge(r *Run, rnd *rand.Rand) {
	x, y, z := r.pickNodes(rnd)
	r.SetLinks("one link", Dropped, BothDirections(x, y)...)
	r.Pause(randDuration(rnd, 2000, 4000))
	r.killFor(randDuration(rnd, 500, 2000), z)
	r.Pause(randDuration(rnd, 4000, 7000))
}

// killTwo kills two nodes without any network fault.
func killTwo(r *Run, rnd *rand.Rand) {
	x, y, _ := r.pickNodes(rnd)
	r.Kill(x, y)
	r.Pause(randDuration(rnd, 0, 1000))
	r.Start(x, y)
	r.Pause(6 * time.Second)
}

// killInMajority partitions the cluster and kills a node on the majority side.
func killInMajority(r *Run, rnd *rand.Rand) {
	minority, majority := r.pickSides(rnd)
	r.SetLinks("two sides", Dropped, LinksBetween(minority, majority)...)
	r.Pause(randDuration(rnd, 2000, 4000))
	r.killFor(randDuration(rnd, 1000, 2000), majority[0])
	r.Pause(randDuration(rnd, 5000, 8000))
}

// randomFaults injects a sequence of small faults, some of which overlap.
func randomFaults(r *Run, rnd *rand.Rand) {
	for range 9 {
		x, y, _ := r.pickNodes(rnd)
		switch rnd.IntN(6) {
		case 0:
			r.SetLinks("isolate one node", Dropped, r.NodeLinks(x)...)
		case 1:
			r.SetLinks("one link", Refused, BothDirections(x, y)...)
		case 2:
			r.SetLinks("one direction", Dropped, r.linksOf(fault.OneWay, x, y)...)
		case 3:
			r.heal()
		case 4:
			r.killFor(randDuration(rnd, 100, 600), x)
		case 5:
			r.freezeFor(randDuration(rnd, 300, 2300), x)
		}
		r.Pause(randDuration(rnd, 200, 1700))
	}
}

// maxKillDelayMs is the maximum delay between a confirm and a kill.
const maxKillDelayMs = 80

// killInTurn kills each node in turn and then all at once. They restart in random order, the last sometimes
// only after the others are serving.
func killInTurn(r *Run, rnd *rand.Rand) {
	for range r.rounds {
		for _, i := range r.AllNodes() {
			r.awaitService("all nodes are up")
			r.Pause(randDuration(rnd, 0, maxKillDelayMs))
			r.Kill(i)
			r.awaitService("a node is dead")
			r.Start(i)
			r.Cluster.WaitReady()
		}
		r.awaitService("all nodes are up")
		r.Pause(randDuration(rnd, 0, maxKillDelayMs))
		r.Kill(r.AllNodes()...)
		delayLastNode := rnd.IntN(2) == 0
		for at, i := range rnd.Perm(r.nodeCount) {
			if at == r.nodeCount-1 && delayLastNode {
				r.awaitService("all nodes but one are restarted")
			}
			r.Start(i + 1)
			r.Cluster.WaitAlive(i + 1)
		}
		r.Cluster.WaitReady()
	}
}

func stopInTurn(r *Run, _ *rand.Rand) {
	for _, i := range r.AllNodes() {
		r.awaitService("all nodes are up")
		r.Stop(i)
		r.awaitService("a node has stopped")
		r.Start(i)
		r.Cluster.WaitReady()
	}
}

// freezeLeader freezes the node that leads a queue.
func freezeLeader(r *Run, _ *rand.Rand) {
	leader := r.Cluster.Leader(1, r.Prefix+"A")
	r.Freeze(leader)
	r.awaitService("a leader is frozen")
	r.Thaw(leader)
	r.Cluster.WaitReady()
	r.awaitService("the old leader is back")
}
