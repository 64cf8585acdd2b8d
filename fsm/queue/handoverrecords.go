package queue

import (
	"bytes"
	"cmp"
	"slices"

	"warren/internal/cow"
	"warren/mq"
)

// recordPageBits is the logarithm of the number of seqs that a page of records covers.
const recordPageBits = 8

// handovers holds the handover records of one queue, ordered by seq. The records are compact, because a
// million messages may be waiting for a full destination queue. A record without a ticket takes only 16
// bytes.
type handovers struct {
	pages        cow.SetField[*recordPage] // contains no empty page
	edit         cow.Edit                  // the set is never copied
	count        int
	sum          uint64          // sum of the records' digests
	recentStages [4]*recordStage // recently used stages without a ticket, which new records with the same address reuse
}

type recordPage struct {
	number  mq.Seq   // the seqs' bits above recordPageBits
	records []record // by seq
}

type record struct {
	turnAndSlot uint64 // Handover.Turn, followed by the low recordPageBits bits of the seq
	stage       *recordStage
}

// recordStage is the immutable part of a record, which many records can share.
type recordStage struct {
	ticket  Ticket
	address []byte
}

func slotOf(n uint64) uint64 { return n & (1<<recordPageBits - 1) }

func newHandovers() *handovers {
	return &handovers{pages: cow.NewSetField(func(a, b *recordPage) int { return cmp.Compare(a.number, b.number) })}
}

func (t *handovers) page(seq mq.Seq) *recordPage {
	p, _ := cow.Of(&t.pages).Search(func(p *recordPage) int { return cmp.Compare(p.number, seq>>recordPageBits) })
	return p
}

// search returns the position of a seq of the page, or the position at which to insert it.
func (p *recordPage) search(seq mq.Seq) (int, bool) {
	return slices.BinarySearchFunc(p.records, slotOf(uint64(seq)), func(r record, slot uint64) int { return cmp.Compare(slotOf(r.turnAndSlot), slot) })
}

func (p *recordPage) handoverAt(id mq.QueueID, i int) Handover {
	r := p.records[i]
	return Handover{
		Queue: id, Seq: p.number<<recordPageBits | mq.Seq(slotOf(r.turnAndSlot)),
		Ticket: r.stage.ticket, Address: r.stage.address, Turn: r.turnAndSlot >> recordPageBits,
	}
}

func (t *handovers) get(id mq.QueueID, seq mq.Seq) (Handover, bool) {
	if p := t.page(seq); p != nil {
		if i, ok := p.search(seq); ok {
			return p.handoverAt(id, i), true
		}
	}
	return Handover{}, false
}

func (t *handovers) put(h Handover) {
	p := t.page(h.Seq)
	if p == nil {
		p = &recordPage{number: h.Seq >> recordPageBits}
		cow.Of(&t.pages).Put(&t.edit, p)
	}
	r := record{h.Turn<<recordPageBits | slotOf(uint64(h.Seq)), t.internStage(&h)}
	if i, ok := p.search(h.Seq); ok {
		old := p.handoverAt(h.Queue, i)
		t.sum -= old.digest()
		p.records[i] = r
	} else {
		p.records = slices.Insert(p.records, i, r)
		t.count++
	}
	t.sum += h.digest()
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
		from, _ := p.search(max(first, p.number<<recordPageBits))
		to := from
		for ; to < len(p.records); to++ {
			h := p.handoverAt(id, to)
			if h.Seq > last {
				break
			}
			t.sum -= h.digest()
		}
		t.count -= to - from
		if p.records = slices.Delete(p.records, from, to); len(p.records) == 0 {
			emptyPages = append(emptyPages, p)
		} else if len(p.records) < cap(p.records)/4 {
			p.records = slices.Clone(p.records)
		}
	}
	for _, p := range emptyPages {
		cow.Of(&t.pages).Delete(&t.edit, p)
	}
}
