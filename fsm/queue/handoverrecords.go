package queue

import (
	"cmp"
	"iter"
	"slices"

	"warren/internal/cow"
	"warren/mq"
)

const (
	// recordPageSeqs is the number of seqs that a page of records covers.
	recordPageSeqs = 1 << recordPageBits
	recordPageBits = 8
)

// handovers holds the handover records of one queue, ordered by seq. Millions of messages may be waiting for
// their destination, so neighbours share a recordRun of 16 bytes.
type handovers struct {
	pages     cow.SetField[*recordPage] // contains no empty page
	edit      cow.Edit                  // the set is never copied
	addresses addressTable
	count     int
	sum       uint64 // sum of the records' digests
}

type recordPage struct {
	number mq.Seq      // the seqs' bits above recordPageBits
	runs   []recordRun // by seq; no run continues the one before it, so equal records form equal runs
}

// recordRun holds records with one address, whose seqs and numbers are consecutive.
type recordRun struct {
	number      uint64 // the first record's Ticket if routed is set, and otherwise its Turn. 0 applies to all records
	address     uint32 // index in the addressTable
	first, last uint8  // slots: the low recordPageBits bits of the seqs
	routed      bool
}

func (r recordRun) numberAt(slot uint8) uint64 {
	if r.number == 0 {
		return 0
	}
	return r.number + uint64(slot-r.first)
}

func (r recordRun) continuesWith(next recordRun) bool {
	return r.last+1 == next.first && r.address == next.address && r.routed == next.routed && r.numberAt(next.first) == next.number
}

func newHandovers() *handovers {
	return &handovers{pages: cow.NewSetField(func(a, b *recordPage) int { return cmp.Compare(a.number, b.number) })}
}

func (t *handovers) page(seq mq.Seq) *recordPage {
	p, _ := cow.Of(&t.pages).Search(func(p *recordPage) int { return cmp.Compare(p.number, seq>>recordPageBits) })
	return p
}

// runs iterates over the runs in the order of seqs.
func (t *handovers) runs() iter.Seq2[*recordPage, recordRun] {
	return func(yield func(*recordPage, recordRun) bool) {
		for p := range cow.Of(&t.pages).All() {
			for _, r := range p.runs {
				if !yield(p, r) {
					return
				}
			}
		}
	}
}

func (p *recordPage) seqAt(slot uint8) mq.Seq { return p.number<<recordPageBits | mq.Seq(slot) }

// search returns the position of the first run that ends at or after a slot.
func (p *recordPage) search(slot uint8) int {
	i, _ := slices.BinarySearchFunc(p.runs, slot, func(r recordRun, slot uint8) int { return cmp.Compare(r.last, slot) })
	return i
}

// get returns the record of a message in p, which may be nil.
func (p *recordPage) get(id mq.QueueID, seq mq.Seq, addresses []sharedAddress) (Handover, bool) {
	if p != nil {
		i := p.search(uint8(seq))
		if i < len(p.runs) && p.runs[i].first <= uint8(seq) {
			return p.runs[i].record(id, seq, addresses), true
		}
	}
	return Handover{Queue: id, Seq: seq}, false
}

func (r recordRun) record(id mq.QueueID, seq mq.Seq, addresses []sharedAddress) Handover {
	h := Handover{Queue: id, Seq: seq, Address: addresses[r.address].bytes}
	if r.routed {
		h.Ticket = Ticket(r.numberAt(uint8(seq)))
	} else {
		h.Turn = r.numberAt(uint8(seq))
	}
	return h
}

func (t *handovers) put(h Handover) {
	p := t.page(h.Seq)
	if p == nil {
		p = &recordPage{number: h.Seq >> recordPageBits}
		cow.Of(&t.pages).Put(&t.edit, p)
	}
	slot := uint8(h.Seq)
	r := recordRun{number: cmp.Or(uint64(h.Ticket), h.Turn), address: t.addresses.acquire(h.Address), first: slot, last: slot, routed: h.Ticket != 0}
	t.removeSlots(p, h.Queue, slot, slot)
	t.count, t.sum = t.count+1, t.sum+h.digest()

	from := p.search(slot)
	to := from
	if to < len(p.runs) && r.continuesWith(p.runs[to]) {
		r.last = p.runs[to].last
		to++
	}
	if from > 0 && p.runs[from-1].continuesWith(r) {
		from--
		r.first, r.number = p.runs[from].first, p.runs[from].number
	}
	p.runs = slices.Replace(p.runs, from, to, r)
}

// removeSlots drops the records of the slots first..last of a page.
func (t *handovers) removeSlots(p *recordPage, id mq.QueueID, first, last uint8) {
	kept := make([]recordRun, 0, 2)
	from := p.search(first)
	to := from
	for ; to < len(p.runs) && p.runs[to].first <= last; to++ {
		r := p.runs[to]
		for seq := p.seqAt(max(first, r.first)); seq <= p.seqAt(min(last, r.last)); seq++ {
			h := r.record(id, seq, t.addresses.all)
			t.count, t.sum = t.count-1, t.sum-h.digest()
			t.addresses.release(r.address)
		}
		if r.first < first {
			kept = append(kept, recordRun{r.number, r.address, r.first, first - 1, r.routed})
		}
		if r.last > last {
			kept = append(kept, recordRun{r.numberAt(last + 1), r.address, last + 1, r.last, r.routed})
		}
	}
	p.runs = slices.Replace(p.runs, from, to, kept...)
	if len(p.runs) < cap(p.runs)/8 {
		p.runs = append([]recordRun(nil), p.runs...)
	}
}

// remove drops the records of first..last.
func (t *handovers) remove(id mq.QueueID, first, last mq.Seq) {
	var emptyPages []*recordPage
	for p := range cow.Of(&t.pages).From(&recordPage{number: first >> recordPageBits}) {
		if p.number > last>>recordPageBits {
			break
		}
		t.removeSlots(p, id, uint8(max(first, p.seqAt(0))), uint8(min(last, p.seqAt(recordPageSeqs-1))))
		if len(p.runs) == 0 {
			emptyPages = append(emptyPages, p)
		}
	}
	for _, p := range emptyPages {
		cow.Of(&t.pages).Delete(&t.edit, p)
	}
}

// addressTable holds each address of a queue's records once.
type addressTable struct {
	all       []sharedAddress
	byContent map[string]uint32 // indexes in all
	unused    []uint32          // likewise
}

type sharedAddress struct {
	bytes   []byte
	records int
}

// acquire counts one more record with an address, and returns its index.
func (t *addressTable) acquire(address []byte) uint32 {
	i, ok := t.byContent[string(address)]
	if !ok {
		i = t.add(address)
	}
	t.all[i].records++
	return i
}

func (t *addressTable) add(address []byte) uint32 {
	if t.byContent == nil {
		t.byContent = map[string]uint32{}
	}
	if len(t.unused) == 0 {
		t.unused = append(t.unused, uint32(len(t.all)))
		t.all = append(t.all, sharedAddress{})
	}
	i := t.unused[len(t.unused)-1]
	t.unused = t.unused[:len(t.unused)-1]
	t.all[i].bytes, t.byContent[string(address)] = address, i
	return i
}

func (t *addressTable) release(i uint32) {
	t.all[i].records--
	if t.all[i].records == 0 {
		delete(t.byContent, string(t.all[i].bytes))
		t.all[i].bytes, t.unused = nil, append(t.unused, i)
	}
}
