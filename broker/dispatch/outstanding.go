package dispatch

import "warren/mq"

// slot is the state of a seq that was handed out: untracked, requeued, deferred, scheduled, or checked out to a holder,
// with flags.
type slot uint32

const (
	slotNone      slot = 0
	slotReturned  slot = 1 // ready again; redelivered when handed out
	slotUnsent    slot = 2 // ready again, but never reached a client; see ReturnUnsent
	slotDeferred  slot = 3 // neither held nor ready; see Defer
	slotScheduled slot = 4 // never ready; see Schedule
	holderBase    slot = 5 // holder h is slot holderBase+h

	// Flags of a held slot.
	flagSettling       slot = 1 << 31
	flagMaybeDelivered slot = 1 << 30 // a client may have received it before
	slotFlags               = flagSettling | flagMaybeDelivered
)

// isReady reports whether a seq that was handed out is ready again.
func (s slot) isReady() bool { return s == slotReturned || s == slotUnsent }

func (s slot) isHeldBy(i int32) bool { return s&^slotFlags == holderBase+slot(i) }

func (s slot) holderIndex() (holder int32, ok bool) {
	return int32(s&^slotFlags) - int32(holderBase), s&^slotFlags >= holderBase
}

// Size limits of the ring. An empty ring keeps up to slotsKept slots. It grows to slotsMax (256 KiB) before
// the oldest seqs are evicted, and beyond slotsSparse only while one slot in slotsPerSeq is in use.
const (
	slotsMin    = 16
	slotsSparse = 256
	slotsPerSeq = 8
	slotsKept   = 4096
	slotsMax    = 1 << 16
)

// slotTable maps seqs to slots. The seqs in use are close together, so they are stored in a ring, which
// does not allocate in steady state. Seqs that fall far behind move to a slotMap.
type slotTable struct {
	ring    []slot // seqs base..base+len-1, indexed by seq modulo len; len is a power of two
	base    mq.Seq
	n       int     // slots in use in the ring
	evicted slotMap // seqs below base
}

func (o *slotTable) get(seq mq.Seq) slot {
	if seq >= o.base {
		if seq-o.base < mq.Seq(len(o.ring)) {
			return o.ring[int(seq)&(len(o.ring)-1)]
		}
		return slotNone
	}
	return o.evicted.get(seq)
}

// set changes the slot of seq; slotNone removes it.
func (o *slotTable) set(seq mq.Seq, s slot) {
	if s == slotNone {
		o.remove(seq)
		return
	}
	if o.n == 0 && (seq >= o.base || o.evicted.isEmpty()) {
		o.base = seq
	}
	if seq < o.base {
		o.evicted.set(seq, s)
		return
	}
	if seq-o.base >= mq.Seq(len(o.ring)) {
		o.extendTo(seq)
	}
	at := &o.ring[int(seq)&(len(o.ring)-1)]
	if *at == slotNone {
		o.n++
	}
	*at = s
}

// extendTo makes the ring cover seq by skipping free slots, growing, or evicting the oldest seqs.
func (o *slotTable) extendTo(seq mq.Seq) {
	for o.n > 0 && o.ring[int(o.base)&(len(o.ring)-1)] == slotNone {
		o.base++
	}
	if o.n == 0 {
		o.base = seq
	}
	need := seq - o.base + 1
	if need <= mq.Seq(len(o.ring)) {
		return
	}
	size := max(slotsMin, len(o.ring))
	for mq.Seq(size) < need && size < slotsMax && size < max(slotsSparse, slotsPerSeq*o.n) {
		size *= 2
	}
	if size > len(o.ring) {
		ring := make([]slot, size)
		for i := range mq.Seq(len(o.ring)) {
			ring[int(o.base+i)&(size-1)] = o.ring[int(o.base+i)&(len(o.ring)-1)]
		}
		o.ring = ring
	}
	for o.base+mq.Seq(size) <= seq {
		if o.n == 0 {
			o.base = seq
			return
		}
		if at := &o.ring[int(o.base)&(size-1)]; *at != slotNone {
			o.evicted.set(o.base, *at)
			*at = slotNone
			o.n--
		}
		o.base++
	}
}

func (o *slotTable) remove(seq mq.Seq) {
	if seq < o.base {
		o.evicted.set(seq, slotNone)
		return
	}
	if seq-o.base >= mq.Seq(len(o.ring)) {
		return
	}
	at := &o.ring[int(seq)&(len(o.ring)-1)]
	if *at == slotNone {
		return
	}
	*at = slotNone
	o.n--
	if o.n == 0 && len(o.ring) > slotsKept {
		o.ring = nil
	}
}

// each calls f for every used slot from first to last, in order, until f returns false. f may change or
// remove only the slot that it is called with.
func (o *slotTable) each(first, last mq.Seq, f func(mq.Seq, slot) bool) {
	if !o.evicted.each(first, last, f) {
		return
	}
	left := o.n
	for seq := max(first, o.base); left > 0 && seq <= last && seq-o.base < mq.Seq(len(o.ring)); seq++ {
		s := o.ring[int(seq)&(len(o.ring)-1)]
		if s == slotNone {
			continue
		}
		left--
		if !f(seq, s) {
			return
		}
	}
}
