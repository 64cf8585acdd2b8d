package handover

import (
	"fmt"
	"time"

	"warren/broker/route"
	"warren/broker/route/address"
	"warren/mq"
)

// A Transfer takes hundreds of bytes, and millions may wait. A transfer without a ticket is fully described
// by its address and seq, so many of them are stored as a bundle: one Transfer that holds a list of seqs, in
// a pending list or a retry queue.
//
// ApplySettled does not search bundles. Removed messages are skipped when they are unbundled.

const unbundleMax = 32

type bundleKey struct {
	source               mq.QueueID
	to                   address.Address
	remainingQueues      string // set only for a narrowed handover
	deadline             time.Duration
	blocked, seenByTails bool
}

func (x *Transfer) bundleKey() bundleKey {
	key := bundleKey{source: x.Source, to: *x.Address, deadline: x.deadline, blocked: x.blocked, seenByTails: x.SeenByTails}
	if x.Owed != nil {
		key.remainingQueues = fmt.Sprint(x.Owed)
	}
	return key
}

func (x *Transfer) isBundle() bool { return x.seqs != nil }

// canBundle reports whether no remaining destination can have the message yet, and no request waits for it.
func (x *Transfer) canBundle() bool { return x.Recorded && x.Ticket == 0 && x.To == nil }

// accepts reports whether b is a bundle that x may join.
func (b *Transfer) accepts(x *Transfer) bool {
	return b != nil && b.isBundle() && x.canBundle() && b.bundleKey() == x.bundleKey()
}

func (c *Sender) newBundle(x *Transfer) *Transfer {
	b := &Transfer{
		Handover: route.Handover{Address: x.Address, Group: x.Group, Source: x.Source, Seq: x.Seq, Owed: x.Owed, SeenByTails: x.SeenByTails},
		Recorded: true, beginCommitted: true, order: x.order, blocked: x.blocked, deadline: x.deadline, seqs: &SeqList{},
	}
	c.ensureSource(x.Source).bundles[b] = struct{}{}
	return b
}

// addToBundle appends x to b. x must not be registered with its source.
func (c *Sender) addToBundle(b, x *Transfer) {
	s := c.sources[x.Source]
	b.seqs.Push(x.Seq)
	b.Seq = x.Seq
	if b.blocked {
		s.nBlocked++
	}
	if !x.beginCommitted {
		if s.uncommittedBundled == nil {
			s.uncommittedBundled = map[mq.Seq]struct{}{}
		}
		s.uncommittedBundled[x.Seq] = struct{}{}
	}
}

// unbundle removes the first entry of a bundle and returns its transfer, or nil if the message was removed.
func (c *Sender) unbundle(b *Transfer) (x *Transfer) {
	s, seq := c.sources[b.Source], b.seqs.Pop()
	if b.blocked {
		s.nBlocked--
	}
	_, uncommitted := s.uncommittedBundled[seq]
	s.markBeginCommitted(seq)
	if c.isLive(b.Source, seq) {
		x = &Transfer{Handover: b.Handover, Recorded: true, beginCommitted: !uncommitted, order: b.order, blocked: b.blocked, deadline: b.deadline, partlyDelivered: b.Narrowed}
		x.Seq = seq
		c.register(x)
	}
	b.order++
	if b.seqs.Len() == 0 {
		delete(s.bundles, b)
		c.dropIfDrained(b.Source)
	}
	return x
}

func (c *Sender) isLive(id mq.QueueID, seq mq.Seq) bool {
	q := c.state.Queue(id)
	return q != nil && q.Live(seq)
}

func (c *Sender) unbundleFirst(pq *pendingList) {
	b := pq.transfers[0]
	var unbundled []*Transfer
	for b.seqs.Len() > 0 && len(unbundled) < unbundleMax {
		if x := c.unbundle(b); x != nil {
			x.nearPrevious = b.seqs.Len() > 0 && isNear(x.Seq, b.seqs.First()) || len(unbundled) > 0 && isNear(x.Seq, unbundled[len(unbundled)-1].Seq)
			unbundled = append(unbundled, x)
		}
	}
	if b.seqs.Len() == 0 {
		c.pending.pop(pq)
	}
	if len(unbundled) > 0 {
		c.pending.prepend(pq, unbundled)
	}
}
