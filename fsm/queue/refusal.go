package queue

import (
	"encoding/binary"
	"errors"
)

// Refusal is the leader's decision that a queue does not accept a message of a batch. It takes effect in any
// term, so all replicas report the refusal even if the entry is logged in a later term.
type Refusal struct {
	Message uint32        // index among the batch's messages
	Queue   uint32        // index in the message's queue list
	Result  EnqueueResult // Full, Buried or Closed
}

// AppendBatch appends a home node's batch of operations, which is applied once however often it is proposed. ops must
// have passed CheckOps. refusals must be sorted by Message and then Queue, without duplicates. A message that no queue
// accepts is replaced by a placeholder, so refused content does not grow the log.
//
//	uvarint node | uvarint incarnation | uvarint seq | uvarint n | n x (uvarint message distance | uvarint queue<<2|result) | operations
func AppendBatch(dst []byte, o Origin, ops []byte, refusals ...Refusal) []byte {
	if len(refusals) > 0 {
		ops = stripRefusedMessages(ops, refusals)
	}

	n := uvarintLen(uint64(o.Node)) + uvarintLen(uint64(o.Incarnation)) + uvarintLen(o.Seq) + uvarintLen(uint64(len(refusals))) + len(ops)
	prev := uint32(0)
	for _, r := range refusals {
		n += uvarintLen(uint64(r.Message-prev)) + uvarintLen(r.pack())
		prev = r.Message
	}
	dst = append(dst, partTypedBatch)
	dst = binary.AppendUvarint(dst, uint64(n))
	dst = binary.AppendUvarint(dst, uint64(o.Node))
	dst = binary.AppendUvarint(dst, uint64(o.Incarnation))
	dst = binary.AppendUvarint(dst, o.Seq)
	dst = binary.AppendUvarint(dst, uint64(len(refusals)))
	prev = 0
	for _, r := range refusals {
		dst = binary.AppendUvarint(dst, uint64(r.Message-prev))
		dst = binary.AppendUvarint(dst, r.pack())
		prev = r.Message
	}
	return append(dst, ops...)
}

// pack encodes a refusal's queue and result as one number.
func (r Refusal) pack() uint64 { return uint64(r.Queue)<<2 | uint64(r.Result) }

// stripRefusedMessages returns a copy of ops in which a message has neither queues nor content if all its
// queues refuse it for one reason, and do not bury it.
func stripRefusedMessages(ops []byte, refusals []Refusal) []byte {
	out := make([]byte, 0, len(ops))
	for message := uint32(0); len(ops) > 0; {
		opcode, payload, rest, _ := nextPart(ops)
		raw := ops[:len(ops)-len(rest)]
		ops = rest
		kind := OpKind(opcode)
		if !kind.isEnqueue() {
			if kind.hasResult() {
				message++
			}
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
		otherQueues := queues
		for own := refusals; len(refusals) > 0 && refusals[0].Message == message; refusals = refusals[1:] {
			if r := refusals[0]; r.Result == own[0].Result && r.Result != Buried && uint64(r.Queue) < queues {
				otherQueues--
			}
		}
		message++
		switch {
		case otherQueues > 0:
			out = append(out, raw...)
		case OpKind(opcode) == EnqueueWhole: // the operation must still release the partial message
			out = AppendWhole(out, int(end.total), int(end.bodyBytes), AppendEnqueue(nil, nil, 0, 0, 0, nil))
		default:
			out = AppendEnqueue(out, nil, 0, 0, 0, nil)
		}
	}
	return out
}

var errRefusals = errors.New("refusals of a batch are malformed")

// batchPart is the payload of a part with a node's batch.
type batchPart struct {
	origin   Origin
	refusals refusalReader
	ops      []byte
}

// parseBatchPart parses a batch in any format. It does not validate the operations.
func parseBatchPart(opcode byte, b []byte) (x batchPart, err error) {
	if x.origin, x.ops, err = parseBatch(b); err != nil || opcode == partBatch {
		return x, err
	}
	n, b := uvarint(x.ops)
	if b == nil || n > uint64(len(b)) {
		return x, errRefusals
	}
	x.refusals = refusalReader{opcode: opcode, b: b, remaining: n}
	scan := x.refusals
	for i := range n {
		prev := scan.current
		scan.advance()
		if cur := scan.current; !scan.valid || i > 0 && cur.Message == prev.Message && cur.Queue <= prev.Queue {
			return x, errRefusals
		}
	}
	x.ops = scan.b
	x.refusals.advance()
	return x, nil
}

// refusalReader iterates over the encoded refusals of a batch.
type refusalReader struct {
	opcode    byte // of the batch
	b         []byte
	remaining uint64
	current   Refusal
	valid     bool // false at the end, and after malformed input
}

func (r *refusalReader) advance() {
	if r.valid = r.remaining > 0; !r.valid {
		return
	}
	r.remaining--
	distance, b := uvarint(r.b)
	v, b := uvarint(b)
	message := uint64(r.current.Message) + distance
	position, result := v>>2, EnqueueResult(v&3)
	if r.opcode != partTypedBatch {
		position, result = unpackUntyped(v)
	}
	r.valid = b != nil && max(distance, message, position) < 1<<32 && result != Unspecified
	r.current, r.b = Refusal{uint32(message), uint32(position), result}, b
}

// isAt reports whether the current refusal is one of the given message.
func (r *refusalReader) isAt(message uint32) bool { return r.valid && r.current.Message == message }
