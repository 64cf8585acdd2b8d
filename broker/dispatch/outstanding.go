package dispatch

import (
	"warren/internal/ordered"
	"warren/mq"
)

// slot says what is with a seq that was handed out: nothing (any more), ready
// again, put off, or who holds it and whether its settlement is on the way.
type slot uint32

const (
	none       slot = 0
	returned   slot = 1 // ready again; redelivered when handed out
	unsent     slot = 2 // ready again, and nobody has had it: see Unsent
	deferred   slot = 3 // nobody's, and not ready: see Defer
	holderBase slot = 4 // holder h is slot holders+h

	// What is with a holder can have two marks.
	settling       slot = 1 << 31
	maybeDelivered slot = 1 << 30 // somebody may have had it before
	slotFlags           = settling | maybeDelivered
)

// ready reports whether a seq that was handed out is ready again.
func (s slot) ready() bool { return s == returned || s == unsent }

// isHeldBy reports whether holder i has the seq.
func (s slot) isHeldBy(i int32) bool { return s&^slotFlags == holderBase+slot(i) }

// held returns the holder.
func (s slot) held() (holder int32, ok bool) {
	return int32(s&^slotFlags) - int32(holderBase), s&^slotFlags >= holderBase
}

// Limits of the ring: the table keeps up to slotsKept when nothing is
// outstanding, and grows to slotsMax (256 KiB) before the oldest seqs move out.
// Beyond slotsSparse it grows only while one slot in slotsPerSeq is in use.
const (
	slotsMin    = 16
	slotsSparse = 256
	slotsPerSeq = 8
	slotsKept   = 4096
	slotsMax    = 1 << 16
)

// outstanding is a table of slots by seq. The seqs in use are close together,
// so they are in a ring, which does not allocate in steady state. A seq that
// stays behind moves to a sorted map.
type outstanding struct {
	ring []slot // of the seqs base..base+len-1, at seq modulo len; a power of two
	base mq.Seq
	n    int                       // slots in use in the ring
	old  ordered.Map[mq.Seq, slot] // seqs below base
}

func (o *outstanding) get(seq mq.Seq) slot {
	if seq >= o.base {
		if seq-o.base < mq.Seq(len(o.ring)) {
			return o.ring[int(seq)&(len(o.ring)-1)]
		}
		return none
	}
	s, _ := o.old.Get(seq)
	return s
}

// set changes the slot of seq; none removes it.
func (o *outstanding) set(seq mq.Seq, s slot) {
	if s == none {
		o.remove(seq)
		return
	}
	if o.n == 0 && (seq >= o.base || o.old.Len() == 0) {
		o.base = seq
	}
	if seq < o.base {
		o.old.Set(seq, s)
		return
	}
	if seq-o.base >= mq.Seq(len(o.ring)) {
		o.extendTo(seq)
	}
	at := &o.ring[int(seq)&(len(o.ring)-1)]
	if *at == none {
		o.n++
	}
	*at = s
}

// extendTo makes the ring cover seq: by moving on over what is free, by growing,
// or by moving the oldest out.
func (o *outstanding) extendTo(seq mq.Seq) {
	for o.n > 0 && o.ring[int(o.base)&(len(o.ring)-1)] == none {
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
		if at := &o.ring[int(o.base)&(size-1)]; *at != none {
			o.old.Set(o.base, *at)
			*at = none
			o.n--
		}
		o.base++
	}
}

func (o *outstanding) remove(seq mq.Seq) {
	if seq < o.base {
		o.old.Delete(seq)
		return
	}
	if seq-o.base >= mq.Seq(len(o.ring)) {
		return
	}
	at := &o.ring[int(seq)&(len(o.ring)-1)]
	if *at == none {
		return
	}
	*at = none
	o.n--
	if o.n == 0 && len(o.ring) > slotsKept {
		o.ring = nil
	}
}

// each calls f with every slot in use between first and last, in order of seq,
// until f returns false. f may set the slot that it is called with to none or
// to another value, and no other.
func (o *outstanding) each(first, last mq.Seq, f func(mq.Seq, slot) bool) {
	more := true
	o.old.Ascend(first, func(seq mq.Seq, s slot) bool {
		more = seq <= last && f(seq, s)
		return more
	})
	if !more {
		return
	}
	left := o.n
	for seq := max(first, o.base); left > 0 && seq <= last && seq-o.base < mq.Seq(len(o.ring)); seq++ {
		s := o.ring[int(seq)&(len(o.ring)-1)]
		if s == none {
			continue
		}
		if left--; !f(seq, s) {
			return
		}
	}
}
