package handover

import (
	"warren/broker/route"
	"warren/broker/route/address"
	"warren/mq"
)

// A Letter takes hundreds of bytes, and millions may wait. One that has no ticket yet is fully
// described by its address and its sequence number, so many such letters are kept as a bundle: a
// Letter that stands for a list of sequence numbers, in a pending list or in a lot.
//
// Settled does not search bundles. A message that has gone is skipped when it is unbundled.

// unbundleMax is how many letters are taken out of a pending bundle at once.
const unbundleMax = 32

// bundleKey is what the letters of a bundle have in common.
type bundleKey struct {
	source         mq.QueueID
	to             address.Address
	blocked, shown bool
}

func (x *Letter) bundleKey() bundleKey {
	return bundleKey{x.Source, *x.Address, x.blocked, x.Shown}
}

func (x *Letter) isBundle() bool { return x.seqs != nil }

// canBundle reports whether no queue can have the letter, and no request waits for it.
func (x *Letter) canBundle() bool { return x.Recorded && x.Ticket == 0 && x.To == nil }

// accepts reports whether b is a bundle that x may join.
func (b *Letter) accepts(x *Letter) bool {
	return b != nil && b.isBundle() && x.canBundle() && b.bundleKey() == x.bundleKey()
}

// newBundle returns an empty bundle for letters like x.
func (c *Courier) newBundle(x *Letter) *Letter {
	b := &Letter{
		Handover: route.Handover{Address: x.Address, Group: x.Group, Source: x.Source, Seq: x.Seq, Shown: x.Shown},
		Recorded: true, begun: true, order: x.order, blocked: x.blocked, seqs: []mq.Seq{},
	}
	c.ensureSource(x.Source).bundles[b] = struct{}{}
	return b
}

// addToBundle appends a letter to b. Its source must not count the letter.
func (c *Courier) addToBundle(b, x *Letter) {
	s := c.sources[x.Source]
	b.seqs, b.Seq = append(b.seqs, x.Seq), x.Seq
	if b.blocked {
		s.blocked++
	}
	if !x.begun {
		if s.unbegun == nil {
			s.unbegun = map[mq.Seq]struct{}{}
		}
		s.unbegun[x.Seq] = struct{}{}
	}
}

// unbundle removes the first entry of a bundle, and returns its letter, or nil if the message is gone.
func (c *Courier) unbundle(b *Letter) (x *Letter) {
	s, seq := c.sources[b.Source], b.seqs[0]
	if b.blocked {
		s.blocked--
	}
	_, unbegun := s.unbegun[seq]
	s.noteBegun(seq)
	if c.isLive(b.Source, seq) {
		x = &Letter{Handover: b.Handover, Recorded: true, begun: !unbegun, order: b.order, blocked: b.blocked}
		x.Seq = seq
		c.register(x)
	}
	b.order++
	if b.seqs = b.seqs[1:]; len(b.seqs) == 0 {
		delete(s.bundles, b)
		c.dropIfDrained(b.Source)
	}
	return x
}

func (c *Courier) isLive(id mq.QueueID, seq mq.Seq) bool {
	q := c.state.Queue(id)
	return q != nil && q.Live(seq)
}

// unbundleFirst replaces the start of the bundle at the head of a list by letters.
func (c *Courier) unbundleFirst(pq *pendingQueue) {
	b := pq.transfers[0]
	var first []*Letter
	for len(b.seqs) > 0 && len(first) < unbundleMax {
		if x := c.unbundle(b); x != nil {
			x.near = len(b.seqs) > 0 && isNear(x.Seq, b.seqs[0]) || len(first) > 0 && isNear(x.Seq, first[len(first)-1].Seq)
			first = append(first, x)
		}
	}
	if len(b.seqs) == 0 {
		c.pending.pop(pq)
	}
	if len(first) > 0 {
		c.pending.prepend(pq, first)
	}
}

// mergeBundles joins neighbouring bundles of a list, from position from on.
func (c *Courier) mergeBundles(pq *pendingQueue, from int) {
	kept := pq.transfers[:max(from, 1)]
	for _, x := range pq.transfers[len(kept):] {
		if last := kept[len(kept)-1]; x.isBundle() && last.accepts(x) {
			last.seqs, last.Seq = append(last.seqs, x.seqs...), x.Seq
			delete(c.sources[x.Source].bundles, x)
		} else {
			kept = append(kept, x)
		}
	}
	clear(pq.transfers[len(kept):])
	pq.transfers = kept
}
