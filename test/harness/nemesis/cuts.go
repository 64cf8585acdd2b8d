package nemesis

import (
	"math/rand/v2"
	"time"

	"warren/test/harness/fault"
)

// pickNodes draws nodes, all different.
func (r *Run) pickNodes(rnd *rand.Rand) (x, y, z int) {
	order := rnd.Perm(r.n)
	return order[0] + 1, order[1] + 1, order[2] + 1
}

// randDuration draws a time between two, given in milliseconds.
func randDuration(rnd *rand.Rand, fromMs, toMs int) time.Duration {
	return time.Duration(fromMs+rnd.IntN(toMs-fromMs+1)) * time.Millisecond
}

// randCut draws what a cut is like.
func randCut(rnd *rand.Rand) Verdict { return []Verdict{Dropped, Refused}[rnd.IntN(2)] }

// isolation cuts one node off from the others.
func isolation(v Verdict, fromMs, toMs int) func(*Run, *rand.Rand) {
	return func(r *Run, rnd *rand.Rand) {
		x, _, _ := r.pickNodes(rnd)
		r.Set("one alone", v, r.Around(x)...)
		r.Pause(randDuration(rnd, fromMs, toMs))
	}
}

// dropInbound has one node hear nothing, and be heard.
func dropInbound(r *Run, rnd *rand.Rand) {
	x, _, _ := r.pickNodes(rnd)
	r.Set("one hears nothing", Dropped, r.linksOf(fault.Deaf, x, 0)...)
	r.Pause(randDuration(rnd, 6000, 12000))
}

// dropOutbound has one node hear, and not be heard.
func dropOutbound(r *Run, rnd *rand.Rand) {
	x, _, _ := r.pickNodes(rnd)
	r.Set("one is not heard", Dropped, r.OutOf(x)...)
	r.Pause(randDuration(rnd, 6000, 12000))
}

// brokenLink cuts two nodes off from each other; all have a majority.
func brokenLink(v Verdict, fromMs, toMs int) func(*Run, *rand.Rand) {
	return func(r *Run, rnd *rand.Rand) {
		x, y, _ := r.pickNodes(rnd)
		r.Set("one link", v, Both(x, y)...)
		r.Pause(randDuration(rnd, fromMs, toMs))
	}
}

func oneWay(r *Run, rnd *rand.Rand) {
	x, y, _ := r.pickNodes(rnd)
	r.Set("one direction", Dropped, r.linksOf(fault.OneWay, x, y)...)
	r.Pause(randDuration(rnd, 7000, 14000))
}

// flapping cuts one node off again and again.
func flapping(r *Run, rnd *rand.Rand) {
	x, _, _ := r.pickNodes(rnd)
	v := randCut(rnd)
	for left := 9 * time.Second; left > 0; {
		down, up := randDuration(rnd, 150, 750), randDuration(rnd, 100, 700)
		r.Set("one alone", v, r.Around(x)...)
		r.Pause(down)
		r.heal()
		r.Pause(up)
		left -= down + up
	}
}

// flappingLinks cuts one link after another; all have a majority all the time.
func flappingLinks(r *Run, rnd *rand.Rand) {
	for left := 9 * time.Second; left > 0; {
		x, y, _ := r.pickNodes(rnd)
		r.setOnly("one link", randCut(rnd), Both(x, y)...)
		rest := randDuration(rnd, 100, 800)
		r.Pause(rest)
		left -= rest
	}
}

func lossyLinks(r *Run, rnd *rand.Rand) {
	r.Set("all links", lossy(5+rnd.IntN(16)), r.linksOf(fault.LossyLinks, 0, 0)...)
	r.Pause(10 * time.Second)
}

// rotation cuts off one node after another.
func rotation(r *Run, rnd *rand.Rand) {
	for range 4 {
		x, _, _ := r.pickNodes(rnd)
		r.setOnly("one alone", randCut(rnd), r.Around(x)...)
		r.Pause(randDuration(rnd, 1500, 4500))
	}
}

// swap has a node of the majority change places with the one that is alone.
func swap(r *Run, rnd *rand.Rand) {
	x, y, _ := r.pickNodes(rnd)
	r.Set("one alone", Dropped, r.Around(x)...)
	r.Pause(randDuration(rnd, 3000, 6000))
	r.setOnly("another alone", Dropped, r.Around(y)...)
	r.Pause(randDuration(rnd, 4000, 7000))
}

func isolateAll(r *Run, rnd *rand.Rand) {
	r.Set("all apart", Dropped, r.linksOf(fault.AllApart, 0, 0)...)
	r.Pause(randDuration(rnd, 3000, 9000))
}

// briefOutages are short outages of the whole network.
func briefOutages(r *Run, rnd *rand.Rand) {
	for range 8 {
		r.Set("all apart", randCut(rnd), r.linksOf(fault.AllApart, 0, 0)...)
		r.Pause(randDuration(rnd, 50, 350))
		r.heal()
		r.Pause(randDuration(rnd, 200, 1400))
	}
}

// briefRejects are short: of one link, or all around one node.
func briefRejects(r *Run, rnd *rand.Rand) {
	for range 6 {
		x, y, _ := r.pickNodes(rnd)
		links := Both(x, y)
		if rnd.IntN(2) == 0 {
			links = r.Around(x)
		}
		r.Set("some links", Refused, links...)
		r.Pause(randDuration(rnd, 300, 1800))
		r.heal()
		r.Pause(randDuration(rnd, 500, 2500))
	}
}

// firewall has one node refuse what comes from another, again and again; all
// have a majority all the time.
func firewall(r *Run, rnd *rand.Rand) {
	for range 8 {
		x, y, _ := r.pickNodes(rnd)
		r.Set("one direction", Refused, r.linksOf(fault.OneWay, x, y)...)
		r.Pause(900 * time.Millisecond)
		r.heal()
		r.Pause(1500 * time.Millisecond)
	}
}

// lostClients cuts clients off from one node, which ends their connections when
// it has missed their heartbeats.
func lostClients(r *Run, rnd *rand.Rand) {
	x, _, _ := r.pickNodes(rnd)
	r.Set("clients and one node", Dropped, Both(Clients, x)...)
	r.Pause(randDuration(rnd, 1000, 12000))
}

// joinDuringIsolation has a node join while another one is alone.
func joinDuringIsolation(r *Run, rnd *rand.Rand) {
	x, _, _ := r.pickNodes(rnd)
	r.Set("one alone", randCut(rnd), append(r.Around(x), Both(x, r.n+1)...)...)
	r.Pause(randDuration(rnd, 0, 3000))
	r.addNode()
	r.Pause(randDuration(rnd, 2000, 8000))
}

// joinPartitioned has a node join that reaches only one of the others.
func joinPartitioned(r *Run, rnd *rand.Rand) {
	x, _, _ := r.pickNodes(rnd)
	for i := 1; i <= r.n; i++ {
		if i != x {
			r.Set("the newcomer and one", Dropped, Both(i, r.n+1)...)
		}
	}
	r.addNode()
	r.Pause(randDuration(rnd, 3000, 8000))
}

// pickSides draws a side of two nodes, and all the others.
func (r *Run) pickSides(rnd *rand.Rand) (few, many []int) {
	order := rnd.Perm(r.n)
	for i := range order {
		order[i]++
	}
	return order[:2], order[2:]
}

// halves cuts two nodes off from the others.
func halves(r *Run, rnd *rand.Rand) {
	few, many := r.pickSides(rnd)
	r.Set("two sides", Dropped, Between(few, many)...)
	r.Pause(randDuration(rnd, 7000, 13000))
}

// bridgedHalves leaves one node that sees both sides; all have a majority.
func bridgedHalves(r *Run, rnd *rand.Rand) {
	few, many := r.pickSides(rnd)
	r.Set("two sides and a bridge", randCut(rnd), Between(few, many[1:])...)
	r.Pause(randDuration(rnd, 8000, 14000))
}

// ring leaves each node its two neighbours; all have a majority.
func ring(r *Run, rnd *rand.Rand) {
	order := rnd.Perm(r.n)
	var links []Link
	for i, x := range order {
		for k, y := range order {
			if d := (i - k + r.n) % r.n; d > 1 && d < r.n-1 {
				links = append(links, Link{From: x + 1, To: y + 1})
			}
		}
	}
	r.Set("a ring", Dropped, links...)
	r.Pause(randDuration(rnd, 8000, 14000))
}
