package queue

import (
	"fmt"

	"warren/mq"
)

// The opcodes of parts that only older builds have proposed. Their logs must replay unchanged.
const (
	// The older batches report every refusal as Unspecified, and do not start the counting of removals.
	partBatch              = 0x10 // uvarint node | uvarint incarnation | uvarint seq | operations
	partRefusalBatch       = 0x12 // as partTypedBatch, with uvarint queue<<1|bury
	partRefusalBatchNoKeys = 0x3A // as partRefusalBatch; see keepsBuriedKeys

	partDrop          = 0x24 // a range, which is removed without a reason
	partPurge         = 0x25 // as partPurgeReady, but it also removes messages whose handover has begun
	partMove          = 0x2B // uvarint queue | uvarint len | destination | n x uvarint seq distance
	partCancelMove    = 0x2C // uvarint queue | n x uvarint seq distance. A leader may still end an older move with it
	partStartCounting = 0x33 // no payload
)

func checkOlderPart(opcode byte, payload []byte) (err error) {
	switch opcode {
	case partBatch, partRefusalBatch, partRefusalBatchNoKeys:
		err = checkBatchPart(opcode, payload)
	case partDrop:
		_, _, _, err = parseRange(payload)
	case partPurge:
		_, err = parseOp(partPurgeReady, payload)
	case partMove, partCancelMove:
		_, err = parseMove(payload, opcode == partMove)
	case partStartCounting:
		err = checkNoPayload(payload)
	default:
		err = fmt.Errorf("unknown part %#x in an entry", opcode)
	}
	return err
}

// applyOlderPart applies a part that has passed checkOlderPart. inTerm is set if it is logged in the term in which it
// was decided.
func (s *State) applyOlderPart(opcode byte, payload []byte, inTerm bool, fx *Effects) {
	switch opcode {
	case partBatch, partRefusalBatch, partRefusalBatchNoKeys:
		s.applyBatch(opcode, payload, fx)
	case partDrop:
		id, first, last, _ := parseRange(payload)
		s.settle(id, first, last, mq.Acknowledged, fx)
	case partPurge:
		if inTerm {
			o, _ := parseOp(partPurgeReady, payload)
			s.purge(o.(*purgeOp), false, fx)
		}
	case partMove, partCancelMove:
		if inTerm {
			m, _ := parseMove(payload, opcode == partMove)
			s.applyMove(m, opcode == partMove, fx)
		}
	case partStartCounting:
		s.startCounting()
	}
}

// keepsBuriedKeys reports whether a batch records the exchange deduplication keys of a buried message, so that the
// queue discards the publisher's retry.
func keepsBuriedKeys(opcode byte) bool { return opcode == partRefusalBatch }

// unpackUntyped decodes the queue and the result of a refusal in an older batch.
func unpackUntyped(v uint64) (position uint64, result EnqueueResult) {
	return v >> 1, Full + EnqueueResult(v&1)
}
