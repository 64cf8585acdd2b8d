package pump

import (
	"cmp"
	"slices"
	"time"

	"warren/amqp/client"
)

// entry is the state of one delivery from the source.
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
func (t *tracker) enqueue(e *entry) {
	t.waiting = append(t.waiting, e)
	t.trackUnacked(e)
}

// trackUnacked appends a delivery to unacked only. Callers other than enqueue use it for deliveries that are
// not to be published.
func (t *tracker) trackUnacked(e *entry) { t.unacked = append(t.unacked, e) }

func (t *tracker) pendingCount() int { return len(t.waiting) + t.inFlight + len(t.nacked) }

// unsettledCount returns the number of deliveries that have not been acknowledged.
func (t *tracker) unsettledCount() int { return t.prefixCount + len(t.unacked) }

// dropContents frees the pending messages, which can then no longer be published.
func (t *tracker) dropContents() {
	for _, e := range slices.Concat(t.nacked, t.sent, t.waiting) {
		if e != nil {
			e.dropContent()
		}
	}
}

// oldestPending returns the pending message with the lowest tag, or nil.
func (t *tracker) oldestPending() (first *entry) {
	for _, list := range [...][]*entry{t.nacked, t.sent, t.waiting} {
		if len(list) > 0 && (first == nil || list[0].tag < first.tag) {
			first = list[0]
		}
	}
	return first
}

// takeBatch returns up to n waiting messages, which the caller must publish in order.
func (t *tracker) takeBatch(n int) []*entry {
	n = min(n, len(t.waiting))
	batch := t.waiting[:n:n]
	t.waiting, t.sent, t.inFlight = t.waiting[n:], append(t.sent, batch...), t.inFlight+n
	return batch
}

// recordConfirm records a confirm or a nack. It returns the number of messages that the destination has
// accepted, and how many of those may be duplicates.
func (t *tracker) recordConfirm(seq uint64, multiple, nacked bool) (accepted, inDoubt int) {
	if seq <= t.baseSeq || seq-t.baseSeq > uint64(len(t.sent)) {
		return 0, 0
	}
	end := int(seq - t.baseSeq)
	from := end - 1
	if multiple {
		from = 0
	}
	for _, e := range t.sent[from:end] {
		if e == nil {
			continue
		}
		t.inFlight--
		if nacked {
			e.maybeDuplicate = true // a nack does not prove that no queue has the message
			t.nacked = append(t.nacked, e)
			continue
		}
		accepted++
		if e.maybeDuplicate && e.publishing.Key == [16]byte{} {
			inDoubt++
		}
		e.dropContent()
		e.ackable = true
	}
	clear(t.sent[from:end])
	for len(t.sent) > 0 && t.sent[0] == nil {
		t.sent, t.baseSeq = t.sent[1:], t.baseSeq+1
	}
	return accepted, inDoubt
}

// requeueNacked puts the nacked messages back in front of the waiting ones.
func (t *tracker) requeueNacked() {
	slices.SortFunc(t.nacked, func(a, b *entry) int { return cmp.Compare(a.tag, b.tag) })
	t.waiting, t.nacked = append(t.nacked, t.waiting...), nil
}

// extendPrefix moves the ackable deliveries at the front of unacked into the prefix.
func (t *tracker) extendPrefix() {
	for len(t.unacked) > 0 && t.unacked[0].ackable {
		t.prefixCount, t.prefixTag = t.prefixCount+1, t.unacked[0].tag
		t.unacked[0], t.unacked = nil, t.unacked[1:]
	}
}

// takePrefix removes the ackable deliveries at the front. It returns their number and last tag.
func (t *tracker) takePrefix() (n int, last uint64) {
	t.extendPrefix()
	n, t.prefixCount = t.prefixCount, 0
	return n, t.prefixTag
}

// takeAckable removes all ackable deliveries, and returns their tags.
func (t *tracker) takeAckable() (tags []uint64) {
	t.unacked = slices.DeleteFunc(t.unacked, func(e *entry) bool {
		if e.ackable {
			tags = append(tags, e.tag)
		}
		return e.ackable
	})
	return tags
}
