package pump

import (
	"cmp"
	"slices"
	"time"

	"warren/amqp/client"
)

// entry is one delivery.
type entry struct {
	tag            uint64
	receivedAt     time.Time
	publishing     client.Publishing
	lease          client.Lease // the memory that the message holds while it is pending
	maybeDuplicate bool         // the destination may already have a copy
	ackable        bool         // it may be acknowledged at the source
}

func (e *entry) dropContent() {
	e.publishing.Content, e.publishing.Spooled = nil, nil
	e.lease.Release()
}

// tracker follows each delivery along two independent paths: to the destination's confirm, and to the
// acknowledgement at the source. A pending message is in exactly one of waiting, sent and nacked.
type tracker struct {
	waiting []*entry // not yet published, by tag
	sent    []*entry // by publish sequence number; nil once confirmed or nacked
	nacked  []*entry // awaiting a retry
	unacked []*entry // ordered by tag; excludes the prefix

	// The prefix is the leading run of ackable deliveries. Only their count and their last tag are kept while
	// they await a commit.
	prefixCount int
	prefixTag   uint64

	baseSeq  uint64 // sequence number before sent[0]
	inFlight int    // the number of non-nil entries in sent
}

// enqueue appends a message that is to be published.
func (l *tracker) enqueue(e *entry) {
	l.waiting = append(l.waiting, e)
	l.trackUnacked(e)
}

// trackUnacked appends a delivery to unacked only. Callers other than enqueue use it for deliveries that are
// not to be published.
func (l *tracker) trackUnacked(e *entry) { l.unacked = append(l.unacked, e) }

func (l *tracker) pendingCount() int { return len(l.waiting) + l.inFlight + len(l.nacked) }

// unsettledCount returns the number of deliveries that have not been acknowledged.
func (l *tracker) unsettledCount() int { return l.prefixCount + len(l.unacked) }

// dropContents frees the pending messages, which can then no longer be published.
func (l *tracker) dropContents() {
	for _, e := range slices.Concat(l.nacked, l.sent, l.waiting) {
		if e != nil {
			e.dropContent()
		}
	}
}

// oldestPending returns the pending message with the lowest tag, or nil.
func (l *tracker) oldestPending() (first *entry) {
	for _, list := range [...][]*entry{l.nacked, l.sent, l.waiting} {
		if len(list) > 0 && (first == nil || list[0].tag < first.tag) {
			first = list[0]
		}
	}
	return first
}

// takeBatch returns up to n waiting messages, which the caller must publish in order.
func (l *tracker) takeBatch(n int) []*entry {
	n = min(n, len(l.waiting))
	batch := l.waiting[:n:n]
	l.waiting, l.sent, l.inFlight = l.waiting[n:], append(l.sent, batch...), l.inFlight+n
	return batch
}

// recordConfirm records a confirm or a nack. It returns the number of messages that the destination has
// accepted, and how many of those may be duplicates.
func (l *tracker) recordConfirm(seq uint64, multiple, nacked bool) (accepted, inDoubt int) {
	if seq <= l.baseSeq || seq-l.baseSeq > uint64(len(l.sent)) {
		return 0, 0
	}
	end := int(seq - l.baseSeq)
	from := end - 1
	if multiple {
		from = 0
	}
	for _, e := range l.sent[from:end] {
		if e == nil {
			continue
		}
		l.inFlight--
		if nacked {
			e.maybeDuplicate = true // a nack does not prove that no queue has the message
			l.nacked = append(l.nacked, e)
			continue
		}
		accepted++
		if e.maybeDuplicate && e.publishing.Key == [16]byte{} {
			inDoubt++
		}
		e.dropContent()
		e.ackable = true
	}
	clear(l.sent[from:end])
	for len(l.sent) > 0 && l.sent[0] == nil {
		l.sent, l.baseSeq = l.sent[1:], l.baseSeq+1
	}
	return accepted, inDoubt
}

// requeueNacked puts the nacked messages back in front of the waiting ones.
func (l *tracker) requeueNacked() {
	slices.SortFunc(l.nacked, func(a, b *entry) int { return cmp.Compare(a.tag, b.tag) })
	l.waiting, l.nacked = append(l.nacked, l.waiting...), nil
}

// extendPrefix moves the ackable deliveries at the front of unacked into the prefix.
func (l *tracker) extendPrefix() {
	for len(l.unacked) > 0 && l.unacked[0].ackable {
		l.prefixCount, l.prefixTag = l.prefixCount+1, l.unacked[0].tag
		l.unacked[0], l.unacked = nil, l.unacked[1:]
	}
}

// takePrefix removes the ackable deliveries at the front. It returns their number and last tag.
func (l *tracker) takePrefix() (n int, last uint64) {
	l.extendPrefix()
	n, l.prefixCount = l.prefixCount, 0
	return n, l.prefixTag
}

// takeAckable removes all ackable deliveries, and returns their tags.
func (l *tracker) takeAckable() (tags []uint64) {
	l.unacked = slices.DeleteFunc(l.unacked, func(e *entry) bool {
		if e.ackable {
			tags = append(tags, e.tag)
		}
		return e.ackable
	})
	return tags
}
