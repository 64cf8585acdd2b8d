package handover

import (
	"math"
	"slices"
	"time"

	"warren/broker/peer"
	"warren/broker/route"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq"
)

// From feature level 21, the transfers for a full queue wait in line. They are stored in retry queues, but are not
// probed: the Sender asks the queue's leader for places, and sends as many of the oldest as it is offered. While a
// line exists, no other transfer is sent to its queue. Such a transfer goes to its other destinations, and then
// joins the line as if it had been refused.
//
// Moves do not wait in line. Neither does a message that exceeds a queue's limit in bytes, which would block it.

const (
	// stuckAfter is how long a transfer that waits for another group holds up a line. It exceeds a failover.
	stuckAfter = 3 * time.Second
	// placesKeptFor is how long a line that cannot ask for places still keeps them from other messages.
	placesKeptFor = 5 * time.Second
)

// line orders the transfers that wait for one queue.
type line struct {
	queue       mq.QueueID
	retryQueues []*retryQueue // those that have the queue among their targets
	// active holds the line's transfers that are in no retry queue: true for those that go to the queue, and false
	// for those that will return to a retry queue.
	active              map[*Transfer]bool
	nOffered, nReleased int       // the unused and the used places of the latest offer
	fullAt              time.Time // when the queue last answered that it has no place
	leaderlessAt        time.Time // when the queue was last seen without a leader
	wait                peer.Wait // as last sent
	askedAt             time.Time // when the line last had a request for places, or began
}

// mayWaitInLine reports whether a routed job waits in line if it is refused.
func (c *Sender) mayWaitInLine(v *meta.View, j *job) bool {
	if c.transit.Peers == nil || !j.recorded || j.To != nil {
		return false
	}
	for _, to := range j.parcel.Targets {
		if to.MayBeFull() && slices.ContainsFunc(to.Queues, func(id mq.QueueID) bool { return exceedsByteLimit(v.QueueByID(id), j.parcel.Content) }) {
			return false
		}
	}
	return v.Level() >= meta.LevelLines
}

func exceedsByteLimit(q *meta.Queue, c mq.Content) bool {
	rules := arguments.RulesOf(q)
	return rules.Refuse && (!rules.DeadLetterRefused || rules.NeverDropped) && rules.MaxBytes >= 0 && int64(len(c.Body())) > rules.MaxBytes
}

func (c *Sender) hasLine(id mq.QueueID) bool { return c.lines[id] != nil }

// ensureLine returns the line for a queue. A new line takes over the transfers that are on their way there.
func (c *Sender) ensureLine(id mq.QueueID) *line {
	if c.hasLine(id) {
		return c.lines[id]
	}
	l := &line{queue: id, active: map[*Transfer]bool{}, askedAt: time.Now()}
	c.lines[id] = l
	adopt := func(x *Transfer) {
		if x.waitsInLine && slices.ContainsFunc(x.parcel.Targets, func(to route.Target) bool { return slices.Contains(to.Queues, id) }) {
			l.activate(x, !x.sentAt.IsZero())
		}
	}
	for _, x := range c.inFlight {
		adopt(x)
	}
	for _, stalled := range c.stalls.transfers {
		adopt(stalled.transfer)
	}
	c.markChanged(l)
	c.watchLines()
	return l
}

// addToLine is called when a transfer joins rq.
func (c *Sender) addToLine(rq *retryQueue, l *line) {
	if !slices.Contains(l.retryQueues, rq) {
		l.retryQueues = append(l.retryQueues, rq)
	}
	c.markChanged(l)
}

// activate adds a transfer to l.active, unless it is there.
func (l *line) activate(x *Transfer, goesToQueue bool) {
	_, active := l.active[x]
	if !active {
		l.active[x], x.lines = goesToQueue, append(x.lines, l)
	}
}

// activateFor keeps a transfer's position in the lines of some queues while it is in no retry queue.
func (c *Sender) activateFor(x *Transfer, queues []mq.QueueID) {
	for _, id := range queues {
		if c.hasLine(id) {
			c.lines[id].activate(x, false)
		}
	}
}

// deactivate removes a transfer from the active ones of its lines.
func (c *Sender) deactivate(x *Transfer) {
	for _, l := range x.lines {
		delete(l.active, x)
		c.markChanged(l)
	}
	x.lines = nil
}

// withholdTargets removes the queues for which a transfer has no place yet from its parcel.
func (c *Sender) withholdTargets(x *Transfer) {
	x.withheld = nil
	if len(x.lines) == 0 || !x.waitsInLine {
		return
	}
	var targets []route.Target
	for _, to := range x.parcel.Targets {
		to.Queues = slices.DeleteFunc(slices.Clone(to.Queues), func(id mq.QueueID) bool {
			if !c.hasLine(id) || c.takePlace(c.lines[id], x) {
				return false
			}
			x.withheld = append(x.withheld, id)
			return true
		})
		if len(to.Queues) > 0 {
			targets = append(targets, to)
		}
	}
	x.parcel.Targets = targets
}

// takePlace reports whether a transfer that is about to be sent has a place in a line's queue. One that another
// line has released takes an offered place if it is next.
func (c *Sender) takePlace(l *line, x *Transfer) bool {
	if l.active[x] || l.nOffered == 0 {
		return l.active[x]
	}
	for other, goesToQueue := range l.active {
		if other.order < x.order && (!goesToQueue || other.tag == 0 || other.sentAt.IsZero()) {
			return false
		}
	}
	older, _ := c.nextInLine(l, lineLimit{order: x.order})
	if older != nil {
		return false
	}
	l.usePlace(x)
	c.markChanged(l)
	return true
}

// usePlace gives an offered place to a transfer. The next Wait must be sent before the transfer, so that no new
// leader answers the request while transfers are on their way.
func (l *line) usePlace(x *Transfer) {
	l.activate(x, true)
	l.active[x], l.nOffered, l.nReleased, l.wait.Round = true, l.nOffered-1, l.nReleased+1, 0
}

// countWaiting returns the number of a line's transfers that could use a place, and have none.
func (l *line) countWaiting(limit lineLimit) (n int) {
	for _, rq := range l.retryQueues {
		if len(rq.transfers) > 0 && !limit.followsStuck(rq.transfers[0]) || len(rq.bundles) > 0 && !limit.followsStuck(rq.bundles[0]) {
			n += rq.size()
		}
	}
	for x, goesToQueue := range l.active {
		if !goesToQueue && !l.isStuck(x) {
			n++
		}
	}
	return n
}

// firstBodyBytes returns the size of a transfer's body, or an estimate for the first member of a bundle.
func (c *Sender) firstBodyBytes(x *Transfer) int64 {
	if !x.isBundle() {
		return int64(x.bodyBytes)
	}
	seq, _ := x.bundle.seqs.First()
	return c.bodies.WeightOf(uint64(x.Source), uint64(seq))
}

func (l *line) isSending() bool {
	for x, goesToQueue := range l.active {
		if goesToQueue && !l.isStuck(x) {
			return true
		}
	}
	return false
}

// isStuck reports whether an active transfer has long been waiting for the result of another target.
func (l *line) isStuck(x *Transfer) bool {
	return x.tag != 0 && !x.sentAt.IsZero() && time.Since(x.sentAt) > stuckAfter && (!l.active[x] || len(x.parcel.Targets) > 1 && time.Since(l.leaderlessAt) > stuckAfter)
}

// lineLimit describes the transfers that must stay behind the active ones.
type lineLimit struct {
	order uint64 // those from this order on
	// firstStuck holds the lowest order of the stuck transfers of each transaction queue. Those keep their order.
	firstStuck map[mq.QueueID]uint64
}

func (limit lineLimit) followsStuck(x *Transfer) bool {
	order, ok := limit.firstStuck[x.Source]
	return ok && x.order > order
}

func (l *line) limit() lineLimit {
	limit := lineLimit{order: math.MaxUint64, firstStuck: map[mq.QueueID]uint64{}}
	for x, goesToQueue := range l.active {
		switch stuck := l.isStuck(x); {
		case stuck && x.Source.IsTransactionQueue() && !limit.followsStuck(x):
			limit.firstStuck[x.Source] = x.order
		case !stuck && !goesToQueue:
			limit.order = min(limit.order, x.order)
		}
	}
	return limit
}

// nextInLine returns the oldest transfer or bundle of a line and its retry queue, or nil if none is within limit.
func (c *Sender) nextInLine(l *line, limit lineLimit) (next *Transfer, from *retryQueue) {
	for _, rq := range l.retryQueues {
		for len(rq.transfers) > 0 && rq.transfers[0].removed {
			c.popParked(rq)
		}
		for _, entries := range [...]oldestFirst{rq.transfers, rq.bundles} {
			if len(entries) > 0 && entries[0].order < limit.order && !limit.followsStuck(entries[0]) {
				next, from, limit.order = entries[0], rq, entries[0].order
			}
		}
	}
	return next, from
}
