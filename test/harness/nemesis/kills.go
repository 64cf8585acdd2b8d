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

// killAlone kills the node that is cut off, and starts it while it still is.
func killAlone(r *Run, rnd *rand.Rand) {
	x, _, _ := r.someone(rnd)
	r.Set("one alone", Dropped, r.Around(x)...)
	r.Pause(some(rnd, 2000, 4000))
	r.killFor(some(rnd, 500, 2000), x)
	r.Pause(some(rnd, 2000, 5000))
}

// killOther kills a node of the majority, and starts it again.
func killOther(r *Run, rnd *rand.Rand) {
	x, y, _ := r.someone(rnd)
	r.Set("one alone", Dropped, r.Around(x)...)
	r.Pause(some(rnd, 1000, 4000))
	r.killFor(some(rnd, 300, 1800), y)
	r.Pause(some(rnd, 4000, 8000))
}

func freezeOther(r *Run, rnd *rand.Rand) {
	x, y, _ := r.someone(rnd)
	r.Set("one alone", Dropped, r.Around(x)...)
	r.Pause(some(rnd, 1000, 4000))
	r.freezeFor(some(rnd, 1000, 5000), y)
	r.Pause(some(rnd, 3000, 6000))
}

func killAllApart(r *Run, rnd *rand.Rand) {
	r.Set("all apart", Dropped, r.linksOf(fault.AllApart, 0, 0)...)
	r.Pause(some(rnd, 1000, 3000))
	r.Kill(r.All()...)
	r.Start(r.All()...)
	r.Pause(2 * time.Second)
}

// freezeBridge freezes the node that sees two that do not see each other.
func freezeBridge(r *Run, rnd *rand.Rand) {
	x, y, z := r.someone(rnd)
	r.Set("one link", Dropped, Both(x, y)...)
	r.Pause(some(rnd, 2000, 4000))
	r.freezeFor(some(rnd, 1000, 4000), z)
	r.Pause(some(rnd, 3000, 6000))
}

func killBridge(r *Run, rnd *rand.Rand) {
	x, y, z := r.someone(rnd)
	r.Set("one link", Dropped, Both(x, y)...)
	r.Pause(some(rnd, 2000, 4000))
	r.killFor(some(rnd, 500, 2000), z)
	r.Pause(some(rnd, 4000, 7000))
}

// killTwo has no fault of the network at all.
func killTwo(r *Run, rnd *rand.Rand) {
	x, y, _ := r.someone(rnd)
	r.Kill(x, y)
	r.Pause(some(rnd, 0, 1000))
	r.Start(x, y)
	r.Pause(6 * time.Second)
}

// killInMajority kills one of the three that are left.
func killInMajority(r *Run, rnd *rand.Rand) {
	few, many := r.sides(rnd)
	r.Set("two sides", Dropped, Between(few, many)...)
	r.Pause(some(rnd, 2000, 4000))
	r.killFor(some(rnd, 1000, 2000), many[0])
	r.Pause(some(rnd, 5000, 8000))
}

// anything is one small fault after another, some of them at the same time.
func anything(r *Run, rnd *rand.Rand) {
	for range 9 {
		x, y, _ := r.someone(rnd)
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
			r.killFor(some(rnd, 100, 600), x)
		case 5:
			r.freezeFor(some(rnd, 300, 2300), x)
		}
		r.Pause(some(rnd, 200, 1700))
	}
}

// momentMax is how long after a confirm a kill comes, at most.
const momentMax = 80

// killInTurn kills one node after the other, and then all at once. These start in any order,
// the last one now and then when the others are at work.
func killInTurn(r *Run, rnd *rand.Rand) {
	for range r.rounds {
		for _, i := range r.All() {
			r.awaitService("all nodes are up")
			r.Pause(some(rnd, 0, momentMax))
			r.Kill(i)
			r.awaitService("a node is dead")
			r.Start(i)
			r.Cluster.WaitReady()
		}
		r.awaitService("all nodes are up")
		r.Pause(some(rnd, 0, momentMax))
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
