package handover

import (
	"cmp"
	"slices"
	"time"

	"warren/broker/peer"
	"warren/broker/route"
	"warren/broker/route/address"
	"warren/fsm/queue"
	"warren/mq"
)

// A list that polled a full queue would lose each free place to faster publishers. It waits in the queue's line
// instead (broker/shard/line.go): it asks the queue's leader for places, and sends as many messages as it is offered.
// The line is not replicated. The list repeats its request, also to a new leader.
//
// Most messages wait without a limit. An ordinary dead letter may be dropped (overdue.go), and a message that an
// operator moves stays in its queue instead of waiting.

const (
	// moveWait is how long a move or a copy waits for the next place in a full destination, and moveWaitMax how long
	// in all. The operator's request must end within a minute.
	moveWait    = 400 * time.Millisecond
	moveWaitMax = 30 * time.Second
	// moveOutageWait is how long the operator waits for a move to an unavailable queue. It exceeds a failover.
	moveOutageWait = 3 * time.Second
)

// fullQueue is what a list knows about the capacity of its destination.
type fullQueue struct {
	fullSinceMs int64 // since when the queue has lacked places, or 0
	lastFullMs  int64 // when it last had none, or 0 if it has met a whole request since

	line    *peer.Wait // as last sent; nil unless the list is in line
	offered int        // the size of the offer that the list is using, or 0

	// The queue's leader has reported that it has the tickets up to reported. That counts from its next confirm,
	// which makes their removal depend on their arrival (broker/shard/storedhandover.go).
	reported, arrived queue.Ticket

	overdue overdueLetters
}

func (f *fullQueue) isFull() bool { return f.fullSinceMs != 0 }

func (f *fullQueue) hasArrived(t queue.Ticket) bool { return t != 0 && t <= f.arrived }

// isStillFull reports whether a queue has recently had no place at all. One that is unavailable, or whose
// consumers keep up with the list, has not.
func (c *Sender) isStillFull(l *list) bool {
	return l.lastFullMs != 0 && c.since(l.lastFullMs) <= 3*checkInterval
}

func (c *Sender) markFull(l *list) {
	l.lastFullMs = c.nowMs()
	l.fullSinceMs = cmp.Or(l.fullSinceMs, l.lastFullMs)
}

func (c *Sender) noteCapacity(l *list, r *route.ParcelResult) {
	switch {
	case r.IsTaken():
		l.arrived = l.reported
	case r.Unknown || l.line != nil: // in line, a refusal means only that the message was larger than its place
	case r.Result == queue.Full:
		c.markFull(l)
	}
}

func (c *Sender) hasLines() bool { return c.transit.Peers != nil }

// mustWaitInLine reports whether a list that waits gets its next places from the queue's leader. That leader
// recognizes the messages by their ticket.
func (c *Sender) mustWaitInLine(l *list) bool {
	return (l.isFull() || l.line != nil) && l.entries.at(0).ticket != 0 && c.hasLines()
}

// askWhatArrived makes a long inherited list begin with a request, whose answer says what the queue has already. Those
// messages may wait for another destination, and sending them again would delay this one.
func (c *Sender) askWhatArrived(l *list) {
	if l.entries.count > c.limits.window && c.hasLines() {
		l.places = 0
		c.askForPlaces(l)
	}
}

// askForPlaces sends or repeats the request of a list that has no message in flight.
func (c *Sender) askForPlaces(l *list) {
	if l.line == nil {
		l.line = &peer.Wait{Queue: l.queue, Source: c.state.Source(), Group: c.group, Term: c.term}
	}
	if l.line.Round == 0 {
		c.lastTag++
		l.line.Round, l.offered = c.lastTag, 0
	}
	first := l.entries.at(0)
	l.line.Messages = int64(l.countWanted())
	l.line.FirstBytes = cmp.Or(first.bodyBytes, c.loader.bodies.WeightOf(bodiesOf(first.path.source.id), uint64(first.seq)))
	l.line.Since = c.startTime.Add(time.Duration(first.sinceMs-1) * time.Millisecond)
	c.sendWait(l)
}

func (l *list) countWanted() int {
	if !l.isFull() {
		return 1 // see askWhatArrived
	}
	return min(l.entries.count, peer.PlacesMax)
}

func (c *Sender) sendWait(l *list) {
	q := c.node.View().QueueByID(l.queue)
	if q != nil {
		l.line.Overdue = l.overdue.stage != notOverdue
		c.transit.Peers.SendWait(q.Group, *l.line)
	}
}

// UsePlaces handles a queue's answer to a request for places.
func (c *Sender) UsePlaces(p peer.Places) {
	l := c.lists[p.Queue]
	if l == nil || l.line == nil || l.line.Round != p.Round || l.entries.count == 0 {
		return
	}
	l.reported = p.Received
	l.overdue.shared = l.overdue.shared || p.Shared
	if l.entries.at(0).ticket <= p.Received {
		p.Count = max(p.Count, 1) // a repetition needs no place
	}
	c.schedule(&l.reader)
	if p.Count == 0 {
		c.markFull(l)
		return
	}
	if int64(p.Count) >= l.line.Messages {
		l.lastFullMs = 0
	}
	l.places, l.offered, l.line.Round = p.Count, p.Count, 0
	c.sendWait(l) // so that no new leader answers the request again
}

// updateRequest keeps a list's open request up to date, and makes the next when an offer is used up. The list leaves
// the line once the queue has had places for all its messages.
func (c *Sender) updateRequest(l *list) {
	if l.line == nil || l.places > 0 || l.inFlight > 0 || l.entries.count == 0 {
		return
	}
	isOutdated := l.line.Round != 0 && l.line.Messages != int64(l.countWanted())
	switch {
	case int64(l.offered) >= l.line.Messages && l.offered < peer.PlacesMax:
		c.leaveLine(l)
		l.places, l.fullSinceMs, l.overdue = unlimited, 0, overdueLetters{}
	case l.offered > 0 || isOutdated:
		c.askForPlaces(l)
	}
}

func (c *Sender) leaveLine(l *list) {
	if l.line != nil {
		l.line.Messages, l.line.Round = 0, 0
		c.sendWait(l)
		c.transit.Peers.ForgetWait(l.queue, c.group)
		l.line, l.offered = nil, 0
	}
}

// giveUpOverdue ends the messages of a blocked list that may not wait any longer.
func (c *Sender) giveUpOverdue(l *list) {
	if l.ending > 0 || c.suspended {
		return
	}
	overdue := c.findOverdueMoves(l)
	// Without the lease, a refusal may be due to a stale term.
	if len(overdue) == 0 && l.overdue.stage == dropping && c.shard.Lease() {
		overdue = c.findDroppable(l)
	}
	c.giveUp(overdue, Refused)
	if len(overdue) == sliceMax {
		c.shard.AfterApplied(func() { c.giveUpOverdue(l) })
	}
}

// findOverdueMoves returns the moves and copies of a list that are to be abandoned. It reports those that must wait
// instead, because a destination may have them or is unavailable.
func (c *Sender) findOverdueMoves(l *list) (overdue []entry) {
	for e := range l.entries.onPaths(l.selectPaths(func(p *path) bool { return p.To != nil })) {
		x, waited := e.path.source.tracked[e.seq], c.since(e.sinceMs)
		advances := e.path.lastStored != 0 && c.since(l.progressMs) < moveWait
		hasNoPlace := !advances && waited >= moveWait && e.waitsOnlyFor(c.isStillFull)
		isTooLate := waited >= moveWaitMax && e.waitsOnlyFor((*list).isFull)
		isRefused := (hasNoPlace || isTooLate) && !e.isBeingSent()
		switch {
		case x == nil:
		case isRefused && (x.Why == address.Copied || !x.mayBeStored):
			overdue = append(overdue, e)
		case x.Why == address.Moved && !x.waits && (isRefused || c.since(l.progressMs) >= moveOutageWait):
			x.waits = true
			c.shard.MoveWaits(x)
		}
	}
	return overdue
}

func (l *list) selectPaths(match func(*path) bool) map[*path]bool {
	paths := map[*path]bool{}
	for p := range l.paths {
		if match(p) {
			paths[p] = true
		}
	}
	return paths
}

// waitsOnlyFor reports whether all lists that hold an entry match.
func (e entry) waitsOnlyFor(match func(*list) bool) bool {
	for l := range e.path.lists {
		if l.holds(e) && !match(l) {
			return false
		}
	}
	return true
}

// isBeingSent reports whether an entry is part of a list's present attempt, or has arrived ahead of its turn.
func (e entry) isBeingSent() bool {
	return !e.waitsOnlyFor(func(l *list) bool {
		s := l.entries.findSlot(e.order)
		return s == nil || !s.stored && (l.next == 0 || l.entries.at(l.next-1).order < e.order)
	})
}

// giveUp removes entries from all their lists, and ends them. They must be sorted by order, and not being sent.
//
// Their lists send nothing until that is committed. Otherwise a destination would mark their tickets as done, and
// the next leader could take a moved message for stored, and remove its only copy.
func (c *Sender) giveUp(entries []entry, outcome Outcome) {
	if len(entries) == 0 {
		return
	}
	orders := map[*list][]uint64{}
	for _, e := range entries {
		reached := slices.Clone(e.path.queues)
		for l := range e.path.lists {
			if l.holds(e) {
				reached = slices.DeleteFunc(reached, func(id mq.QueueID) bool { return id == l.queue })
				orders[l] = append(orders[l], e.order)
				l.uncount(e.path, 1)
			}
		}
		if e.path.Why == address.Copied && e.order <= e.path.lastStored {
			c.end(e, Arrived) // it was copied to the queues that had room
		} else {
			c.endWith(e, outcome, "", reached)
		}
	}
	for l := range orders {
		l.entries.remove(orders[l])
		l.ending++
	}
	c.resumeHeldBack()
	c.shard.Flush()
	c.shard.AfterApplied(func() {
		for l := range orders {
			l.ending--
			c.schedule(&l.reader)
		}
	})
}
