package queue

import (
	"bytes"
	"cmp"
	"slices"

	"warren/internal/cow"
	"warren/mq"
)

const (
	// recordPageSeqs is the number of seqs that a page of records covers.
	recordPageSeqs = 1 << recordPageBits
	recordPageBits = 8
	// singleRecordsMax is the number of records from which a queue stores those without a ticket in sets.
	singleRecordsMax = 4096
)

// handovers holds the handover records of one queue, ordered by seq. Millions of messages may be waiting for
// their destination. A single record takes 16 bytes, and a member of a recordSet about one bit.
type handovers struct {
	pages        cow.SetField[*recordPage] // contains no empty page
	edit         cow.Edit                  // the set is never copied
	count        int
	sum          uint64          // sum of the records' digests
	recentStages [4]*recordStage // recently used stages without a ticket, which new records with the same address reuse
}

type recordPage struct {
	number  mq.Seq   // the seqs' bits above recordPageBits
	used    slotSet  // the slots that have a record, in records or in one of sets
	records []record // by seq
	sets    []recordSet
}

// recordSet holds records of a page that have the same address and no ticket.
type recordSet struct {
	slots slotSet
	turn  uint64 // of the first member
	stage *recordStage
}

// slotSet is a set of positions in a page.
type slotSet [recordPageSeqs / 64]uint64

func (s *slotSet) has(slot uint64) bool { return s[slot/64]>>(slot%64)&1 == 1 }
func (s *slotSet) add(slot uint64)      { s[slot/64] |= 1 << (slot % 64) }
func (s *slotSet) remove(slot uint64)   { s[slot/64] &^= 1 << (slot % 64) }

type record struct {
	turnAndSlot uint64 // Handover.Turn, followed by the low recordPageBits bits of the seq
	stage       *recordStage
}

// recordStage is the immutable part of a record, which many records can share.
type recordStage struct {
	ticket  Ticket
	address []byte
}

func slotOf(n uint64) uint64 { return n % recordPageSeqs }

func newHandovers() *handovers {
	return &handovers{pages: cow.NewSetField(func(a, b *recordPage) int { return cmp.Compare(a.number, b.number) })}
}

func (t *handovers) page(seq mq.Seq) *recordPage {
	p, _ := cow.Of(&t.pages).Search(func(p *recordPage) int { return cmp.Compare(p.number, seq>>recordPageBits) })
	return p
}

// search returns the position of a slot in records, or the position at which to insert it.
func (p *recordPage) search(slot uint64) (int, bool) {
	return slices.BinarySearchFunc(p.records, slot, func(r record, slot uint64) int { return cmp.Compare(slotOf(r.turnAndSlot), slot) })
}

// get returns the record in a slot of p, which may be nil.
func (p *recordPage) get(id mq.QueueID, slot uint64) (Handover, bool) {
	if p == nil || !p.used.has(slot) {
		return Handover{}, false
	}
	h := Handover{Queue: id, Seq: p.number<<recordPageBits | mq.Seq(slot)}
	if i, ok := p.search(slot); ok {
		r := p.records[i]
		h.Ticket, h.Address, h.Turn = r.stage.ticket, r.stage.address, r.turnAndSlot>>recordPageBits
		return h, true
	}
	set := p.sets[slices.IndexFunc(p.sets, func(s recordSet) bool { return s.slots.has(slot) })]
	h.Address, h.Turn = set.stage.address, set.turn
	return h, true
}

// dropUnused drops the records of the slots from first to last, which have left p.used.
func (p *recordPage) dropUnused(first, last uint64) {
	from, _ := p.search(first)
	to, _ := p.search(last + 1)
	p.records = slices.Delete(p.records, from, to)
	for i := range p.sets {
		for w := range p.used {
			p.sets[i].slots[w] &= p.used[w]
		}
	}
	p.sets = slices.DeleteFunc(p.sets, func(s recordSet) bool { return s.slots == slotSet{} })
	if len(p.records) < cap(p.records)/4 {
		p.records = append([]record(nil), p.records...)
	}
}

func (t *handovers) put(h Handover) {
	p, slot := t.page(h.Seq), slotOf(uint64(h.Seq))
	if p == nil {
		p = &recordPage{number: h.Seq >> recordPageBits}
		cow.Of(&t.pages).Put(&t.edit, p)
	}
	if t.uncount(p, h.Queue, slot) {
		p.dropUnused(slot, slot)
	}
	p.used.add(slot)
	t.count, t.sum = t.count+1, t.sum+h.digest()
	stage := t.internStage(&h)
	if h.Ticket != 0 || t.count <= singleRecordsMax {
		i, _ := p.search(slot)
		p.records = slices.Insert(p.records, i, record{h.Turn<<recordPageBits | slot, stage})
		return
	}
	i := slices.IndexFunc(p.sets, func(s recordSet) bool { return bytes.Equal(s.stage.address, h.Address) })
	if i < 0 {
		i, p.sets = len(p.sets), append(p.sets, recordSet{turn: h.Turn, stage: stage})
	}
	p.sets[i].slots.add(slot)
}

// uncount removes a slot from p.used, and its record from the totals. It reports whether there was a record.
// The caller must call dropUnused.
func (t *handovers) uncount(p *recordPage, id mq.QueueID, slot uint64) bool {
	h, ok := p.get(id, slot)
	if ok {
		p.used.remove(slot)
		t.count, t.sum = t.count-1, t.sum-h.digest()
	}
	return ok
}

func (t *handovers) internStage(h *Handover) *recordStage {
	if h.Ticket != 0 {
		return &recordStage{h.Ticket, h.Address}
	}
	for _, s := range t.recentStages {
		if s != nil && bytes.Equal(s.address, h.Address) {
			return s
		}
	}
	copy(t.recentStages[1:], t.recentStages[:])
	t.recentStages[0] = &recordStage{address: h.Address}
	return t.recentStages[0]
}

// remove drops the records of first..last.
func (t *handovers) remove(id mq.QueueID, first, last mq.Seq) {
	var emptyPages []*recordPage
	for p := range cow.Of(&t.pages).From(&recordPage{number: first >> recordPageBits}) {
		if p.number > last>>recordPageBits {
			break
		}
		start := p.number << recordPageBits
		from, to := uint64(max(first, start)-start), uint64(min(last-start, recordPageSeqs-1))
		for slot := from; slot <= to; slot++ {
			t.uncount(p, id, slot)
		}
		p.dropUnused(from, to)
		if p.used == (slotSet{}) {
			emptyPages = append(emptyPages, p)
		}
	}
	for _, p := range emptyPages {
		cow.Of(&t.pages).Delete(&t.edit, p)
	}
}
