package handover

import (
	"slices"

	"warren/broker/route"
	"warren/mq"
)

// A transfer is diverted if a destination group cannot take it now: the group does not respond, or its node
// is short of memory. The transfer leaves its queue's main pending list for a second list, which holds that
// queue's transfers for that group, and is paused until the group recovers. The main list continues with
// the messages for other groups. While the second list exists, it also takes all later transfers for its
// group, so that they keep their order.
//
// A transfer for several groups joins only one of their lists. If it belongs to a transaction, it then also waits
// for the earlier transfers in the others. The oldest transfer waits for no list, so this cannot deadlock.

// pause describes why a list is paused.
type pause struct {
	targets         []route.Target // destinations of the list's first transfer
	increasesMemory bool           // the copies of that message are much larger than the original
	canBundle       bool           // that transfer takes no memory while it waits
}

// pauseFor returns the pause that a routed job needs and the group that causes it, or nil.
func (c *Sender) pauseFor(j *job) (*pause, mq.GroupID) {
	queues := 0
	for _, to := range j.parcel.Targets {
		if to.Group == c.group {
			queues += len(to.Queues)
		}
	}
	p := pause{j.parcel.Targets, queues*len(j.parcel.Content) > len(j.Content)+len(j.Content)/4, j.transfer.canBundle()}
	if group := c.blockingGroup(&p); group != noGroup {
		return new(p), group
	}
	return nil, noGroup
}

// followsOtherList reports whether a transfer of pq belongs to a transaction, and must stay behind the transfers of
// another, diverted list.
func (c *Sender) followsOtherList(pq *pendingList, x *Transfer, targets []route.Target) bool {
	if !pq.id.IsTransactionQueue() {
		return false
	}
	if !pq.isDiverted() {
		return len(x.lines) == 0 && c.pending.findDiverted(pq.id, targets) != nil
	}
	for _, other := range c.pending.diverted[pq.id] {
		for _, to := range targets {
			if other != pq && slices.ContainsFunc(to.Queues, func(id mq.QueueID) bool { return other.mayHaveEarlier(id, x.order) }) {
				return true
			}
		}
	}
	return false
}

// pauseForDiverted returns the pause that a routed job of a diverted list needs, or nil.
func (c *Sender) pauseForDiverted(j *job) *pause {
	p, _ := c.pauseFor(j)
	if p == nil && c.followsOtherList(j.list, j.transfer, j.parcel.Targets) {
		return &pause{targets: j.parcel.Targets}
	}
	return p
}

// blockingGroup returns the group for which a transfer must wait, or noGroup. A transfer that also has
// responsive destinations does not wait for an unresponsive one until the stalled transfers are at their
// limit.
func (c *Sender) blockingGroup(p *pause) mq.GroupID {
	stall := c.transit.stallStatus(p.targets)
	if stall.group != noGroup && (stall.allTargets && p.canBundle || stall.bytes >= c.stalledBytesMax()) {
		return stall.group
	}
	for _, to := range p.targets {
		if _, inMemory := to.Group.Local(); !inMemory || c.transit.LowOnMemory == nil || !c.transit.LowOnMemory(to.Group) {
			continue
		}
		// If source and destination are in the same node's memory, the waiting messages may themselves be the
		// cause of the alarm. They proceed if the handover uses little more memory than it frees. Otherwise
		// they wait until consumers have emptied the destinations.
		if to.Group != c.group || p.increasesMemory && slices.ContainsFunc(to.Queues, c.hasMessages) {
			return to.Group
		}
	}
	return noGroup
}

// hasMessages reports whether a queue of this group has messages other than blocked transfers.
func (c *Sender) hasMessages(id mq.QueueID) bool {
	q := c.state.Queue(id)
	return q != nil && q.Count() > uint64(c.Blocked(id))
}

// tryDivert diverts a routed job of a main list if necessary, and reports whether it did.
func (c *Sender) tryDivert(j *job) bool {
	x := j.transfer
	if len(x.lines) > 0 { // a line has released it, so it is older than the diverted transfers
		return false
	}
	pq := c.pending.findDiverted(x.Source, j.parcel.Targets)
	if pq == nil {
		p, group := c.pauseFor(j)
		if p == nil {
			return false
		}
		pq = c.pending.addDiverted(x.Source, group)
		c.pauseList(pq, p)
	}
	c.clearInFlight(x)
	pq.addQueues(j)
	c.markBlocked(x)
	if !x.canBundle() {
		c.pending.append(pq, x)
		return true
	}
	b := pq.last()
	if !b.accepts(x) {
		b = c.newBundle(x)
		c.pending.append(pq, b)
	}
	c.unregister(x)
	c.addToBundle(b, x)
	return true
}

// putBack returns unsent in-flight transfers to the front of their list. It pauses the list unless p is nil.
func (c *Sender) putBack(pq *pendingList, transfers []*Transfer, p *pause) {
	for _, x := range transfers {
		c.clearInFlight(x)
		x.chunkRequested = false
	}
	if !pq.isDiverted() {
		pq = c.pending.ensureList(pq.id) // the list may have been replaced since it became empty
	}
	c.dropReads(pq)
	c.pending.prepend(pq, transfers)
	if p == nil {
		c.pending.schedule(pq)
	} else {
		c.pauseList(pq, p)
	}
}

func (c *Sender) pauseList(pq *pendingList, p *pause) {
	pq.pause, c.pausedLists = p, append(c.pausedLists, pq)
	c.watchPaused()
}

// watchPaused calls resumePaused periodically while any list is paused.
func (c *Sender) watchPaused() {
	if c.pauseTimerRunning || len(c.pausedLists) == 0 {
		return
	}
	c.pauseTimerRunning = true
	c.after(retryMin, func() {
		c.pauseTimerRunning = false
		c.resumePaused()
		c.watchPaused()
	})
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
		first := pq.transfers[0]
		blocked := c.blockingGroup(pq.pause) != noGroup || c.followsOtherList(pq, first, pq.pause.targets)
		if blocked && !first.removed && !slices.ContainsFunc(pq.pause.targets, outdated) {
			return false
		}
		pq.pause = nil
		c.pending.schedule(pq)
		c.wake()
		return true
	})
}
