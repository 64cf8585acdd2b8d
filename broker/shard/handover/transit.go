package handover

import (
	"context"
	"sync"

	"warren/broker/peer"
	"warren/broker/route"
	"warren/internal/budget"
	"warren/mq"
)

const (
	// transferOverhead is the approximate memory of a transfer, excluding its message.
	transferOverhead = 512
	// grantBytes is the minimum that a Sender waits for, so that small transfers do not queue one by one.
	grantBytes = 256 << 10
)

// Transit is the state shared by the Senders of one node. It is safe for concurrent use.
type Transit struct {
	// Account limits the memory of messages that are loaded for a handover or in flight.
	Account *budget.Account
	// LowOnMemory reports whether the node that hosts an in-memory group has a memory alarm. It may be nil.
	LowOnMemory func(mq.GroupID) bool
	// Peers carries the requests for places in full queues. With nil, no transfer waits in line.
	Peers *peer.Peers

	mu             sync.Mutex
	overdueByGroup map[mq.GroupID]int // see awaitedTargets
	stalledBytes   int
}

func (t *Transit) countStalledBytes(change int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stalledBytes += change
}

func (t *Transit) countOverdue(group mq.GroupID, change int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.overdueByGroup == nil {
		t.overdueByGroup = map[mq.GroupID]int{}
	}
	t.overdueByGroup[group] += change
	if t.overdueByGroup[group] == 0 {
		delete(t.overdueByGroup, group)
	}
}

// stallStatus describes the unresponsive groups among a message's targets. A group is unresponsive while it
// owes the result of an overdue transfer.
type stallStatus struct {
	group      mq.GroupID // one of them, or noGroup
	allTargets bool       // no target's group is responsive
	bytes      int        // the size of all stalled transfers of the node
}

func (t *Transit) stallStatus(targets []route.Target) stallStatus {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := stallStatus{group: noGroup, allTargets: true, bytes: t.stalledBytes}
	for _, to := range targets {
		if t.overdueByGroup[to.Group] > 0 {
			s.group = to.Group
		} else {
			s.allTargets = false
		}
	}
	return s
}

func transitBytes(contentBytes int) int { return contentBytes + transferOverhead }

// reservation is one Sender's share of the account. The Shard's lock guards it.
type reservation struct {
	account *budget.Account // nil after close
	bytes   int             // reserved, including credit
	credit  int             // granted after a wait, and not used yet
	waiting bool            // a goroutine waits for a grant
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

func (r *reservation) close() {
	r.adjust(-r.bytes)
	r.account = nil
}

// awaitBudget releases unused credit and waits in the background for the memory that starved lists need. The
// Sender's goroutine must not wait, because it processes the confirms that free the account.
func (c *Sender) awaitBudget(ctx context.Context) {
	r := &c.reservation
	r.adjust(-r.credit)
	r.credit = 0
	if r.waiting || len(c.pending.starvedLists) == 0 {
		return
	}
	r.waiting = true
	account, bytes := r.account, max(grantBytes, c.pending.starvedLists[0].neededBytes)
	go func() {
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
		c.pending.scheduledLists, c.pending.starvedLists = append(c.pending.starvedLists, c.pending.scheduledLists...), nil
		c.signal()
	}()
}

// charge sets an in-flight transfer's share of the account and of inFlightBytesMax.
func (c *Sender) charge(x *Transfer, bytes int) {
	c.reservation.adjust(bytes - x.reservedBytes)
	c.inFlightBytes += bytes - x.bytes
	x.bytes, x.reservedBytes = bytes, bytes
}

// copiedBytes estimates the memory of a parcel's copies, excluding the first. Each target has a copy in an
// outbox, unless the message is sent in parts. Each in-memory queue keeps a copy.
func copiedBytes(p *route.Parcel) (bytes int) {
	const partBytes = 256 << 10
	for i, to := range p.Targets {
		if i > 0 {
			bytes += min(len(p.Content), partBytes)
		}
		if _, inMemory := to.Group.Local(); inMemory {
			bytes += (len(to.Queues) - 1) * len(p.Content)
		}
	}
	return bytes
}
