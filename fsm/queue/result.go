package queue

import (
	"encoding/binary"
	"slices"

	"warren/internal/fields"
	"warren/mq"
)

// RefusalsKept is the number of batches per node whose refusals are kept. A home node must not have more
// unanswered batches with messages than this, so that the refusals of any resent batch are still known.
const RefusalsKept = 32

// EnqueueResult is what one queue did with one message. The values are stored in logs and snapshots.
type EnqueueResult uint8

const (
	// Unspecified is the only refusal of a batch in an older format (legacyentry.go). At least one queue of the
	// message had one of the results below, other than Stored.
	Unspecified EnqueueResult = iota
	Full                      // the queue has reached its length limit
	Buried                    // the queue is full, and keeps the message only to dead-letter it
	Closed                    // the queue is deleted, or its deletion is decided
	Moved                     // the queue is in another group, or on its way between groups
	Fenced                    // the queue has seen a successor of the message's sender
	Incomplete                // parts of the message are missing
	Conflict                  // a Commit settles a message that has left its queue, or is leaving it
	OutOfOrder                // the queue lacks the predecessor of an EnqueueInOrder
	// Stored means that the queue has the message, or has discarded it as a duplicate. It is not recorded.
	Stored
)

// Span reports that consecutive messages of a batch, both ends included, had the same result other than
// Stored. The spans of a batch are sorted by First.
type Span struct {
	First, Last uint32
	Queue       mq.QueueID // AllQueues if every queue of each message had the result
	Result      EnqueueResult
}

// AllQueues as Span.Queue stands for every queue of a message.
const AllQueues mq.QueueID = 0

// areTyped reports whether spans have their queues and results.
func areTyped(spans []Span) bool { return len(spans) > 0 && spans[0].Result != Unspecified }

// spanBuilder collects the spans of a batch, one message at a time.
type spanBuilder struct {
	typed   bool
	spans   []Span
	pending []Span             // the refusals of the current message; First and Last are not set
	latest  map[mq.QueueID]int // the index in spans of each queue's latest span
}

func (b *spanBuilder) addRefusal(id mq.QueueID, result EnqueueResult) {
	b.pending = append(b.pending, Span{Queue: id, Result: result})
}

// finishMessage adds the pending refusals, of which there is at least one, to the spans.
func (b *spanBuilder) finishMessage(message, queueCount uint32) {
	first := b.pending[0].Result
	if !b.typed {
		b.pending = append(b.pending[:0], Span{})
	} else if len(b.pending) >= int(queueCount) && !slices.ContainsFunc(b.pending, func(x Span) bool { return x.Result != first }) {
		b.pending = append(b.pending[:0], Span{Result: first})
	}
	if b.latest == nil {
		b.latest = map[mq.QueueID]int{}
	}
	for _, x := range b.pending {
		if i, ok := b.latest[x.Queue]; ok && b.spans[i].Last+1 == message && b.spans[i].Result == x.Result {
			b.spans[i].Last = message
			continue
		}
		x.First, x.Last, b.latest[x.Queue] = message, message, len(b.spans)
		b.spans = append(b.spans, x)
	}
	b.pending = b.pending[:0]
}

// refusedBatch records the refused messages of a batch, and the outcomes of its writes.
type refusedBatch struct {
	seq      uint64
	spans    []Span // immutable, because results share it
	outcomes []byte // immutable too
	sum      uint64
}

// recordResult records the result of the node's newest batch. A resent batch gets the same result, so no
// later leader confirms a refused message or refuses a confirmed one. RefusalsKept explains why dropping the
// oldest record is safe.
func (n *homeNode) recordResult(seq uint64, spans []Span, outcomes []byte) {
	if len(spans)+len(outcomes) == 0 {
		return
	}
	if len(n.refusedBatches) == RefusalsKept {
		n.refusedBatches = append(n.refusedBatches[:0], n.refusedBatches[1:]...)
	}
	r := refusedBatch{seq: seq, spans: spans, outcomes: outcomes}
	r.sum = r.digest()
	n.refusedBatches = append(n.refusedBatches, r)
}

// resultOf returns which messages of a batch were refused, and the outcomes of its writes.
func (n *homeNode) resultOf(seq uint64) (_ []Span, outcomes []byte) {
	for i := len(n.refusedBatches) - 1; i >= 0; i-- {
		if n.refusedBatches[i].seq == seq {
			return n.refusedBatches[i].spans, n.refusedBatches[i].outcomes
		}
	}
	return nil, nil
}

// HasSeenBatch reports whether a batch was already applied, or belongs to an incarnation that has ended.
func (s *State) HasSeenBatch(o Origin) bool {
	for i := range s.nodes {
		if n := &s.nodes[i]; n.number == o.Node {
			return o.Incarnation < n.incarnation || o.Incarnation == n.incarnation && o.Seq <= n.lastBatch
		}
	}
	return false
}

// appendRefusedBatch appends to a snapshot: AppendTypedSpans | uvarint len | outcomes
func appendRefusedBatch(dst []byte, r *refusedBatch) []byte {
	return fields.AppendBytes(AppendTypedSpans(dst, r.spans), r.outcomes)
}

// restore reads the output of appendRefusedBatch. It returns nil if b is malformed.
func (r *refusedBatch) restore(b []byte) []byte {
	r.spans, b = ParseTypedSpans(b)
	p := fields.Read(b)
	r.outcomes = slices.Clone(p.Bytes())
	if p.Err() != nil {
		return nil
	}
	return b[len(b)-len(p.Rest()):]
}

// restoreRefusedBatches reads a node's refusals in a snapshot. It returns nil if b is malformed.
func (n *homeNode) restoreRefusedBatches(b []byte, restoreBatch func(*refusedBatch, []byte) []byte) []byte {
	batches, b := uvarint(b)
	if batches > RefusalsKept {
		return nil
	}

	for range batches {
		var r refusedBatch
		r.seq, b = uvarint(b)
		if k := len(n.refusedBatches); b == nil || r.seq > n.lastBatch || k > 0 && n.refusedBatches[k-1].seq >= r.seq {
			return nil
		}

		b = restoreBatch(&r, b)
		if len(r.spans)+len(r.outcomes) == 0 {
			return nil
		}
		r.sum = r.digest()
		n.refusedBatches = append(n.refusedBatches, r)
	}
	return b
}

// AppendTypedSpans appends the spans of a batch.
//
//	uvarint spans, each: uvarint distance from the previous First | uvarint last-first | uvarint queue | uvarint result
func AppendTypedSpans(dst []byte, spans []Span) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(spans)))
	previous := uint32(0)
	for _, x := range spans {
		for _, field := range [...]uint64{uint64(x.First - previous), uint64(x.Last - x.First), uint64(x.Queue), uint64(x.Result)} {
			dst = binary.AppendUvarint(dst, field)
		}
		previous = x.First
	}
	return dst
}

// ParseTypedSpans reads what AppendTypedSpans wrote. rest is nil if b is malformed.
func ParseTypedSpans(b []byte) (spans []Span, rest []byte) {
	n, b := uvarint(b)
	if b == nil || n > uint64(len(b))/4 {
		return nil, nil
	}
	for first := uint64(0); n > 0; n-- {
		var distance, length, id, result uint64
		distance, b = uvarint(b)
		length, b = uvarint(b)
		id, b = uvarint(b)
		result, b = uvarint(b)
		first += distance
		if b == nil || max(distance, length, first+length) > 1<<32-1 || result >= uint64(Stored) {
			return nil, nil
		}
		x := Span{uint32(first), uint32(first + length), mq.QueueID(id), EnqueueResult(result)}
		if len(spans) > 0 && areTyped(spans) != (x.Result != Unspecified) {
			return nil, nil
		}
		spans = append(spans, x)
	}
	return spans, b
}
