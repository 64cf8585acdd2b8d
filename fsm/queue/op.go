package queue

import (
	"encoding/binary"
	"errors"
	"fmt"

	"warren/mq"
)

// OpKind is the opcode of an operation in a home node's batch.
type OpKind uint8

const (
	Enqueue     OpKind = 0x11 // adds a message to one or more queues
	EnqueueOnce OpKind = 0x13 // an Enqueue with deduplication (AppendEnqueueOnce)
	// EnqueueFenced is like EnqueueOnce, but the queue refuses the message if it has seen a later term of the
	// sending group.
	EnqueueFenced OpKind = 0x14
	// EnqueuePart carries part of a large message's content, and EnqueueWhole enqueues the assembled message
	// (multipart.go).
	EnqueuePart  OpKind = 0x15
	EnqueueWhole OpKind = 0x16
	// EnqueueHandover enqueues a message that another group hands over (receipt.go). Only older logs have it.
	EnqueueHandover OpKind = 0x17
	// EnqueueClaimed enqueues a link's message with its mq.Claim (claim.go).
	EnqueueClaimed OpKind = 0x18
	// EnqueueInOrder is an EnqueueHandover that a queue refuses until it has its predecessor.
	EnqueueInOrder OpKind = 0x19
	Settle         OpKind = 0x20 // acknowledges a range of one queue
	// EnqueuedHistory carries the delivery history of the preceding message (history.go).
	EnqueuedHistory OpKind = 0x21
	// Reject records that a consumer rejected a range of one queue (handover.go).
	Reject OpKind = 0x22
	// RejectAnnotated is a Reject with annotations (annotations.go).
	RejectAnnotated OpKind = 0x23
	// Keep raises Note.Progress for a range of one queue (epoch.go).
	Keep OpKind = 0x2D
	// EnqueuedFor adds the preceding message to an atomic transaction, and Commit decides one (transaction.go).
	EnqueuedFor OpKind = 0x40
	Commit      OpKind = 0x41
	// EnqueuedAs makes the preceding message a write to a compacted queue (compacted.go).
	EnqueuedAs OpKind = 0x42
)

// isEnqueue reports whether the operation enqueues a message.
func (k OpKind) isEnqueue() bool { return k == Enqueue || k.hasGuard() || k == EnqueueWhole }

// hasResult reports whether the operation counts as a message of its batch.
func (k OpKind) hasResult() bool { return k.isEnqueue() || k == Commit }

// hasGuard reports whether the payload starts with a deduplication header (enqueueGuard).
func (k OpKind) hasGuard() bool {
	return k == EnqueueOnce || k == EnqueueFenced || k == EnqueueHandover || k == EnqueueInOrder || k == EnqueueClaimed
}

// Op is one operation of a batch, decoded in place.
type Op struct {
	Kind OpKind // Enqueue for every kind of enqueue; Settle for Settle and Reject
	// Queues are the destinations of an Enqueue, or the source of a Commit. The slice is valid until the callback returns.
	Queues          []mq.QueueID
	Flags, Priority uint8
	ExpiryMs        int64
	Content         mq.Content    // nil for a multipart message, which only Apply assembles
	stagedBodyBytes int64         // body size of a multipart message
	guard           *enqueueGuard // nil unless the message is deduplicated
	// Queue, First and Last are the range of a Settle or a Keep. First > Last is empty.
	Queue       mq.QueueID
	First, Last mq.Seq
	Rejected    bool // the operation is a Reject
}

// BodyBytes returns the body size of an Enqueue's message.
func (op *Op) BodyBytes() int64 {
	if op.Content == nil {
		return op.stagedBodyBytes
	}
	return int64(len(op.Content.Body()))
}

// AppendEnqueue appends an operation that adds content to each of queues. The state machine does not
// interpret expiryMs.
//
//	uvarint len | ...: uvarint n | n x uvarint queue | u8 flags | u8 priority | varint ExpiryMs | content
func AppendEnqueue(dst []byte, queues []mq.QueueID, flags, priority uint8, expiryMs int64, content []byte) []byte {
	n := uvarintLen(uint64(len(queues))) + 2 + varintLen(expiryMs) + len(content)
	for _, q := range queues {
		n += uvarintLen(uint64(q))
	}
	dst = append(dst, byte(Enqueue))
	dst = binary.AppendUvarint(dst, uint64(n))
	dst = binary.AppendUvarint(dst, uint64(len(queues)))
	for _, q := range queues {
		dst = binary.AppendUvarint(dst, uint64(q))
	}
	dst = append(dst, flags, priority)
	dst = binary.AppendVarint(dst, expiryMs)
	return append(dst, content...)
}

// AppendSettle appends an operation that removes first..last from q as acknowledged. In older logs it
// also covers rejections. Seqs that are not live are ignored.
//
//	uvarint len | ...: uvarint queue | uvarint first | uvarint last-first
func AppendSettle(dst []byte, q mq.QueueID, first, last mq.Seq) []byte {
	return appendRange(dst, byte(Settle), q, first, last)
}

// AppendReject appends an operation that marks the live messages of first..last as rejected.
// The leader decides whether they are dropped or dead-lettered. Its form is that of a Settle.
func AppendReject(dst []byte, q mq.QueueID, first, last mq.Seq) []byte {
	return appendRange(dst, byte(Reject), q, first, last)
}

func appendRange(dst []byte, opcode byte, q mq.QueueID, first, last mq.Seq) []byte {
	// For an empty range, last-first wraps around, and wraps back on decoding. Every encoded range is
	// therefore valid.
	span := uint64(last - first)
	dst = append(dst, opcode)
	dst = binary.AppendUvarint(dst, uint64(uvarintLen(uint64(q))+uvarintLen(uint64(first))+uvarintLen(span)))
	dst = binary.AppendUvarint(dst, uint64(q))
	dst = binary.AppendUvarint(dst, uint64(first))
	return binary.AppendUvarint(dst, span)
}

// CheckOps validates the operations of a batch and calls each, if not nil, for every operation before the
// first invalid one. Every replica can apply operations that pass. It is stricter than Apply: a message's
// content must be a valid mq.Content, which later readers rely on, and a message must not name a window
// twice.
func CheckOps(ops []byte, each func(op Op)) error {
	_, err := checkOpsPrefix(ops, each)
	return err
}

// ValidPrefix returns the operations before the first invalid one. They form a valid batch.
func ValidPrefix(ops []byte) []byte {
	invalid, _ := checkOpsPrefix(ops, nil)
	return ops[:len(ops)-len(invalid)]
}

// checkOpsPrefix implements CheckOps. It also returns ops from the first invalid operation on.
func checkOpsPrefix(ops []byte, each func(op Op)) (invalid []byte, err error) {
	var queues []mq.QueueID
	for len(ops) > 0 {
		opcode, payload, rest, err := nextPart(ops)
		if err != nil {
			return ops, err
		}
		op := Op{Kind: OpKind(opcode)}
		switch op.Kind {
		case Enqueue, EnqueueOnce, EnqueueFenced, EnqueueHandover, EnqueueInOrder, EnqueueClaimed:
			e, guard, err := parseAnyEnqueue(op.Kind, payload)
			if err != nil {
				return ops, err
			}
			if guard != nil && guard.hasDuplicateWindow() {
				return ops, errWindowTwice
			}
			op.Kind, op.guard = Enqueue, guard
			content, ok := mq.ParseContent(e.content)
			if !ok {
				return ops, errors.New("enqueue: content is malformed")
			}
			queues = e.appendQueues(queues[:0])
			op.Queues, op.Flags, op.Priority, op.ExpiryMs, op.Content = queues, e.flags, e.priority, e.expiryMs, content
		case EnqueuePart:
			if _, err = parseContentPart(payload); err != nil {
				return ops, err
			}
		case EnqueueWhole:
			w, err := parseMultipartEnd(payload)
			if err != nil {
				return ops, err
			}
			e, guard, _ := parseAnyEnqueue(w.kind, w.enqueue)
			op.Kind, op.stagedBodyBytes, op.guard = Enqueue, int64(w.bodyBytes), guard
			queues = e.appendQueues(queues[:0])
			op.Queues, op.Flags, op.Priority, op.ExpiryMs = queues, e.flags, e.priority, e.expiryMs
		case EnqueuedHistory:
			if _, err = parseHistory(payload); err != nil {
				return ops, err
			}
		case EnqueuedFor:
			if _, _, err = parseStage(payload); err != nil {
				return ops, err
			}
		case EnqueuedAs:
			if _, err = parseWrite(payload); err != nil {
				return ops, err
			}
		case Commit:
			c, err := parseCommit(payload)
			if err != nil {
				return ops, err
			}
			queues = append(queues[:0], c.Source)
			op.Queues = queues
		case Keep:
			if op.Queue, op.First, op.Last, _, err = parseKeep(payload); err != nil {
				return ops, err
			}
		case Settle, Reject, RejectAnnotated:
			_, payload = splitAnnotations(op.Kind, payload)
			op.Kind, op.Rejected = Settle, op.Kind != Settle
			if op.Queue, op.First, op.Last, err = parseRange(payload); err != nil {
				return ops, err
			}
		default:
			return ops, fmt.Errorf("unknown operation %#x in a batch", opcode)
		}
		if each != nil {
			each(op)
		}
		ops = rest
	}
	return nil, nil
}

// checkOpsForApply validates the encoding of ops as far as Apply relies on it. It is less strict than
// CheckOps.
func checkOpsForApply(ops []byte) error {
	for len(ops) > 0 {
		opcode, payload, rest, err := nextPart(ops)
		if err != nil {
			return err
		}
		switch OpKind(opcode) {
		case Enqueue, EnqueueOnce, EnqueueFenced, EnqueueHandover, EnqueueInOrder, EnqueueClaimed:
			_, _, err = parseAnyEnqueue(OpKind(opcode), payload)
		case EnqueuePart:
			_, err = parseContentPart(payload)
		case EnqueueWhole:
			_, err = parseMultipartEnd(payload)
		case EnqueuedHistory:
			_, err = parseHistory(payload)
		case EnqueuedFor:
			_, _, err = parseStage(payload)
		case EnqueuedAs:
			_, err = parseWrite(payload)
		case Commit:
			_, err = parseCommit(payload)
		case Keep:
			_, _, _, _, err = parseKeep(payload)
		case Settle, Reject, RejectAnnotated:
			_, payload = splitAnnotations(OpKind(opcode), payload)
			_, _, _, err = parseRange(payload)
		default:
			err = fmt.Errorf("unknown operation %#x in a batch", opcode)
		}
		if err != nil {
			return err
		}
		ops = rest
	}
	return nil
}

// enqueue is the payload of an Enqueue. queues is a sequence of valid uvarints.
type enqueue struct {
	queues, content []byte
	flags, priority uint8
	expiryMs        int64
}

// appendQueues appends the decoded queue ids to dst.
func (e *enqueue) appendQueues(dst []mq.QueueID) []mq.QueueID {
	for ids := e.queues; len(ids) > 0; {
		var id uint64
		id, ids = uvarint(ids)
		dst = append(dst, mq.QueueID(id))
	}
	return dst
}

// parseAnyEnqueue parses an enqueue of any kind. guard is its deduplication header, or nil for a plain
// Enqueue.
func parseAnyEnqueue(kind OpKind, b []byte) (e enqueue, guard *enqueueGuard, err error) {
	if kind.hasGuard() {
		var g enqueueGuard
		if g, b, err = parseGuard(b, kind); err != nil {
			return e, nil, err
		}
		guard = &g
	}
	e, err = parseEnqueue(b)
	if n, _ := uvarint(b); guard != nil && guard.identity != nil && n != uint64(len(guard.identity.After)) {
		err = errGuard
	}
	return e, guard, err
}

var errEnqueue = errors.New("enqueue is malformed")

func parseEnqueue(b []byte) (e enqueue, err error) {
	n, b := uvarint(b)
	if b == nil || n > uint64(len(b)) { // each queue id takes at least one byte
		return e, errEnqueue
	}
	e.queues = b
	for range n {
		if _, b = uvarint(b); b == nil {
			return e, errEnqueue
		}
	}
	e.queues = e.queues[:len(e.queues)-len(b)]
	if len(b) < 2 {
		return e, errEnqueue
	}
	e.flags, e.priority = b[0], b[1]
	expiryMs, size := binary.Varint(b[2:])
	if size <= 0 {
		return e, errEnqueue
	}
	e.expiryMs, e.content = expiryMs, b[2+size:]
	return e, nil
}

func parseRange(b []byte) (q mq.QueueID, first, last mq.Seq, err error) {
	id, b := uvarint(b)
	from, b := uvarint(b)
	span, b := uvarint(b)
	if b == nil || len(b) != 0 {
		return 0, 0, 0, errors.New("range is malformed")
	}
	return mq.QueueID(id), mq.Seq(from), mq.Seq(from + span), nil
}

// nextPart splits off u8 opcode | uvarint len | payload.
func nextPart(b []byte) (opcode byte, payload, rest []byte, err error) {
	n, rest := uvarint(b[1:])
	if rest == nil || n > uint64(len(rest)) {
		return 0, nil, nil, fmt.Errorf("part %#x is cut short", b[0])
	}
	return b[0], rest[:n:n], rest[n:], nil
}

// uvarint decodes a number and returns the rest of b. The rest is nil if b is malformed or nil, so only the
// last of several reads needs a check.
func uvarint(b []byte) (uint64, []byte) {
	if len(b) > 0 && b[0] < 0x80 {
		return uint64(b[0]), b[1:]
	}
	v, n := binary.Uvarint(b)
	if n <= 0 {
		return 0, nil
	}
	return v, b[n:]
}

func uvarintLen(v uint64) int {
	n := 1
	for ; v >= 0x80; v >>= 7 {
		n++
	}
	return n
}

func varintLen(v int64) int { return uvarintLen(uint64(v)<<1 ^ uint64(v>>63)) }
