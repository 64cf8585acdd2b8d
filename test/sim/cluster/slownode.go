package cluster

import (
	"time"

	"warren/test/harness/fault"
	"warren/test/sim/network"
)

// SetDistance delays the traffic between a node and the other members, in each direction, until undo is called.
func (c *Cluster) SetDistance(node int, oneWay time.Duration) (undo func()) {
	var links []fault.Link
	for _, m := range c.currentMembers() {
		if m.number != node {
			links = append(links, fault.Link{From: node, To: m.number}, fault.Link{From: m.number, To: node})
		}
	}
	c.journal.addEvent("node number %d is %v away", node, oneWay)
	return c.net.Impair(links, network.Impairment{Latency: oneWay})
}

// SetSyncTime prolongs each sync of a running node's WAL, until undo is called or the node restarts.
func (c *Cluster) SetSyncTime(node int, by time.Duration) (undo func()) {
	c.mu.Lock()
	m := c.machines[node-c.base-1]
	c.mu.Unlock()

	c.journal.addEvent("the syncs of %s take %v", m.name, by)
	d := c.runningProcess(m).disk
	d.slowDown(by, 24*time.Hour)
	return func() { d.slowDown(0, 0) }
}
