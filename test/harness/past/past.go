// Package past is what was done to the nodes of a cluster and to the links between them, and
// what their clients could count on at any time. It does not do these things itself.
package past

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness/fault"
	"warren/test/harness/load"
)

// Condition is what a node was in at some time; a set of them, over a while.
type Condition uint16

// The conditions.
const (
	Well     Condition = 1 << iota
	Lossy              // some packets from other nodes are lost
	Partial            // it has a majority, and lacks a node that has one too
	Minority           // it reaches less than half of the others
	Frozen
	Dead
	Resting // it runs, and was told to have no clients
	Coming  // it is new, and may not be a member yet
	Full    // its disk is
)

// served are the conditions in which clients of a node are promised service.
const served = Well | Lossy | Partial

// String is for people.
func (c Condition) String() string {
	var words []string
	for i, name := range []string{"well", "lossy", "partial", "minority", "frozen", "dead", "resting", "coming", "full"} {
		if c&(1<<i) != 0 {
			words = append(words, name)
		}
	}
	return strings.Join(words, "+")
}

// Link is one direction between two hosts: nodes, which count from 1, or Clients.
type Link = fault.Link

// Clients is the host of all clients.
const Clients = 0

// Fault is what is wrong with a Link; 0 stands for nothing.
type Fault uint8

// The faults.
const (
	Loss Fault = 1 + iota // of some packets
	Cut                   // nothing comes through
)

// Moment is how things stood from a time on.
type Moment struct {
	at     time.Time
	event  string      // what was done then
	nodes  []Condition // of each node, from 1: well, frozen, dead, resting or coming
	links  map[Link]Fault
	result []Condition // of each node, from 1, with all that follows from links
}

func (m Moment) runs(a int) bool { return m.nodes[a]&(Well|Resting|Full) != 0 }

// reaches tells whether packets go both ways between two nodes that run.
func (m Moment) reaches(a, b int) bool {
	return m.runs(a) && m.runs(b) &&
		(a == b || m.links[Link{From: a, To: b}] != Cut && m.links[Link{From: b, To: a}] != Cut)
}

// reachableCount is how many nodes a node reaches, itself among them.
func (m Moment) reachableCount(a int) (n int) {
	for b := 1; b < len(m.nodes); b++ {
		if m.reaches(a, b) {
			n++
		}
	}
	return n
}

func (m Moment) majority(a int) bool { return m.reachableCount(a) > (len(m.nodes)-1)/2 }

// OutvotesLiving reports whether a node reaches most of those that are not dead. They may
// be a majority by themselves where the votes of a dead node move to others.
func (m Moment) OutvotesLiving(a int) bool {
	living := 0
	for _, c := range m.nodes[1:] {
		if c&Dead == 0 {
			living++
		}
	}
	return m.reachableCount(a) > living/2
}

// effectiveCondition works out the condition of a node.
func (m Moment) effectiveCondition(a int) Condition {
	if m.nodes[a] != Well {
		return m.nodes[a]
	}
	if !m.majority(a) {
		return Minority
	}
	c := Well
	for b := 1; b < len(m.nodes); b++ {
		switch {
		case b == a:
		case !m.reaches(a, b) && m.majority(b):
			return Partial
		case m.links[Link{From: b, To: a}] != 0 || m.links[Link{From: a, To: b}] != 0:
			if m.reaches(a, b) {
				c = Lossy
			}
		}
	}
	return c
}

// connected tells whether connections between two nodes have a way: their link, or
// another node that reaches both.
func (m Moment) connected(a, b int) bool {
	for c := 1; c < len(m.nodes); c++ {
		if m.reaches(a, c) && m.reaches(c, b) {
			return true
		}
	}
	return false
}

// Replicated tells whether a node could have a message confirmed by the
// replicas of a queue: one that it has a way to has ways to a majority of them.
// Where the replicas are not known, they are all nodes.
func (m Moment) Replicated(home int, replicas []int) bool {
	if replicas == nil {
		return m.reachableCount(home) == len(m.nodes)-1
	}
	for _, leader := range replicas {
		n := 0
		for _, r := range replicas {
			if m.connected(leader, r) {
				n++
			}
		}
		if m.connected(home, leader) && n > len(replicas)/2 {
			return true
		}
	}
	return false
}

// Record is what was done to a cluster, and how its nodes were at any time. Safe for
// concurrent use.
type Record struct {
	mu      sync.Mutex
	moments []Moment
	waits   []wait
}

// wait is a time in which nothing comes through between a node and its clients,
// although their link is whole again.
type wait struct {
	node     int
	from, to time.Time
}

// Wait notes until when TCP sends nothing yet between a node and its clients.
func (p *Record) Wait(node int, until time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waits = append(p.waits, wait{node, time.Now(), until})
}

// Note adds a moment.
func (p *Record) Note(event string, nodes []Condition, links map[Link]Fault) {
	m := Moment{at: time.Now(), event: event, nodes: slices.Clone(nodes), links: links, result: make([]Condition, len(nodes))}
	for i := 1; i < len(nodes); i++ {
		m.result[i] = m.effectiveCondition(i)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.moments = append(p.moments, m)
}

// Between calls f for what was true at some time from one time to another.
func (p *Record) Between(from, to time.Time, f func(Moment)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, m := range p.moments {
		if m.at.After(to) {
			return
		}
		if i+1 == len(p.moments) || !p.moments[i+1].at.Before(from) {
			f(m)
		}
	}
}

// Change is when something was last done in a span; its beginning, if nothing was.
func (p *Record) Change(from, to time.Time) time.Time {
	at := from
	p.Between(from, to, func(m Moment) {
		if m.at.After(at) {
			at = m.at
		}
	})
	return at
}

// During is every condition that a node was in from one time to another.
func (p *Record) During(node int, from, to time.Time) (c Condition) {
	p.Between(from, to, func(m Moment) { c |= m.result[node] })
	return c
}

// Served tells whether clients of a node were promised that a queue with these
// replicas goes on, all the time from one time to another.
func (p *Record) Served(node int, replicas []int, from, to time.Time) bool {
	ok := true
	p.Between(from, to, func(m Moment) {
		ok = ok && m.result[node]&^served == 0 && m.Replicated(node, replicas)
	})
	return ok && !p.cutOff(node, from, to)
}

// Whole tells whether every node ran and had a majority, and no packets were
// lost on links that are not cut, from one time to another.
func (p *Record) Whole(from, to time.Time) bool {
	ok := true
	p.Between(from, to, func(m Moment) {
		for _, c := range m.result[1:] {
			ok = ok && c&^(Well|Partial|Resting) == 0
		}
	})
	return ok
}

// String tells what was done when.
func (p *Record) String() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var b strings.Builder
	for _, m := range p.moments {
		fmt.Fprintf(&b, "%s %s; nodes are %v\n", load.Clock(m.at), m.event, m.result[1:])
	}
	return b.String()
}

// cutOff tells whether clients and a node could not talk at some time.
func (p *Record) cutOff(node int, from, to time.Time) (cut bool) {
	p.Between(from, to, func(m Moment) {
		cut = cut || m.links[Link{From: Clients, To: node}] == Cut || m.links[Link{From: node, To: Clients}] == Cut
	})
	p.mu.Lock()
	defer p.mu.Unlock()
	return cut || slices.ContainsFunc(p.waits, func(w wait) bool {
		return w.node == node && !w.from.After(to) && !w.to.Before(from)
	})
}

// readLate is how long after its node has sent it a client may read a delivery.
const readLate = 2 * time.Second

// Late tells whether a delivery may have waited, at its client or in a node that hung, while
// that node was gone for others, and the message somebody else's.
func (p *Record) Late(d *load.Delivery) bool {
	return p.During(d.Node, d.At.Add(-readLate), d.At)&(Resting|Dead|Frozen) != 0
}

// MayClose is one of load.Rules.
func (p *Record) MayClose(node int, what string, err *amqp091.Error, from, to time.Time) bool {
	c := p.During(node, from, to)
	return c&(Dead|Frozen|Resting|Coming) != 0 || p.cutOff(node, from, to) || c&Minority != 0 && what == "channel" && err.Code == amqp091.InternalError
}

// Serves is one of load.Rules.
func (p *Record) Serves(node int, from, to time.Time) bool {
	return p.During(node, from, to)&^served == 0 && !p.cutOff(node, from, to)
}

// Tell is one of load.Rules.
func (p *Record) Tell(node int, from, to time.Time) string { return p.During(node, from, to).String() }
