package nemesis

import (
	"math/rand/v2"
	"time"

	"warren/test/harness/fault"
)

// pickNodes returns three distinct random nodes.
func (r *Run) pickNodes(rnd *rand.Rand) (x, y, z int) {
	order := rnd.Perm(r.nodeCount)
	return order[0] + 1, order[1] + 1, order[2] + 1
}

// randDuration returns a random duration between fromMs and toMs milliseconds.
func randDuration(rnd *rand.Rand, fromMs, toMs int) time.Duration {
	return time.Duration(fromMs+rnd.IntN(toMs-fromMs+1)) * time.Millisecond
}

func randCut(rnd *rand.Rand) Verdict { return []Verdict{Dropped, Refused}[rnd.IntN(2)] }

// isolateNode returns a schedule that cuts one node off from the others.
func isolateNode(v Verdict, fromMs, toMs int) func(*Run, *rand.Rand) {
	return func(r *Run, rnd *rand.Rand) {
		x, _, _ := r.pickNodes(rnd)
		r.SetLinks("isolate one node", v, r.NodeLinks(x)...)
		r.Pause(randDuration(rnd, fromMs, toMs))
	}
}

// dropInbound drops all packets from other nodes to one node.
func dropInbound(r *Run, rnd *rand.Rand) {
	x, _, _ := r.pickNodes(rnd)
	r.SetLinks("inbound links", Dropped, r.linksOf(fault.IsolateInbound, x, 0)...)
	r.Pause(randDuration(rnd, 6000, 12000))
}

// dropOutbound drops all packets from one node to the others.
func dropOutbound(r *Run, rnd *rand.Rand) {
	x, _, _ := r.pickNodes(rnd)
	r.SetLinks("outbound links", Dropped, r.OutboundLinks(x)...)
	r.Pause(randDuration(rnd, 6000, 12000))
}

// cutLink returns a schedule that cuts the link between two nodes. Every node still reaches a majority.
func cutLink(v Verdict, fromMs, toMs int) func(*Run, *rand.Rand) {
	return func(r *Run, rnd *rand.Rand) {
		x, y, _ := r.pickNodes(rnd)
		r.SetLinks("one link", v, BothDirections(x, y)...)
		r.Pause(randDuration(rnd, fromMs, toMs))
	}
}

func cutOneDirection(r *Run, rnd *rand.Rand) {
	x, y, _ := r.pickNodes(rnd)
	r.SetLinks("one direction", Dropped, r.linksOf(fault.OneWay, x, y)...)
	r.Pause(randDuration(rnd, 7000, 14000))
}

// flapNode isolates one node repeatedly.
func flapNode(r *Run, rnd *rand.Rand) {
	x, _, _ := r.pickNodes(rnd)
	v := randCut(rnd)
	for remaining := 9 * time.Second; remaining > 0; {
		down, up := randDuration(rnd, 150, 750), randDuration(rnd, 100, 700)
		r.SetLinks("isolate one node", v, r.NodeLinks(x)...)
		r.Pause(down)
		r.heal()
		r.Pause(up)
		remaining -= down + up
	}
}

// flapLinks cuts one link at a time. Every node always reaches a majority.
func flapLinks(r *Run, rnd *rand.Rand) {
	for remaining := 9 * time.Second; remaining > 0; {
		x, y, _ := r.pickNodes(rnd)
		r.setOnlyLinks("one link", randCut(rnd), BothDirections(x, y)...)
		duration := randDuration(rnd, 100, 800)
		r.Pause(duration)
		remaining -= duration
	}
}

func makeLinksLossy(r *Run, rnd *rand.Rand) {
	r.SetLinks("all links", lossy(5+rnd.IntN(16)), r.linksOf(fault.LossyLinks, 0, 0)...)
	r.Pause(10 * time.Second)
}

// isolateInTurn cuts off one node after another.
func isolateInTurn(r *Run, rnd *rand.Rand) {
	for range 4 {
		x, _, _ := r.pickNodes(rnd)
		r.setOnlyLinks("isolate one node", randCut(rnd), r.NodeLinks(x)...)
		r.Pause(randDuration(rnd, 1500, 4500))
	}
}

// swapIsolatedNode isolates one node, then isolates another instead.
func swapIsolatedNode(r *Run, rnd *rand.Rand) {
	x, y, _ := r.pickNodes(rnd)
	r.SetLinks("isolate one node", Dropped, r.NodeLinks(x)...)
	r.Pause(randDuration(rnd, 3000, 6000))
	r.setOnlyLinks("isolate another node", Dropped, r.NodeLinks(y)...)
	r.Pause(randDuration(rnd, 4000, 7000))
}

func isolateAll(r *Run, rnd *rand.Rand) {
	r.SetLinks("isolate all nodes", Dropped, r.linksOf(fault.IsolateAll, 0, 0)...)
	r.Pause(randDuration(rnd, 3000, 9000))
}

// cutAllBriefly cuts the whole network repeatedly for a short time.
func cutAllBriefly(r *Run, rnd *rand.Rand) {
	for range 8 {
		r.SetLinks("isolate all nodes", randCut(rnd), r.linksOf(fault.IsolateAll, 0, 0)...)
		r.Pause(randDuration(rnd, 50, 350))
		r.heal()
		r.Pause(randDuration(rnd, 200, 1400))
	}
}

// rejectBriefly briefly rejects packets on one link or on all links of one node.
func rejectBriefly(r *Run, rnd *rand.Rand) {
	for range 6 {
		x, y, _ := r.pickNodes(rnd)
		links := BothDirections(x, y)
		if rnd.IntN(2) == 0 {
			links = r.NodeLinks(x)
		}
		r.SetLinks("some links", Refused, links...)
		r.Pause(randDuration(rnd, 300, 1800))
		r.heal()
		r.Pause(randDuration(rnd, 500, 2500))
	}
}

// rejectOneDirection repeatedly makes one node reject packets from another. Every node always reaches a majority.
func rejectOneDirection(r *Run, rnd *rand.Rand) {
	for range 8 {
		x, y, _ := r.pickNodes(rnd)
		r.SetLinks("one direction", Refused, r.linksOf(fault.OneWay, x, y)...)
		r.Pause(900 * time.Millisecond)
		r.heal()
		r.Pause(1500 * time.Millisecond)
	}
}

// cutOffClients cuts clients off from one node, which closes their connections after missed heartbeats.
func cutOffClients(r *Run, rnd *rand.Rand) {
	x, _, _ := r.pickNodes(rnd)
	r.SetLinks("clients and one node", Dropped, BothDirections(Clients, x)...)
	r.Pause(randDuration(rnd, 1000, 12000))
}

// joinDuringIsolation adds a node while another is isolated.
func joinDuringIsolation(r *Run, rnd *rand.Rand) {
	x, _, _ := r.pickNodes(rnd)
	r.SetLinks("isolate one node", randCut(rnd), append(r.NodeLinks(x), BothDirections(x, r.nodeCount+1)...)...)
	r.Pause(randDuration(rnd, 0, 3000))
	r.addNode()
	r.Pause(randDuration(rnd, 2000, 8000))
}

// joinPartitioned adds a node that can reach only one member.
func joinPartitioned(r *Run, rnd *rand.Rand) {
	x, _, _ := r.pickNodes(rnd)
	for i := 1; i <= r.nodeCount; i++ {
		if i != x {
			r.SetLinks("one link of the new node", Dropped, BothDirections(i, r.nodeCount+1)...)
		}
	}
	r.addNode()
	r.Pause(randDuration(rnd, 3000, 8000))
}

// pickSides splits the nodes at random into two nodes and the rest.
func (r *Run) pickSides(rnd *rand.Rand) (minority, majority []int) {
	order := rnd.Perm(r.nodeCount)
	for i := range order {
		order[i]++
	}
	return order[:2], order[2:]
}

// partitionInTwo cuts two nodes off from the others.
func partitionInTwo(r *Run, rnd *rand.Rand) {
	minority, majority := r.pickSides(rnd)
	r.SetLinks("two sides", Dropped, LinksBetween(minority, majority)...)
	r.Pause(randDuration(rnd, 7000, 13000))
}

// partitionWithBridge partitions the cluster except for one node that reaches both sides. Every node reaches a
// majority.
func partitionWithBridge(r *Run, rnd *rand.Rand) {
	minority, majority := r.pickSides(rnd)
	r.SetLinks("two sides and a bridge", randCut(rnd), LinksBetween(minority, majority[1:])...)
	r.Pause(randDuration(rnd, 8000, 14000))
}

// partitionAsRing connects each node only to its two neighbors. Every node reaches a majority.
func partitionAsRing(r *Run, rnd *rand.Rand) {
	order := rnd.Perm(r.nodeCount)
	var links []Link
	for i, x := range order {
		for k, y := range order {
			if d := (i - k + r.nodeCount) % r.nodeCount; d > 1 && d < r.nodeCount-1 {
				links = append(links, Link{From: x + 1, To: y + 1})
			}
		}
	}
	r.SetLinks("a ring", Dropped, links...)
	r.Pause(randDuration(rnd, 8000, 14000))
}
