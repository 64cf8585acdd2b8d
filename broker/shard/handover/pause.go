package handover

import (
	"slices"

	"warren/broker/route"
	"warren/mq"
)

// A pending list is paused while sending its first transfer would exceed a memory limit. Its messages stay in
// their queue, in order. Other lists continue.

// pause describes why a list is paused.
type pause struct {
	targets         []route.Target // destinations of the list's first transfer
	increasesMemory bool           // the copies of that message are much larger than the original
	nBlocked        int            // how many entries of the list are marked as blocked
}

// pauseFor returns the pause that a routed job needs, or nil.
func (c *Sender) pauseFor(j *job) *pause {
	queues := 0
	for _, to := range j.parcel.Targets {
		if to.Group == c.group {
			queues += len(to.Queues)
		}
	}
	p := pause{targets: j.parcel.Targets, increasesMemory: queues*len(j.parcel.Content) > len(j.Content)+len(j.Content)/4}
	if !c.mustWait(&p) {
		return nil
	}
	return new(p)
}

func (c *Sender) mustWait(p *pause) bool {
	if unresponsive, stalledBytes := c.transit.stallStatus(p.targets); unresponsive && stalledBytes >= c.stalledBytesMax() {
		return true
	}
	return slices.ContainsFunc(p.targets, func(to route.Target) bool {
		if _, inMemory := to.Group.Local(); !inMemory || c.transit.LowOnMemory == nil || !c.transit.LowOnMemory(to.Group) {
			return false
		}
		// If source and destination are in the same node's memory, the waiting messages may themselves be the
		// cause of the alarm. They proceed if the handover uses little more memory than it frees. Otherwise
		// they wait until consumers have emptied the destinations.
		return to.Group != c.group || p.increasesMemory && slices.ContainsFunc(to.Queues, c.hasMessages)
	})
}

// hasMessages reports whether a queue of this group has messages other than blocked transfers.
func (c *Sender) hasMessages(id mq.QueueID) bool {
	q := c.state.Queue(id)
	return q != nil && q.Count() > uint64(c.Blocked(id))
}

// putBack returns unsent in-flight transfers of one queue to the front of its list. It pauses the list unless
// p is nil.
func (c *Sender) putBack(transfers []*Transfer, p *pause) {
	for _, x := range transfers {
		c.clearInFlight(x)
		x.chunkRequested = false
	}
	pq := c.pending.ensureList(transfers[0].Source)
	c.dropReads(pq)
	c.pending.prepend(pq, transfers)
	pq.pause = p
	if p == nil {
		c.pending.schedule(pq.id)
		return
	}
	c.pausedLists = append(c.pausedLists, pq)
	if len(c.pausedLists) == 1 {
		c.after(retryMin, c.resumePaused)
	}
	c.blockPaused(pq)
}

// blockPaused marks the new transfers of a paused list as blocked, so that they do not throttle their queue.
func (c *Sender) blockPaused(pq *pendingList) {
	for _, x := range pq.transfers[pq.pause.nBlocked:] {
		c.markBlocked(x)
	}
	c.mergeBundles(pq, pq.pause.nBlocked)
	pq.pause.nBlocked = len(pq.transfers)
}

// resumePaused ends the pauses that are no longer needed, or whose targets were deleted or relocated.
func (c *Sender) resumePaused() {
	v := c.node.View()
	outdated := func(to route.Target) bool {
		return slices.ContainsFunc(to.Queues, func(id mq.QueueID) bool {
			q := v.QueueByID(id)
			return q == nil || q.Group != to.Group
		})
	}
	c.pausedLists = slices.DeleteFunc(c.pausedLists, func(pq *pendingList) bool {
		if !pq.transfers[0].removed && c.mustWait(pq.pause) && !slices.ContainsFunc(pq.pause.targets, outdated) {
			return false
		}
		pq.pause = nil
		c.Loaded(pq.id)
		return true
	})
	if len(c.pausedLists) > 0 {
		c.after(retryMin, c.resumePaused)
	}
}
