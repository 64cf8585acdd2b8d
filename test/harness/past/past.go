// Package past records the faults injected into a cluster's nodes and links, and derives what clients could
// rely on at any time. It does not inject faults.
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

// Condition is the state of a node at an instant, or the set of its states over an interval.
type Condition uint16

// The conditions of a node.
const (
	Healthy         Condition = 1 << iota
	Lossy                     // some packets from other nodes are lost
	PartlyConnected           // reaches a majority, but not some other node that also reaches a majority
	Minority                  // cannot reach a majority
	Frozen
	Dead
	Draining // running, but not serving clients because it is being drained or stopped
	Joining  // new, and possibly not a member yet
	DiskFull
)

// servingConditions is the set of conditions in which a node's clients are guaranteed service.
const servingConditions = Healthy | Lossy | PartlyConnected

// String returns the condition names joined by "+".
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

// Fault is the state of a Link. The zero value is a healthy link.
type Fault uint8

// The link faults.
const (
	Loss Fault = 1 + iota // some packets are lost
	Cut                   // all packets are lost
)

// Moment is the state of the cluster in the interval from one event to the next.
type Moment struct {
	at                  time.Time
	event               string      // description of the event
	nodes               []Condition // injected state of each node, from 1
	links               map[Link]Fault
	effectiveConditions []Condition // state of each node, from 1, including the effects of link faults
}

func (m Moment) isRunning(a int) bool { return m.nodes[a]&(Healthy|Draining|DiskFull) != 0 }

// reaches reports whether two running nodes can exchange packets in both directions.
func (m Moment) reaches(a, b int) bool {
	return m.isRunning(a) && m.isRunning(b) &&
		(a == b || m.links[Link{From: a, To: b}] != Cut && m.links[Link{From: b, To: a}] != Cut)
}

// reachableCount returns the number of nodes that a reaches, including itself.
func (m Moment) reachableCount(a int) (n int) {
	for b := 1; b < len(m.nodes); b++ {
		if m.reaches(a, b) {
			n++
		}
	}
	return n
}

func (m Moment) reachesMajority(a int) bool { return m.reachableCount(a) > (len(m.nodes)-1)/2 }

// ReachesLiveMajority reports whether node a reaches a majority of the nodes that are not dead. Such a
// majority can form a quorum once the replicas of dead nodes have moved to other nodes.
func (m Moment) ReachesLiveMajority(a int) bool {
	liveCount := 0
	for _, c := range m.nodes[1:] {
		if c&Dead == 0 {
			liveCount++
		}
	}
	return m.reachableCount(a) > liveCount/2
}

// effectiveCondition derives a node's condition from its injected state and its links.
func (m Moment) effectiveCondition(a int) Condition {
	if m.nodes[a] != Healthy {
		return m.nodes[a]
	}
	if !m.reachesMajority(a) {
		return Minority
	}
	c := Healthy
	for b := 1; b < len(m.nodes); b++ {
		switch {
		case b == a:
		case !m.reaches(a, b) && m.reachesMajority(b):
			return PartlyConnected
		case m.links[Link{From: b, To: a}] != 0 || m.links[Link{From: a, To: b}] != 0:
			if m.reaches(a, b) {
				c = Lossy
			}
		}
	}
	return c
}

// connected reports whether two nodes can communicate directly or through a third.
func (m Moment) connected(a, b int) bool {
	for c := 1; c < len(m.nodes); c++ {
		if m.reaches(a, c) && m.reaches(c, b) {
			return true
		}
	}
	return false
}

// CanReplicate reports whether a message published at home could be confirmed: home is connected to a replica
// that is connected to a majority of the replicas. If replicas is nil, home must reach all nodes.
func (m Moment) CanReplicate(home int, replicas []int) bool {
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

// Record is the fault history of a cluster. It is safe for concurrent use.
type Record struct {
	mu       sync.Mutex
	moments  []Moment
	backoffs []backoff
}

// backoff is an interval in which TCP backoff blocks traffic between a node and its clients after their link was
// restored.
type backoff struct {
	node     int
	from, to time.Time
}

// AddBackoff records that TCP backoff blocks a node's clients until the given time.
func (r *Record) AddBackoff(node int, until time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.backoffs = append(r.backoffs, backoff{node, time.Now(), until})
}

// AddEvent records an event, with the state of the nodes and links that results from it.
func (r *Record) AddEvent(event string, nodes []Condition, links map[Link]Fault) {
	m := Moment{at: time.Now(), event: event, nodes: slices.Clone(nodes), links: links, effectiveConditions: make([]Condition, len(nodes))}
	for i := 1; i < len(nodes); i++ {
		m.effectiveConditions[i] = m.effectiveCondition(i)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.moments = append(r.moments, m)
}

// ForEachMoment calls f for each moment that overlaps the interval.
func (r *Record) ForEachMoment(from, to time.Time, f func(Moment)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, m := range r.moments {
		if m.at.After(to) {
			return
		}
		if i+1 == len(r.moments) || !r.moments[i+1].at.Before(from) {
			f(m)
		}
	}
}

// LastChange returns the time of the last event in the interval, or from if there was none.
func (r *Record) LastChange(from, to time.Time) time.Time {
	at := from
	r.ForEachMoment(from, to, func(m Moment) {
		if m.at.After(at) {
			at = m.at
		}
	})
	return at
}

// ConditionsDuring returns the set of a node's conditions during the interval.
func (r *Record) ConditionsDuring(node int, from, to time.Time) (c Condition) {
	r.ForEachMoment(from, to, func(m Moment) { c |= m.effectiveConditions[node] })
	return c
}

// ServesQueue reports whether a node's clients were guaranteed service from a queue with these replicas
// throughout the interval.
func (r *Record) ServesQueue(node int, replicas []int, from, to time.Time) bool {
	ok := true
	r.ForEachMoment(from, to, func(m Moment) {
		ok = ok && m.effectiveConditions[node]&^servingConditions == 0 && m.CanReplicate(node, replicas)
	})
	return ok && !r.cutOffFromClients(node, from, to)
}

// AllQuorate reports whether, throughout the interval, every node ran and reached a majority, and no uncut
// link lost packets.
func (r *Record) AllQuorate(from, to time.Time) bool {
	ok := true
	r.ForEachMoment(from, to, func(m Moment) {
		for _, c := range m.effectiveConditions[1:] {
			ok = ok && c&^(Healthy|PartlyConnected|Draining) == 0
		}
	})
	return ok
}

// String returns the history with one event per line.
func (r *Record) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var b strings.Builder
	for _, m := range r.moments {
		fmt.Fprintf(&b, "%s %s; nodes are %v\n", load.FormatTime(m.at), m.event, m.effectiveConditions[1:])
	}
	return b.String()
}

// cutOffFromClients reports whether clients could not reach a node at some point in the interval.
func (r *Record) cutOffFromClients(node int, from, to time.Time) (cut bool) {
	r.ForEachMoment(from, to, func(m Moment) {
		cut = cut || m.links[Link{From: Clients, To: node}] == Cut || m.links[Link{From: node, To: Clients}] == Cut
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	return cut || slices.ContainsFunc(r.backoffs, func(w backoff) bool {
		return w.node == node && !w.from.After(to) && !w.to.Before(from)
	})
}

// readDelayMax is the maximum delay between a node sending a delivery and the client reading it.
const readDelayMax = 2 * time.Second

// MayBeLate reports whether a delivery may have been buffered, in the client or in a frozen node, while the
// cluster considered the node gone and reassigned the message.
func (r *Record) MayBeLate(d *load.Delivery) bool {
	return r.ConditionsDuring(d.Node, d.At.Add(-readDelayMax), d.At)&(Draining|Dead|Frozen) != 0
}

// MayClose implements load.Rules.
func (r *Record) MayClose(node int, what string, err *amqp091.Error, from, to time.Time) bool {
	c := r.ConditionsDuring(node, from, to)
	return c&(Dead|Frozen|Draining|Joining) != 0 || r.cutOffFromClients(node, from, to) || c&Minority != 0 && what == "channel" && err.Code == amqp091.InternalError
}

// Serves implements load.Rules.
func (r *Record) Serves(node int, from, to time.Time) bool {
	return r.ConditionsDuring(node, from, to)&^servingConditions == 0 && !r.cutOffFromClients(node, from, to)
}

// Describe implements load.Rules.
func (r *Record) Describe(node int, from, to time.Time) string {
	return r.ConditionsDuring(node, from, to).String()
}
