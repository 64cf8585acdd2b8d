package cluster

import (
	"slices"
	"strconv"
	"time"

	"warren/test/sim/situation"
)

// Events returns what has happened to the cluster's queues.
func (c *Cluster) Events() []situation.Event {
	c.mu.Lock()
	defer c.mu.Unlock()
	events := slices.Clone(c.events)
	for _, m := range c.machines {
		events = append(events, m.space.events()...)
	}
	return events
}

// recordEvent records an event at some places. The zero Place stands for all. The caller holds c.mu.
func (c *Cluster) recordEvent(kind situation.Kind, places ...situation.Place) {
	c.events = append(c.events, situation.Event{Kind: kind, At: time.Now(), Places: places})
}

// recordElection records a failover if a group had another leader before. The caller holds c.mu.
func (c *Cluster) recordElection(m *machine, p *process, group string) {
	previous := c.leaders[group]
	c.leaders[group] = m
	switch {
	case previous == nil || previous == m:
	case group == "0":
		c.recordEvent(situation.MetadataFailover, situation.Place{})
	default:
		c.recordEvent(situation.Failover, p.queuesOf(group)...)
	}
}

// recordIfAllDown is called when a process has ended. The caller holds c.mu.
func (c *Cluster) recordIfAllDown() {
	if !slices.ContainsFunc(c.machines, func(m *machine) bool { return m.process != nil }) {
		c.recordEvent(situation.Restart, situation.Place{})
	}
}

// queuesOf returns the queues that the process knows in a group. The caller holds Cluster.mu.
func (p *process) queuesOf(group string) (places []situation.Place) {
	id, _ := strconv.ParseUint(group, 10, 32)
	if id == 0 || p.listQueues == nil {
		return nil
	}
	p.listQueues(uint32(id), func(vhost, queue string) {
		places = append(places, situation.Place{VHost: vhost, Queue: queue})
	})
	return places
}
