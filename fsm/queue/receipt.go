package queue

import (
	"encoding/binary"
	"slices"
	"sort"

	"warren/mq"
)

// A queue accepts a handover only once, regardless of how many leaders send it and how late a copy arrives,
// because it remembers the ticket of every handover that it has accepted. This needs almost no memory. Along
// with a message's own ticket, the source group sends the highest lower ticket that may still be pending for
// the queue. All tickets between these two are finished or meant for other queues, so the queue marks that
// whole range as done. Adjacent ranges merge, and only a pending handover leaves a gap.

// Identity identifies a message that another group hands over.
type Identity struct {
	Source uint64 // State.Source of that group
	Ticket Ticket
	// After holds, for each queue of the operation, the highest lower ticket that may still be pending for
	// that queue, or 0.
	After []Ticket
	// anyOrder is set for an EnqueueHandover. Otherwise a queue refuses the message until it has the one in After.
	anyOrder bool
}

// Receipt identifies a handover like Identity does, but covers all destination queues. The sender derives an
// Identity from it for each operation.
type Receipt struct {
	Source uint64
	Ticket Ticket
	After  map[mq.QueueID]Ticket
}

// Identity returns the identity for a subset of the queues, or nil if r is nil.
func (r *Receipt) Identity(queues []mq.QueueID) *Identity {
	if r == nil {
		return nil
	}
	id := &Identity{Source: r.Source, Ticket: r.Ticket, After: make([]Ticket, len(queues))}
	for i, q := range queues {
		id.After[i] = r.After[q]
	}
	return id
}

// appendTo appends: uvarint source | uvarint ticket | uvarint n | n x uvarint (ticket - after)
func (id *Identity) appendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, id.Source), uint64(id.Ticket))
	dst = binary.AppendUvarint(dst, uint64(len(id.After)))
	for _, after := range id.After {
		dst = binary.AppendUvarint(dst, uint64(id.Ticket-after))
	}
	return dst
}

// parseIdentity decodes an Identity. rest is nil if b is malformed.
func parseIdentity(b []byte, kind OpKind) (id *Identity, rest []byte) {
	source, b := uvarint(b)
	ticket, b := uvarint(b)
	n, b := uvarint(b)
	if b == nil || n > uint64(len(b)) {
		return nil, nil
	}
	id = &Identity{Source: source, Ticket: Ticket(ticket), After: make([]Ticket, n), anyOrder: kind == EnqueueHandover}
	for i := range id.After {
		var distance uint64
		if distance, b = uvarint(b); distance == 0 || distance > ticket {
			return nil, nil
		}
		id.After[i] = Ticket(ticket - distance)
	}
	return id, b
}

// sourceReceipts holds the tickets of one source group that a queue will not accept again.
type sourceReceipts struct {
	source     uint64
	doneRanges []ticketRange // ascending, neither overlapping nor adjacent
}

// ticketRange is the range (after, last].
type ticketRange struct{ after, last Ticket }

func (q *Queue) allReceipts() []sourceReceipts {
	if q.extra == nil {
		return nil
	}
	return q.extra.receipts
}

func (q *Queue) receiptsOf(source uint64) *sourceReceipts {
	all := q.allReceipts()
	for i := range all {
		if all[i].source == source {
			return &all[i]
		}
	}
	return nil
}

// hasReceived reports whether the queue has already received the message. id may be nil.
func (q *Queue) hasReceived(id *Identity) bool {
	if id == nil {
		return false
	}
	r := q.receiptsOf(id.Source)
	if r == nil {
		return false
	}
	i := sort.Search(len(r.doneRanges), func(i int) bool { return r.doneRanges[i].last >= id.Ticket })
	return i < len(r.doneRanges) && r.doneRanges[i].after < id.Ticket
}

// Identity returns the identity of the operation's message, or nil if it has none.
func (op *Op) Identity() *Identity {
	if op.guard == nil {
		return nil
	}
	return op.guard.identity
}

// hasPredecessor reports whether the queue has received the handover that precedes id, or none does. position is
// the queue's index in the operation. q may be nil.
func (q *Queue) hasPredecessor(id *Identity, position int) bool {
	previous := Identity{Source: id.Source, Ticket: id.After[position]}
	return previous.Ticket == 0 || q != nil && q.hasReceived(&previous)
}

// isEarly reports whether the queue must refuse a handover to keep the order of its source. id may be nil.
//
// This cannot block a source, even if the queue has lost receipts in a recovery: after a refusal the source sends again
// from its oldest message, which has no predecessor. A repetition is never refused, because its source could conclude
// that no queue has the message.
func (q *Queue) isEarly(id *Identity, position int) bool {
	return id != nil && !id.anyOrder && !q.hasPredecessor(id, position) && !q.hasReceived(id)
}

// ReceivedUpTo returns the highest ticket up to which the queue needs no handover of a source. q may be nil.
func (q *Queue) ReceivedUpTo(source uint64) Ticket {
	if q == nil {
		return 0
	}
	r := q.receiptsOf(source)
	if r == nil || r.doneRanges[0].after != 0 {
		return 0
	}
	return r.doneRanges[0].last
}

// recordReceipt records that the queue has received the message. position is the queue's index in the
// operation.
func (q *Queue) recordReceipt(id *Identity, position uint32) {
	r := q.receiptsOf(id.Source)
	if r == nil {
		q.ensureExtra().receipts = append(q.allReceipts(), sourceReceipts{source: id.Source})
		r = q.receiptsOf(id.Source)
	}
	x := ticketRange{id.After[position], id.Ticket}
	from := sort.Search(len(r.doneRanges), func(i int) bool { return r.doneRanges[i].last >= x.after })
	to := from
	for ; to < len(r.doneRanges) && r.doneRanges[to].after <= x.last; to++ {
		x = ticketRange{min(x.after, r.doneRanges[to].after), max(x.last, r.doneRanges[to].last)}
	}
	r.doneRanges = slices.Replace(r.doneRanges, from, to, x)
}

func (r *sourceReceipts) digest() uint64 {
	h := mix(seedWindow, r.source)
	for _, x := range r.doneRanges {
		h = mix(mix(h, uint64(x.after)), uint64(x.last))
	}
	return h
}

// appendReceipts appends the queue's receipts:
//
//	uvarint sources, each: uvarint source | uvarint n | n x (uvarint gap | uvarint length)
func (q *Queue) appendReceipts(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(q.allReceipts())))
	for _, r := range q.allReceipts() {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, r.source), uint64(len(r.doneRanges)))
		prevEnd := Ticket(0)
		for _, x := range r.doneRanges {
			dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(x.after-prevEnd)), uint64(x.last-x.after))
			prevEnd = x.last
		}
	}
	return dst
}

// restoreReceipts reads the output of appendReceipts. It returns the rest of b, or nil if b is malformed.
func (q *Queue) restoreReceipts(b []byte) []byte {
	sources, b := uvarint(b)
	for range sources {
		var r sourceReceipts
		var n uint64
		r.source, b = uvarint(b)
		if n, b = uvarint(b); n == 0 || q.receiptsOf(r.source) != nil {
			return nil
		}
		for prevEnd := Ticket(0); n > 0; n-- {
			var gap, length uint64
			gap, b = uvarint(b)
			length, b = uvarint(b)
			x := ticketRange{prevEnd + Ticket(gap), prevEnd + Ticket(gap+length)}
			if prevEnd > 0 && x.after <= prevEnd || x.last <= x.after {
				return nil
			}
			r.doneRanges, prevEnd = append(r.doneRanges, x), x.last
		}
		q.ensureExtra().receipts = append(q.allReceipts(), r)
	}
	return b
}

// AppendEnqueueHandover appends an operation that enqueues a message that another group hands over. id.After
// has one element for each queue. The deduplication windows, which may be empty, are the same as for
// AppendEnqueueOnce.
//
//	uvarint len | ...: identity | the payload of an EnqueueFenced
func AppendEnqueueHandover(dst []byte, id *Identity, nowMs int64, windows []Window, queues []mq.QueueID, flags, priority uint8, expiryMs int64, content []byte) []byte {
	head := appendWindows(id.appendTo(make([]byte, 0, 64)), nowMs, windows, true)
	return appendGuarded(dst, EnqueueInOrder, head, queues, flags, priority, expiryMs, content)
}
