package nemesis

import (
	"math/rand/v2"
	"time"

	"warren/test/harness/fault"
)

// killFor has a node be away for a while.
func (r *Run) killFor(d time.Duration, node int) {
	r.t.Helper()
	r.Kill(node)
	r.Pause(d)
	r.Start(node)
}

// freezeFor has a node hang for a while.
func (r *Run) freezeFor(d time.Duration, node int) {
	r.t.Helper()
	r.Freeze(node)
	r.Pause(d)
	r.Thaw(node)
}

// killIsolated kills the node that is cut off, and starts it while it still is.
func killIsolated(r *Run, rnd *rand.Rand) {
	x, _, _ := r.pickNodes(rnd)
	r.Set("one alone", Dropped, r.Around(x)...)
	r.Pause(randDuration(rnd, 2000, 4000))
	r.killFor(randDuration(rnd, 500, 2000), x)
	r.Pause(randDuration(rnd, 2000, 5000))
}

// killOther kills a node of the majority, and starts it again.
func killOther(r *Run, rnd *rand.Rand) {
	x, y, _ := r.pickNodes(rnd)
	r.Set("one alone", Dropped, r.Around(x)...)
	r.Pause(randDuration(rnd, 1000, 4000))
	r.killFor(randDuration(rnd, 300, 1800), y)
	r.Pause(randDuration(rnd, 4000, 8000))
}

func freezeOther(r *Run, rnd *rand.Rand) {
	x, y, _ := r.pickNodes(rnd)
	r.Set("one alone", Dropped, r.Around(x)...)
	r.Pause(randDuration(rnd, 1000, 4000))
	r.freezeFor(randDuration(rnd, 1000, 5000), y)
	r.Pause(randDuration(rnd, 3000, 6000))
}

func killAllIsolated(r *Run, rnd *rand.Rand) {
	r.Set("all apart", Dropped, r.linksOf(fault.AllApart, 0, 0)...)
	r.Pause(randDuration(rnd, 1000, 3000))
	r.Kill(r.All()...)
	r.Start(r.All()...)
	r.Pause(2 * time.Second)
}

// freezeBridge freezes the node that sees two that do not see each other.
func freezeBridge(r *Run, rnd *rand.Rand) {
	x, y, z := r.pickNodes(rnd)
	r.Set("one link", Dropped, Both(x, y)...)
	r.Pause(randDuration(rnd, 2000, 4000))
	r.freezeFor(randDuration(rnd, 1000, 4000), z)
	r.Pause(randDuration(rnd, 3000, 6000))
}

func killBridge(r *Run, rnd *rand.Rand) {
	x, y, z := r.pickNodes(rnd)
	r.Set("one link", Dropped, Both(x, y)...)
	r.Pause(randDuration(rnd, 2000, 4000))
	r.killFor(randDuration(rnd, 500, 2000), z)
	r.Pause(randDuration(rnd, 4000, 7000))
}

// killTwo has no fault of the network at all.
func killTwo(r *Run, rnd *rand.Rand) {
	x, y, _ := r.pickNodes(rnd)
	r.Kill(x, y)
	r.Pause(randDuration(rnd, 0, 1000))
	r.Start(x, y)
	r.Pause(6 * time.Second)
}

// killInMajority kills one of the three that are left.
func killInMajority(r *Run, rnd *rand.Rand) {
	few, many := r.pickSides(rnd)
	r.Set("two sides", Dropped, Between(few, many)...)
	r.Pause(randDuration(rnd, 2000, 4000))
	r.killFor(randDuration(rnd, 1000, 2000), many[0])
	r.Pause(randDuration(rnd, 5000, 8000))
}

// randomFaults is one small fault after another, some of them at the same time.
func randomFaults(r *Run, rnd *rand.Rand) {
	for range 9 {
		x, y, _ := r.pickNodes(rnd)
		switch rnd.IntN(6) {
		case 0:
			r.Set("one alone", Dropped, r.Around(x)...)
		case 1:
			r.Set("one link", Refused, Both(x, y)...)
		case 2:
			r.Set("one direction", Dropped, r.linksOf(fault.OneWay, x, y)...)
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

// maxKillDelayMs is how long after a confirm a kill comes, at most.
const maxKillDelayMs = 80

// killInTurn kills one node after the other, and then all at once. These start in any order,
// the last one now and then when the others are at work.
func killInTurn(r *Run, rnd *rand.Rand) {
	for range r.rounds {
		for _, i := range r.All() {
			r.awaitService("all nodes are up")
			r.Pause(randDuration(rnd, 0, maxKillDelayMs))
			r.Kill(i)
			r.awaitService("a node is dead")
			r.Start(i)
			r.Cluster.WaitReady()
		}
		r.awaitService("all nodes are up")
		r.Pause(randDuration(rnd, 0, maxKillDelayMs))
		r.Kill(r.All()...)
		late := rnd.IntN(2) == 0
		for at, i := range rnd.Perm(r.n) {
			if at == r.n-1 && late {
				r.awaitService("all but one are restarted")
			}
			r.Start(i + 1)
			r.Cluster.WaitAlive(i + 1)
		}
		r.Cluster.WaitReady()
	}
}

// stopInTurn stops one node after the other in order.
func stopInTurn(r *Run, _ *rand.Rand) {
	for _, i := range r.All() {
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
	r.awaitService("a leader hangs")
	r.Thaw(leader)
	r.Cluster.WaitReady()
	r.awaitService("the old leader is back")
}
