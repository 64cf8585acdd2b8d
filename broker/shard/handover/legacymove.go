package handover

import (
	"slices"

	"warren/broker/route"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// This file slows a Sender down where the cluster's feature level lacks a mechanism. It has no effect from
// meta.LevelOrderedHandovers on.

// oldBuildBatchesMax is how many full batches of waiting messages a group routes while an older build may become its
// leader. Such a build takes about 600 bytes for each message.
const oldBuildBatchesMax = 64

type upgradeLimits struct {
	heldBack []*reader
	routed   int // messages in lists
	ended    int // unrecorded handovers whose outcome is not committed
}

// awaitsResults reports whether a list must wait for the results of what the outboxes have, because its destination
// would not refuse a message that overtakes them.
func (c *Sender) awaitsResults(l *list) bool {
	if l.inFlight == 0 || c.node.View().Level() >= meta.LevelOrderedHandovers {
		return false
	}
	return len(c.outgoing) == 0 || l.firstTag < c.outgoing[0].Tag
}

// holdBackSource reports whether a source must not route now. It then gets another turn when entries leave a list.
func (c *Sender) holdBackSource(s *source) bool {
	if s.nUnrecorded > 0 && c.sources[s.id] == s { // a source of copies is not in the map
		return c.holdBackIf(&s.reader, c.mayExceedDedupWindow())
	}
	return c.holdBackIf(&s.reader, c.hasTooManyTickets(s))
}

func (c *Sender) hasTooManyTickets(s *source) bool {
	return c.node.View().Level() < meta.LevelOrderedHandovers && c.upgrade.routed >= oldBuildBatchesMax*c.limits.window && s.hasBlockedList()
}

// holdBackList is like holdBackSource, for a list.
func (c *Sender) holdBackList(l *list) bool {
	return c.holdBackIf(&l.reader, c.upgrade.ended >= c.limits.window)
}

func (c *Sender) holdBackIf(r *reader, condition bool) bool {
	if condition {
		r.busy, c.upgrade.heldBack = true, append(c.upgrade.heldBack, r)
	}
	return condition
}

func (c *Sender) resumeHeldBack() {
	for _, r := range c.upgrade.heldBack {
		c.resume(r)
	}
	c.upgrade.heldBack = nil
}

// mayExceedDedupWindow reports whether more handovers without a ticket could make a destination forget one that a
// later leader would send again. A destination remembers only the last route.DeadLettersRemembered.
func (c *Sender) mayExceedDedupWindow() bool {
	for _, l := range c.lists {
		if l.entries.count > 0 && !l.isFull() && c.lastOrder-l.entries.at(0).order >= uint64(c.limits.dedupWindow/2) {
			return true
		}
	}
	return c.upgrade.ended >= c.limits.window
}

// mayHaveBuried reports whether an untyped refusal, below feature level 15, may mean that one of the queues
// has buried the message. If the metadata have changed since it was packed, the queues' rules are unknown.
func (c *Sender) mayHaveBuried(m *message, r *route.ParcelResult) bool {
	v := c.node.View()
	return r.Result == queue.Unspecified && slices.ContainsFunc(r.Queues, func(id mq.QueueID) bool {
		q := v.QueueByID(id)
		return v.Index() != m.viewIndex || q == nil || arguments.RulesOf(q).DeadLetterRefused
	})
}
