package handover

import (
	"context"
	"sync"

	"warren/broker/outbox/blocking"
	"warren/broker/peer"
	"warren/broker/route"
	"warren/internal/budget"
	"warren/mq"
)

// A message is charged to the node's account from its load until its results. An outbox cannot give back what it has
// taken, so a group without a leader could keep the account full. Overdue messages therefore count against a limit of
// their group instead.

const (
	// messageOverhead is the approximate memory of a message without its body, and queueOverhead what each destination adds.
	messageOverhead = 512
	queueOverhead   = 128
	// windowBytesMax limits a batch, and the messages that a list has in flight, unless the account is small.
	windowBytesMax = 4 << 20
	// grantBytes is the minimum that a Sender waits for, so that small messages do not queue one by one.
	grantBytes = 256 << 10
	// largeBodyBytes is the size from which the headers of a dead letter add little to a message.
	largeBodyBytes = 1 << 10
)

// Transit is the state shared by the Senders of one node. It is safe for concurrent use.
type Transit struct {
	// Account limits the memory of messages that are loaded for a handover or in flight.
	Account *budget.Account
	// LowOnMemory reports whether the node that hosts an in-memory group has a memory alarm. It may be nil.
	LowOnMemory func(mq.GroupID) bool
	// Blocked has the queues that take no messages for now. It may be nil.
	Blocked *blocking.Table
	// Peers carries the requests for places in full queues. With nil, no list waits in line.
	Peers *peer.Peers

	mu           sync.Mutex
	overdueBytes map[mq.GroupID]int
}

// addOverdueBytes changes the size of the overdue messages for a group, and returns it.
func (t *Transit) addOverdueBytes(g mq.GroupID, change int) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	total := t.overdueBytes[g] + change
	switch {
	case total == 0:
		delete(t.overdueBytes, g)
	case t.overdueBytes == nil:
		t.overdueBytes = map[mq.GroupID]int{g: total}
	default:
		t.overdueBytes[g] = total
	}
	return total
}

// windowBytes needs no lock.
func (c *Sender) windowBytes() int { return int(min(windowBytesMax, 1+c.transit.Account.Share()/4)) }

func (c *Sender) setOverdueBytes(l *list, bytes int) {
	if bytes != l.overdueBytes {
		c.transit.addOverdueBytes(l.group, bytes-l.overdueBytes)
		l.overdueBytes = bytes
	}
}

// markOverdue moves the messages that a list has in flight from the account to the limit of their group.
func (c *Sender) markOverdue(l *list) {
	for _, s := range l.entries.head {
		if s.inFlight != nil {
			c.charge(s.inFlight, 0)
		}
	}
	c.setOverdueBytes(l, l.inFlightBytes)
}

// hasMemoryFor reports whether this node's outbox, and the node of a transient queue, can take a message for a queue
// in group g.
func (c *Sender) hasMemoryFor(e entry, id mq.QueueID, g mq.GroupID) bool {
	if c.transit.addOverdueBytes(g, 0) >= c.windowBytes() {
		return false
	}
	_, inMemory := g.Local()
	if !inMemory || c.transit.LowOnMemory == nil || !c.transit.LowOnMemory(g) {
		return true
	}
	if g != c.group {
		return false
	}
	// Source and destination are in the same node's memory, so the waiting messages may themselves be the cause of
	// the alarm. They proceed if they free about as much as they take, or once consumers have emptied the destination.
	if len(e.path.queues) == 1 && c.loader.bodies.WeightOf(bodiesOf(e.path.source.id), uint64(e.seq)) >= largeBodyBytes {
		return true
	}
	if len(e.path.queues) == 1 && e.path.source.id == id { // a scheduled message only changes its place
		return true
	}
	q := c.state.Queue(id)
	return q == nil || q.Count() == uint64(q.HandoverCount())
}

// charge sets a message's share of the account.
func (c *Sender) charge(m *message, bytes int) {
	c.loader.memory.adjust(bytes - m.reservedBytes)
	m.reservedBytes = bytes
}

// parcelBytes estimates the memory of a parcel and its copies. Each target has a copy in an outbox, unless the message
// is sent in parts. Each in-memory queue keeps a copy.
func parcelBytes(p *route.Parcel) int {
	const partBytes = 256 << 10
	bytes := messageOverhead + len(p.Content)
	for i, to := range p.Targets {
		bytes += queueOverhead * len(to.Queues)
		if i > 0 {
			bytes += min(len(p.Content), partBytes)
		}
		_, inMemory := to.Group.Local()
		if inMemory {
			bytes += (len(to.Queues) - 1) * len(p.Content)
		}
	}
	return bytes
}

// reservation is one Sender's share of the account.
type reservation struct {
	account     *budget.Account // nil after close
	bytes       int             // reserved, including credit
	credit      int             // granted after a wait, and not used yet
	waiters     []*reader
	neededBytes int  // by the first waiter
	waiting     bool // a goroutine waits for a grant
}

// tryReserve reserves bytes unless the account is full.
func (r *reservation) tryReserve(bytes int) bool {
	switch {
	case r.credit >= bytes:
		r.credit -= bytes
	case r.account.TryReserve(int64(bytes)):
		r.bytes += bytes
	default:
		return false
	}
	return true
}

// adjust reserves bytes that are in memory already, or releases them if the number is negative.
func (r *reservation) adjust(bytes int) {
	r.bytes += bytes
	if bytes > 0 {
		r.account.Add(int64(bytes))
	} else {
		r.account.Release(int64(-bytes))
	}
}

func (r *reservation) addWaiter(waiter *reader, bytes int) {
	if len(r.waiters) == 0 {
		r.neededBytes = bytes
	}
	r.waiters = append(r.waiters, waiter)
}

func (r *reservation) close() {
	r.adjust(-r.bytes)
	r.account = nil
}

// awaitMemory releases unused credit, and waits in the background for the memory that readers need. The Sender's
// goroutine must not wait, because it handles the results that free the account.
func (c *Sender) awaitMemory(ctx context.Context) {
	r := &c.loader.memory
	if r.credit > 0 && (len(c.loader.scheduled) == 0 || len(r.waiters) > 0) {
		r.adjust(-r.credit)
		r.credit = 0
	}
	if r.waiting || len(r.waiters) == 0 {
		return
	}
	r.waiting = true
	account, bytes := r.account, max(grantBytes, r.neededBytes)
	go func() { // ends with the term at the latest
		if account.Reserve(ctx, int64(bytes)) != nil {
			return
		}
		c.shard.Lock()
		defer c.shard.Unlock()
		if c.stopped {
			account.Release(int64(bytes))
			return
		}
		r.waiting, r.bytes, r.credit = false, r.bytes+bytes, r.credit+bytes
		for _, waiter := range r.waiters {
			c.resume(waiter)
		}
		r.waiters = nil
	}()
}
