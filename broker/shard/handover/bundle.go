package handover

import (
	"slices"
	"time"

	"warren/broker/route"
	"warren/broker/route/address"
	"warren/mq"
)

// A Transfer takes hundreds of bytes, and millions may wait. A transfer without a ticket is fully described
// by its destination and seq, so many of them are stored as a bundle: one Transfer that holds a list of seqs,
// in a pending list or a retry queue.
//
// ApplySettled does not search bundles. Removed messages are skipped when they are unbundled.

const unbundleMax = 32

// bundle holds the members of a bundle. They may differ in their destination, because a queue's dead letters
// can alternate between reasons.
type bundle struct {
	seqs         SeqList // tagged with an index in destinations
	destinations []destination
	orders       SeqList // the Transfer.order of each member
}

func (b *bundle) lastOrder() uint64 { return uint64(b.orders.lastPushed) }

type destination struct {
	address *address.Address
	owed    []mq.QueueID // set only for a narrowed handover
}

// tagOf returns the tag of x's destination, which is len(b.destinations) for a new one.
func (b *bundle) tagOf(x *Transfer) int {
	for tag, to := range b.destinations {
		if (to.address == x.Address || *to.address == *x.Address) && slices.Equal(to.owed, x.Owed) {
			return tag
		}
	}
	return len(b.destinations)
}

// bundleKey is what the members of a bundle have in common.
type bundleKey struct {
	source               mq.QueueID
	deadline             time.Duration
	blocked, seenByTails bool
}

func (x *Transfer) bundleKey() bundleKey {
	return bundleKey{x.Source, x.deadline, x.blocked, x.SeenByTails}
}

func (x *Transfer) isBundle() bool { return x.bundle != nil }

// canBundle reports whether no remaining destination can have the message yet, and no request waits for it.
func (x *Transfer) canBundle() bool { return x.Recorded && x.Ticket == 0 && x.To == nil }

// accepts reports whether b is a bundle that x may join.
func (b *Transfer) accepts(x *Transfer) bool {
	return b != nil && b.isBundle() && x.canBundle() && b.bundleKey() == x.bundleKey() && b.bundle.tagOf(x) < tagCount
}

func (c *Sender) newBundle(x *Transfer) *Transfer {
	b := &Transfer{
		Handover: route.Handover{Address: x.Address, Group: x.Group, Source: x.Source, Seq: x.Seq, SeenByTails: x.SeenByTails},
		Recorded: true, beginCommitted: true, order: x.order, blocked: x.blocked, blockedAt: x.blockedAt, deadline: x.deadline, bundle: &bundle{},
	}
	c.ensureSource(x.Source).bundles[b] = struct{}{}
	return b
}

// addToBundle appends x to b. x must not be registered with its source.
func (c *Sender) addToBundle(b, x *Transfer) {
	s := c.sources[x.Source]
	tag := b.bundle.tagOf(x)
	if tag == len(b.bundle.destinations) {
		b.bundle.destinations = append(b.bundle.destinations, destination{x.Address, x.Owed})
	}
	b.bundle.seqs.Push(x.Seq, tag)
	b.bundle.orders.Push(mq.Seq(x.order), 0)
	b.Seq = x.Seq
	c.deactivate(x)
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
	s := c.sources[b.Source]
	seq, tag := b.bundle.seqs.Pop()
	b.bundle.orders.Pop()
	if b.blocked {
		s.nBlocked--
	}
	_, uncommitted := s.uncommittedBundled[seq]
	s.markBeginCommitted(seq)
	if c.isLive(b.Source, seq) {
		x = &Transfer{Handover: b.Handover, Recorded: true, beginCommitted: !uncommitted, order: b.order, blocked: b.blocked, deadline: b.deadline}
		x.blockedAt = b.blockedAt
		to := b.bundle.destinations[tag]
		x.Seq, x.Address, x.Owed, x.partlyDelivered = seq, to.address, to.owed, to.address.Narrowed
		c.register(x)
	}
	if b.bundle.seqs.Len() == 0 {
		delete(s.bundles, b)
		c.dropIfDrained(b.Source)
		return x
	}
	order, _ := b.bundle.orders.First()
	b.order = uint64(order)
	return x
}

func (c *Sender) isLive(id mq.QueueID, seq mq.Seq) bool {
	q := c.state.Queue(id)
	return q != nil && q.Live(seq)
}

func (c *Sender) unbundleFirst(pq *pendingList) {
	b := pq.transfers[0]
	var unbundled []*Transfer
	for b.bundle.seqs.Len() > 0 && len(unbundled) < unbundleMax {
		if x := c.unbundle(b); x != nil {
			x.nearPrevious = b.bundle.isNearNext(x.Seq) || len(unbundled) > 0 && isNear(x.Seq, unbundled[len(unbundled)-1].Seq)
			unbundled = append(unbundled, x)
		}
	}
	if b.bundle.seqs.Len() == 0 {
		c.pending.pop(pq)
	}
	if len(unbundled) > 0 {
		c.pending.prepend(pq, unbundled)
	}
}

func (b *bundle) isNearNext(seq mq.Seq) bool {
	if b.seqs.Len() == 0 {
		return false
	}
	next, _ := b.seqs.First()
	return isNear(seq, next)
}
