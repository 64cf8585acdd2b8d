package handover

import (
	"math"
	"slices"
	"time"

	"warren/broker/outbox/blocking"
	"warren/broker/peer"
	"warren/broker/route"
	"warren/broker/route/address"
	"warren/fsm/queue"
	"warren/mq"
)

// A list either sends or waits. It sends from its head for as long as it has places. Any refusal takes them away,
// whether the queue is full, is moving, is being deleted or lacks a predecessor, and so does a lack of memory or
// disk space. When the outstanding results have arrived, the list waits for its timer, gets new places, and sends again
// from its head. A queue without a leader refuses nothing: its window stays in the outbox.

const (
	// checkInterval is the longest period of a list's timer. After a refusal it starts at retryMin, and doubles.
	checkInterval = peer.WaitRenewInterval
	retryMin      = time.Millisecond
	unlimited     = math.MaxInt32
	// batchesInFlight is how many batches with tickets a list has in flight. Sending takes more round trips than
	// routing, and a list that falls behind must load its messages again.
	batchesInFlight = 4
	// sliceMax is how many entries leave a list while the Shard's lock is held.
	sliceMax = 1024
)

// list holds the messages that one destination may lack, sorted by order and so by ticket.
type list struct {
	reader
	queue   mq.QueueID
	entries entryList
	paths   map[*path]bool // of the entries

	places  int  // how many more messages it may send
	refused bool // it waits for the outstanding results of an attempt that has failed
	ending  int  // it sends nothing while this is positive; see giveUp

	next          int // the entries before this position are in flight, or have a result
	inFlight      int
	inFlightBytes int
	overdueBytes  int        // see markOverdue
	group         mq.GroupID // to which they were sent

	timer      *time.Timer
	retryDelay time.Duration
	progressMs int64 // when it began, or an entry last passed
	stalled    bool  // no entry has passed for checkInterval

	fullQueue
}

// isBlocked reports whether the list's messages may have to wait for long.
func (l *list) isBlocked() bool { return l.stalled || l.isFull() }

// holds reports whether the list has an entry, which must be on one of its paths. An entry leaves a list only at its
// head, or leaves all lists at once.
func (l *list) holds(e entry) bool { return l.entries.at(0).order <= e.order }

func (c *Sender) ensureList(id mq.QueueID) *list {
	if c.lists[id] != nil {
		return c.lists[id]
	}
	l := &list{queue: id, paths: map[*path]bool{}, places: unlimited, retryDelay: retryMin, progressMs: c.nowMs()}
	l.takeTurn = func() { c.advance(l) }
	l.timer = c.after(checkInterval, func() { c.check(l) })
	c.lists[id] = l
	return l
}

// assignOrder prepares an entry that is about to join its lists.
func (c *Sender) assignOrder(e entry) entry {
	c.lastOrder++
	e.order, e.sinceMs = c.lastOrder, c.nowMs()
	return e
}

// addToLists adds a routed message to the lists of its destinations. m is its parcel, if that is still in memory.
func (c *Sender) addToLists(e entry, m *message) {
	e = c.assignOrder(e)
	for _, id := range e.path.queues {
		l := c.ensureList(id)
		l.entries.push(e)
		l.paths[e.path] = true
		e.path.lists[l]++
		c.schedule(&l.reader)
		if l.isBlocked() {
			c.shard.Blocked(e.path.source.id)
		}
	}
	if m != nil {
		m.entry = e
		c.send(m)
	}
}

// uncount is called when n entries of a path have left a list.
func (l *list) uncount(p *path, n int) {
	p.lists[l] -= n
	if p.lists[l] > 0 {
		return
	}
	delete(p.lists, l)
	delete(l.paths, p)
	if len(p.lists) == 0 && p.source.paths[p.encoded] == p {
		delete(p.source.paths, p.encoded)
	}
}

// advance is the turn of a list: it passes the entries that are done, and loads the next ones.
func (c *Sender) advance(l *list) {
	if c.lists[l.queue] != l {
		return
	}
	if c.passHead(l) == sliceMax {
		c.schedule(&l.reader)
		return
	}
	if l.entries.count == 0 && l.ending == 0 {
		c.leaveLine(l)
		l.timer.Stop()
		delete(c.lists, l.queue)
		return
	}
	c.updateRequest(l)
	count := c.countSendable(l)
	if count == 0 || l.busy || c.holdBackList(l) {
		return
	}
	q := c.node.View().QueueByID(l.queue)
	if q != nil && !c.maySend(l.entries.at(l.next).entry, q.ID, q.Group) {
		c.stopSending(l)
		return
	}
	if c.loader.followBatch(&l.reader, l.entries.at(l.next).order) {
		return
	}
	c.load(&l.reader, &l.entries, l.next, l.next+count, c.windowBytes()-l.inFlightBytes, func(messages []*message) {
		for _, m := range messages {
			s := l.entries.findSlot(m.order)
			if s != nil && !slices.ContainsFunc(m.parcel.Targets, l.isAmong) {
				s.obsolete = true
			}
			c.send(m)
		}
	})
}

func (l *list) isAmong(to route.Target) bool { return slices.Contains(to.Queues, l.queue) }

// passHead removes the first entries while they are done, and returns the number of steps that it took.
func (c *Sender) passHead(l *list) (n int) {
	v := c.node.View()
	isDeleted := v.IsDeleted(l.queue)
	mayReturn := isDeleted && v.KeepsGivenUp() && v.DeletionOf(l.queue) != nil
	for ; n < sliceMax && l.entries.count > 0; n++ {
		if l.skipArrivedBlock() {
			continue
		}
		first := l.entries.at(0)
		stored := first.stored || l.hasArrived(first.ticket)
		isAwaited := !stored && !first.obsolete && !isDeleted && c.isLive(first.entry)
		if isAwaited || first.inFlight != nil {
			break
		}
		e := l.entries.pop().entry
		l.next = max(0, l.next-1)
		l.uncount(e.path, 1)
		if stored {
			e.path.lastStored = max(e.path.lastStored, e.order)
		} else if mayReturn {
			e.path.noteMissed(l.queue, e.order)
		}
		if e.isInList() {
			c.shard.Blocked(e.path.source.id)
		} else {
			c.finish(e)
		}
	}
	if n > 0 {
		l.progressMs, l.stalled, l.retryDelay = c.nowMs(), false, retryMin
		c.resumeHeldBack()
	}
	return n
}

func (e entry) isInList() bool {
	for l := range e.path.lists {
		if l.holds(e) {
			return true
		}
	}
	return false
}

// countSendable moves list.next to the next entry that needs sending, and returns how many may be sent from there.
func (c *Sender) countSendable(l *list) int {
	if l.places == 0 || l.ending > 0 || l.inFlightBytes >= c.windowBytes() {
		return 0
	}
	for l.next < l.entries.count && l.entries.at(l.next).isDone() {
		l.next++
	}
	window := c.limits.window
	if l.next < l.entries.count && l.entries.at(l.next).ticket != 0 {
		window *= batchesInFlight
	}
	return max(0, min(l.places, window-l.inFlight, l.entries.count-l.next))
}

// send sends a message to each destination whose list has it next. Lists that keep pace therefore share one read, and
// one operation in their group. The others load the message again in their own time.
func (c *Sender) send(m *message) {
	p := m.parcel
	p.Tag, p.Receipt, p.Targets = c.lastTag+1, c.newReceipt(m), nil
	for _, to := range m.parcel.Targets {
		to.Queues = slices.DeleteFunc(slices.Clone(to.Queues), func(id mq.QueueID) bool { return !c.takeSlot(c.lists[id], to.Group, m, &p) })
		if len(to.Queues) > 0 {
			p.Targets = append(p.Targets, to)
		}
	}
	m.parcel = route.Parcel{}
	if len(p.Targets) == 0 {
		c.charge(m, 0)
		return
	}
	if m.path.recorded {
		p.Windows = c.olderWindow(m)
	} else {
		p.Windows = m.handover.Window(c.term, c.limits.dedupWindow)
	}
	if m.path.recorded && c.hasLines() && slices.ContainsFunc(p.Targets, route.Target.MayBeFull) {
		p.Flags |= queue.WaitsInLine
	}
	c.lastTag = p.Tag
	c.inFlight[p.Tag], c.outgoing = m, append(c.outgoing, p)
	c.signal()
}

// newReceipt returns the identity by which destinations order and deduplicate a message, or nil if it has none.
func (c *Sender) newReceipt(m *message) *queue.Receipt {
	if m.ticket == 0 {
		return nil
	}
	return &queue.Receipt{Source: c.state.Source(), Ticket: m.ticket, After: map[mq.QueueID]queue.Ticket{}}
}

// takeSlot puts a message in flight for a list, which may be nil, if it is the next that the list may send.
func (c *Sender) takeSlot(l *list, g mq.GroupID, m *message, p *route.Parcel) bool {
	if l == nil || c.countSendable(l) == 0 || l.entries.at(l.next).order != m.order {
		return false
	}
	hasMoved := l.inFlight > 0 && l.group != g
	if hasMoved || !c.maySend(m.entry, l.queue, g) {
		c.stopSending(l)
		return false
	}
	if p.Receipt != nil {
		p.Receipt.After[l.queue] = l.previousTicket()
	}
	if l.inFlight == 0 {
		l.group = g
	}
	s := l.entries.at(l.next)
	s.inFlight, s.bodyBytes = m, int64(len(p.Content.Body()))
	m.unanswered++
	l.next++
	l.places--
	l.inFlight++
	l.inFlightBytes += m.bytes
	return true
}

// maySend reports whether there is memory and disk space for a message in a queue of group g.
func (c *Sender) maySend(e entry, id mq.QueueID, g mq.GroupID) bool {
	return c.hasMemoryFor(e, id, g) && !c.waitsForBlockedQueue(e.path, id)
}

func (c *Sender) waitsForBlockedQueue(p *path, id mq.QueueID) bool {
	blocked := c.transit.Blocked
	if blocked == nil || !blocked.BlocksAny() {
		return false
	}

	// A transaction has waited before its commit. An operator's request must end soon, and may be the remedy.
	isOperators := p.Why == address.Moved || p.Why == address.Copied
	if isOperators || p.source.id.IsTransactionQueue() {
		return false
	}
	return blocked.Delays(blocking.Handover{From: p.source.id, To: id, Multiplies: len(p.queues) > 1})
}

// previousTicket returns the last ticket before list.next that the destination may lack, or 0.
//
// The destination marks all tickets after that one as done. This is safe because an entry is done, or leaves the list,
// only if the destination has it, or if a committed entry has ended its handover. No later leader needs to send it.
func (l *list) previousTicket() queue.Ticket {
	for i := l.next - 1; i >= 0; i-- {
		s := l.entries.at(i)
		if s.ticket != 0 && !s.isDone() {
			return s.ticket
		}
	}
	return 0
}

func (c *Sender) handleResult(r *route.ParcelResult) {
	m := c.inFlight[r.Tag]
	m.unanswered -= len(r.Queues)
	if m.unanswered == 0 {
		delete(c.inFlight, r.Tag)
		c.charge(m, 0)
	}
	x := m.path.source.tracked[m.seq]
	if x != nil && (r.IsTaken() || r.Unknown) {
		x.mayBeStored = true
	}
	for _, id := range r.Queues {
		l := c.lists[id]
		s := l.entries.findSlot(m.order)
		s.inFlight, s.stored = nil, r.IsTaken()
		l.inFlight--
		l.inFlightBytes -= m.bytes
		c.setOverdueBytes(l, 0)
		c.noteCapacity(l, r)
		switch {
		case l.refused || !r.IsTaken():
			c.stopSending(l)
		case l.line == nil: // after a refusal, the window doubles with each round trip
			l.places = min(l.places, unlimited-2) + 2
		}
		c.schedule(&l.reader)
	}
}

// stopSending makes a list wait. Once nothing is in flight, it returns to its head, and check tries again.
func (c *Sender) stopSending(l *list) {
	l.places, l.offered, l.refused = 0, 0, l.inFlight > 0
	if l.inFlight == 0 {
		l.next = 0
		l.timer.Reset(l.retryDelay)
		l.retryDelay = min(2*l.retryDelay, checkInterval)
	}
}

// check handles a list's timer.
func (c *Sender) check(l *list) {
	if c.lists[l.queue] != l {
		return
	}
	l.timer.Reset(checkInterval)
	if c.since(l.progressMs) >= checkInterval {
		c.markOverdue(l)
		l.stalled = l.stalled || !c.suspended
	}
	if l.isBlocked() && !c.suspended {
		c.reportBlocked(l)
		c.updateOverdue(l)
		c.giveUpOverdue(l)
	}
	waits := l.places == 0 && l.inFlight == 0 && l.entries.count > 0
	switch {
	case waits && c.mustWaitInLine(l):
		c.askForPlaces(l)
	case waits:
		c.leaveLine(l)
		l.places = 1
	case l.line != nil:
		c.sendWait(l)
	}
	c.resumeHeldBack()
	c.schedule(&l.reader)
}

func (c *Sender) reportBlocked(l *list) {
	for p := range l.paths {
		c.shard.Blocked(p.source.id)
	}
}
