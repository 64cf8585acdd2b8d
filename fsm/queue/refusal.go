package queue

import (
	"encoding/binary"
	"errors"

	"warren/mq"
)

// RefusalsKept is the number of batches per node whose refusals are kept. A home node must not have more
// unanswered batches with messages than this, so that the refusals of any resent batch are still known.
const RefusalsKept = 32

// Refusal is the leader's decision that a queue does not accept a message of a batch. It takes effect in any
// term, so all replicas report the refusal even if the entry is logged in a later term.
type Refusal struct {
	Message uint32 // index among the batch's messages
	Queue   uint32 // index in the message's queue list
	// Bury enqueues the message only so that it is dead-lettered. It still counts as refused.
	Bury bool
}

// Span is a sequence of consecutive messages of a batch, both ends included.
type Span struct{ First, Last uint32 }

// refusedBatch records the refused messages of a batch.
type refusedBatch struct {
	seq   uint64
	spans []Span // immutable, because results share it
	sum   uint64
}

// AppendRefusalBatch is like AppendBatch, but some queues refuse some of the messages. refusals must be sorted by
// Message and then Queue, without duplicates. A message that no queue accepts is replaced by a placeholder,
// so refused content does not grow the log.
//
// If Refusal.Bury is set, the queue still records the message's exchange deduplication keys, and therefore
// discards the publisher's retry. Replicas below feature level 12 behave this way, and their logs must replay
// unchanged.
func AppendRefusalBatch(dst []byte, o Origin, refusals []Refusal, ops []byte) []byte {
	return appendRefusalBatch(dst, partRefusalBatch, o, refusals, ops)
}

// AppendRefusalBatchNoKeys is like AppendRefusalBatch, but records no exchange keys for a buried message. It needs
// feature level 12.
func AppendRefusalBatchNoKeys(dst []byte, o Origin, refusals []Refusal, ops []byte) []byte {
	return appendRefusalBatch(dst, partRefusalBatchNoKeys, o, refusals, ops)
}

func appendRefusalBatch(dst []byte, opcode byte, o Origin, refusals []Refusal, ops []byte) []byte {
	ops = stripRefusedMessages(ops, refusals)
	n := uvarintLen(uint64(o.Node)) + uvarintLen(uint64(o.Incarnation)) + uvarintLen(o.Seq) + uvarintLen(uint64(len(refusals))) + len(ops)
	prev := uint32(0)
	for _, r := range refusals {
		n += uvarintLen(uint64(r.Message-prev)) + uvarintLen(r.queueAndBury())
		prev = r.Message
	}
	dst = append(dst, opcode)
	dst = binary.AppendUvarint(dst, uint64(n))
	dst = binary.AppendUvarint(dst, uint64(o.Node))
	dst = binary.AppendUvarint(dst, uint64(o.Incarnation))
	dst = binary.AppendUvarint(dst, o.Seq)
	dst = binary.AppendUvarint(dst, uint64(len(refusals)))
	prev = 0
	for _, r := range refusals {
		dst = binary.AppendUvarint(dst, uint64(r.Message-prev))
		dst = binary.AppendUvarint(dst, r.queueAndBury())
		prev = r.Message
	}
	return append(dst, ops...)
}

// stripRefusedMessages returns a copy of ops in which messages that no queue accepts have neither queues nor
// content.
func stripRefusedMessages(ops []byte, refusals []Refusal) []byte {
	out := make([]byte, 0, len(ops))
	for message := uint32(0); len(ops) > 0; {
		opcode, payload, rest, _ := nextPart(ops)
		raw := ops[:len(ops)-len(rest)]
		ops = rest
		kind := OpKind(opcode)
		if !kind.isEnqueue() {
			out = append(out, raw...)
			continue
		}
		var end multipartEnd
		if kind == EnqueueWhole {
			end, _ = parseMultipartEnd(payload)
			kind, payload = end.kind, end.enqueue
		}
		if kind.hasGuard() {
			_, payload, _ = parseGuard(payload, kind)
		}
		queues, _ := uvarint(payload)
		acceptingQueues := queues
		for ; len(refusals) > 0 && refusals[0].Message == message; refusals = refusals[1:] {
			if r := refusals[0]; !r.Bury && uint64(r.Queue) < queues {
				acceptingQueues--
			}
		}
		message++
		switch {
		case acceptingQueues > 0:
			out = append(out, raw...)
		case OpKind(opcode) == EnqueueWhole: // the operation must still release the partial message
			out = AppendWhole(out, int(end.total), int(end.bodyBytes), AppendEnqueue(nil, nil, 0, 0, 0, nil))
		default:
			out = AppendEnqueue(out, nil, 0, 0, 0, nil)
		}
	}
	return out
}

func (r *Refusal) queueAndBury() uint64 {
	v := uint64(r.Queue) << 1
	if r.Bury {
		v |= 1
	}
	return v
}

var errRefusals = errors.New("refusals of a batch are malformed")

// parseRefusalBatch parses the payload of a partRefusalBatch. It does not validate the operations.
func parseRefusalBatch(b []byte) (o Origin, r refusalReader, ops []byte, err error) {
	o, b, err = parseBatch(b)
	if err != nil {
		return o, r, nil, err
	}
	n, b := uvarint(b)
	r.remaining, r.b = n, b
	if b == nil || n > uint64(len(b)) {
		return o, r, nil, errRefusals
	}
	scan := r
	var prev Refusal
	for i := range n {
		if !scan.next() {
			return o, r, nil, errRefusals
		}
		if cur := scan.current; i > 0 && (cur.Message < prev.Message || cur.Message == prev.Message && cur.Queue <= prev.Queue) {
			return o, r, nil, errRefusals
		}
		prev = scan.current
	}
	return o, r, scan.b, nil
}

// refusalReader iterates over the encoded refusals of a batch.
type refusalReader struct {
	b         []byte
	remaining uint64
	current   Refusal
}

// next advances to the next refusal. It returns false at the end or on malformed input.
func (r *refusalReader) next() bool {
	if r.remaining == 0 {
		return false
	}
	r.remaining--
	distance, b := uvarint(r.b)
	v, b := uvarint(b)
	message := uint64(r.current.Message) + distance
	if b == nil || distance > 1<<32-1 || message > 1<<32-1 || v>>1 > 1<<32-1 {
		return false
	}
	r.current, r.b = Refusal{uint32(message), uint32(v >> 1), v&1 == 1}, b
	return true
}

// applyRefusalBatch is like applyOps for a batch with refusals. It returns the refused messages: those that
// applyOps would return, and those listed in r, even if they were replaced by a placeholder without queues.
func (s *State) applyRefusalBatch(n *homeNode, ops []byte, r refusalReader, omitBuriedKeys bool, fx *Effects) (spans []Span) {
	hasRefusal, enqueuedStart := r.next(), len(fx.Enqueued)
	for message := uint32(0); len(ops) > 0; {
		opcode, payload, rest, _ := nextPart(ops)
		ops = rest
		kind := OpKind(opcode)
		if !kind.isEnqueue() {
			s.applyNonEnqueue(n, kind, payload, enqueuedStart, fx)
			enqueuedStart = len(fx.Enqueued)
			continue
		}
		fx.flushIfFull()
		enqueuedStart = len(fx.Enqueued)
		e, guard, ok := n.decodeEnqueue(kind, payload)
		if guard != nil {
			guard.omitBuriedKeys = omitBuriedKeys
		}
		isRefused := !ok || hasRefusal && r.current.Message == message
		for ids, position := e.queues, uint32(0); len(ids) > 0; position++ {
			var id uint64
			id, ids = uvarint(ids)
			switch {
			case !hasRefusal || r.current.Message != message || r.current.Queue != position:
				isRefused = s.enqueue(mq.QueueID(id), position, &e, guard, false, fx) || isRefused
				continue
			case r.current.Bury:
				s.enqueue(mq.QueueID(id), position, &e, guard, true, fx)
			}
			hasRefusal = r.next()
		}
		if isRefused {
			spans = appendSpan(spans, message)
		}
		for hasRefusal && r.current.Message == message {
			hasRefusal = r.next()
		}
		message++
	}
	return spans
}

func appendSpan(spans []Span, message uint32) []Span {
	if n := len(spans); n > 0 && spans[n-1].Last+1 == message {
		spans[n-1].Last = message
		return spans
	}
	return append(spans, Span{message, message})
}

// recordRefusedSpans records the refusals of the node's newest batch. A resent batch gets the same result, so no
// later leader confirms a refused message or refuses a confirmed one. RefusalsKept explains why dropping the
// oldest record is safe.
func (n *homeNode) recordRefusedSpans(seq uint64, spans []Span) {
	if len(spans) == 0 {
		return
	}
	if len(n.refusedBatches) == RefusalsKept {
		n.refusedBatches = append(n.refusedBatches[:0], n.refusedBatches[1:]...)
	}
	r := refusedBatch{seq: seq, spans: spans}
	r.sum = r.digest()
	n.refusedBatches = append(n.refusedBatches, r)
}

// refusedSpansOf returns which messages of a batch were refused.
func (n *homeNode) refusedSpansOf(seq uint64) []Span {
	for i := len(n.refusedBatches) - 1; i >= 0; i-- {
		if n.refusedBatches[i].seq == seq {
			return n.refusedBatches[i].spans
		}
	}
	return nil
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

// appendRefusedBatches appends a node's refusals:
//
//	uvarint batches, each: uvarint seq | uvarint spans, each: uvarint distance from the previous span | uvarint last-first
func appendRefusedBatches(dst []byte, batches []refusedBatch) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(batches)))
	for _, batch := range batches {
		dst = binary.AppendUvarint(dst, batch.seq)
		dst = AppendSpans(dst, batch.spans)
	}
	return dst
}

// AppendSpans appends spans, which must be ascending and not adjacent.
func AppendSpans(dst []byte, spans []Span) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(spans)))
	next := uint32(0)
	for _, r := range spans {
		dst = binary.AppendUvarint(dst, uint64(r.First-next))
		dst = binary.AppendUvarint(dst, uint64(r.Last-r.First))
		next = r.Last
	}
	return dst
}

// ParseSpans reads what AppendSpans wrote. rest is nil if b is malformed.
func ParseSpans(b []byte) (spans []Span, rest []byte) {
	n, b := uvarint(b)
	if b == nil || n > uint64(len(b))/2 {
		return nil, nil
	}
	next := uint64(0)
	for i := range n {
		var distance, length uint64
		distance, b = uvarint(b)
		length, b = uvarint(b)
		if b == nil || i > 0 && distance < 2 || distance > 1<<32-1 || length > 1<<32-1 {
			return nil, nil
		}
		first := next + distance
		next = first + length
		if next > 1<<32-1 {
			return nil, nil
		}
		spans = append(spans, Span{uint32(first), uint32(next)})
	}
	return spans, b
}

func (n *homeNode) restoreRefusedBatches(b []byte) ([]byte, error) {
	batches, b := uvarint(b)
	if b == nil || batches > RefusalsKept {
		return nil, errSnapshot
	}
	for range batches {
		var r refusedBatch
		r.seq, b = uvarint(b)
		if k := len(n.refusedBatches); b == nil || r.seq > n.lastBatch || k > 0 && n.refusedBatches[k-1].seq >= r.seq {
			return nil, errSnapshot
		}
		if r.spans, b = ParseSpans(b); len(r.spans) == 0 {
			return nil, errSnapshot
		}
		r.sum = r.digest()
		n.refusedBatches = append(n.refusedBatches, r)
	}
	return b, nil
}
