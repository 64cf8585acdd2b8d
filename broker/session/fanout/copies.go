package fanout

import (
	"sync"
	"sync/atomic"

	"warren/broker/route"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/mqtt"
)

// Copies holds the filters of all nodes' tables for the router. It implements route.FilterTables.
type Copies struct {
	version atomic.Uint64

	mu      sync.RWMutex
	byQueue map[mq.QueueID]filterCopy
}

// filterCopy is what this node knows of a table. The router does not read the values of the filters.
type filterCopy struct {
	owner   mq.NodeID
	filters mqtt.Trie[*filterEntry]
	current bool // the owner has sent the whole table over the present connection
}

// Interest implements route.FilterTables.
func (c *Copies) Interest(q *meta.Queue, topic string) route.Interest {
	table, interest := c.get(q.ID), route.MaybeSubscribed
	if table.current {
		interest = route.NotSubscribed
	}
	table.filters.Match(topic, func(*filterEntry) { interest = route.Subscribed })
	return interest
}

// MatchesDotted implements route.FilterTables.
func (c *Copies) MatchesDotted(q *meta.Queue, topic string) (matches bool) {
	table := c.get(q.ID)
	table.filters.MatchDotted(topic, func(string, *filterEntry) { matches = true })
	return matches
}

// Version implements route.FilterTables.
func (c *Copies) Version() *atomic.Uint64 { return &c.version }

func (c *Copies) get(id mq.QueueID) filterCopy {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.byQueue[id]
}

// put stores a copy, unless its queue is deleted. The View changes before remove is called, so no copy is left behind.
func (c *Copies) put(id mq.QueueID, table filterCopy, m Metadata) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !m.View().IsDeleted(id) {
		c.byQueue[id] = table
		c.version.Add(1)
	}
}

func (c *Copies) remove(id mq.QueueID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.byQueue, id)
}

// markStale records that a node's changes may be lost.
func (c *Copies) markStale(node mq.NodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, table := range c.byQueue {
		if table.owner == node {
			table.current = false
			c.byQueue[id] = table
			c.version.Add(1)
		}
	}
}
