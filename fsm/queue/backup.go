package queue

import (
	"iter"
	"slices"
	"sort"

	"warren/internal/cow"
	"warren/mq"
)

// HandoverCopy is an immutable copy of a queue's handover records, which a backup reads without the state's
// lock. The zero value has no records.
type HandoverCopy struct {
	queue     mq.QueueID
	pages     []recordPage // by number
	addresses []sharedAddress
}

// CopyHandovers copies the queue's records in their compact form, so that the cost of a backlog is
// proportional to its pages.
func (q *Queue) CopyHandovers() HandoverCopy {
	c := HandoverCopy{queue: q.id}
	if q.HasHandovers() {
		for p := range cow.Of(&q.extra.handovers.pages).All() {
			c.pages = append(c.pages, recordPage{p.number, slices.Clone(p.runs)})
		}
		c.addresses = slices.Clone(q.extra.handovers.addresses.all)
	}
	return c
}

// Get returns the record of a message, if it has one.
func (c *HandoverCopy) Get(seq mq.Seq) (Handover, bool) {
	number := seq >> recordPageBits
	i := sort.Search(len(c.pages), func(i int) bool { return c.pages[i].number >= number })
	if i == len(c.pages) || c.pages[i].number != number {
		return Handover{}, false
	}
	return c.pages[i].get(c.queue, seq, c.addresses)
}

// Addresses iterates over the addresses of the records.
func (c *HandoverCopy) Addresses() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for _, a := range c.addresses {
			if a.bytes != nil && !yield(a.bytes) {
				return
			}
		}
	}
}

// Receipts is a copy of a queue's receipts. The zero value has none.
type Receipts struct{ sources []sourceReceipts }

// EncodeReceipts returns the input of ParseReceipts, or nil if the queue has no receipts.
func (q *Queue) EncodeReceipts() []byte {
	if len(q.allReceipts()) == 0 {
		return nil
	}
	return q.appendReceipts(nil)
}

// ParseReceipts decodes the output of EncodeReceipts. ok is false if b is malformed.
func ParseReceipts(b []byte) (r Receipts, ok bool) {
	var q Queue
	ok = len(b) == 0 || q.restoreReceipts(b) != nil
	return Receipts{q.allReceipts()}, ok
}

// Covers reports whether the queue would discard the handover with a ticket as a repetition. This shows that
// the queue has received it only if the ticket is still open for the queue, because a range also covers
// tickets that were revoked, abandoned or meant for other queues.
func (r Receipts) Covers(source uint64, t Ticket) bool {
	q := Queue{extra: &extraState{receipts: r.sources}}
	return q.hasReceived(&Identity{Source: source, Ticket: t})
}
