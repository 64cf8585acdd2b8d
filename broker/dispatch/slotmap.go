package dispatch

import (
	"slices"

	"warren/internal/ordered"
	"warren/mq"
)

// pageSeqs is the number of seqs in a page of a slotMap.
const pageSeqs = 64

// slotMap maps seqs to slots, in order. Neighbours with the same slot take less than a byte each, because
// millions of withdrawn messages may wait for their destination.
type slotMap struct {
	pages ordered.Map[mq.Seq, []slotGroup] // by seq / pageSeqs; no page or group is empty
}

// slotGroup holds the seqs of a page that have one slot.
type slotGroup struct {
	seqs uint64 // bit i stands for the seq with remainder i
	slot slot
}

func (m *slotMap) isEmpty() bool { return m.pages.Len() == 0 }

func (m *slotMap) get(seq mq.Seq) slot {
	page, _ := m.pages.Get(seq / pageSeqs)
	for _, g := range page {
		if g.seqs>>(seq%pageSeqs)&1 == 1 {
			return g.slot
		}
	}
	return slotNone
}

// set changes the slot of seq; slotNone removes it.
func (m *slotMap) set(seq mq.Seq, s slot) {
	page, _ := m.pages.Get(seq / pageSeqs)
	bit, added := uint64(1)<<(seq%pageSeqs), s == slotNone
	for i := range page {
		page[i].seqs &^= bit
		if page[i].slot == s {
			page[i].seqs, added = page[i].seqs|bit, true
		}
	}
	if !added {
		page = append(page, slotGroup{bit, s})
	}
	if page = slices.DeleteFunc(page, func(g slotGroup) bool { return g.seqs == 0 }); len(page) > 0 {
		m.pages.Set(seq/pageSeqs, page)
	} else {
		m.pages.Delete(seq / pageSeqs)
	}
}

// each is like slotTable.each. It returns false if f did.
func (m *slotMap) each(first, last mq.Seq, f func(mq.Seq, slot) bool) bool {
	more := true
	m.pages.Ascend(first/pageSeqs, func(number mq.Seq, page []slotGroup) bool {
		var slots [pageSeqs]slot // a copy, because f may change the page
		for _, g := range page {
			for i := range slots {
				if g.seqs>>i&1 == 1 {
					slots[i] = g.slot
				}
			}
		}
		for i, s := range slots {
			if seq := number*pageSeqs + mq.Seq(i); more && s != slotNone && first <= seq && seq <= last {
				more = f(seq, s)
			}
		}
		return more && number < last/pageSeqs
	})
	return more
}
