package queue

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"warren/internal/fields"
	"warren/mq"
)

// The format of a log entry:
//
//	u8 0xB7 | u8 version | uvarint decidedTerm | varint NowMs | parts
//	part: u8 opcode | uvarint len | payload
const (
	entryMagic   = 0xB7
	entryVersion = 1
)

// The opcodes of parts. Step defines more, and legacyentry.go the older ones. The purges, partClose,
// partHandover, partUnreserve, partUnreserveRanks and StepFreeze take effect only if they are logged in the term in
// which the leader decided them. All other parts are idempotent and valid in any term. Those without a comment have a type
// in newOp.
const (
	partReserve        = 0x26 // uvarint queue | uvarint upTo
	partDelete         = 0x27
	partReturn         = 0x28 // uvarint queue | uvarint n | n x (uvarint seq distance | uvarint failed | uvarint acquired)
	partReturnDelayed  = 0x29 // as partReturn, with a uvarint due time per message
	partDiscardPartial = 0x2A
	partRemove         = 0x34 // u8 reason | a range
	partHandover       = 0x35 // see AppendHandover
	partTypedBatch     = 0x3B // see AppendBatch
	partClose          = 0x3C
	partPurgeReady     = 0x3D
	partRequireView    = 0x48
	partAnnotate       = 0x49 // see AppendAnnotate
	partEpoch          = 0x4A
	partUnreserve      = 0x4B // uvarint queue | uvarint upTo
	partMirror         = 0x4C
	partNameBranch     = 0x4D
	partDependencies   = 0x50
	partStamp          = 0x53 // u32 stamp
	partKeepTurns      = 0x54 // no payload
	partReserveRanks   = 0x55 // uvarint queue | uvarint n | n x uvarint upTo
	partUnreserveRanks = 0x56 // as partReserveRanks
	partTrash          = 0x57
	partTrashQueue     = 0x58
	partErase          = 0x59
	partKeepAcks       = 0x5A
	partEraseAcks      = 0x5B
	partRecall         = 0x5C
	partCancelRecall   = 0x5D
	partEraseOldest    = 0x5E
	partRecurrence     = 0x5F
	partPartialReplay  = 0x60
)

// AppendEntry appends an entry's header. decidedTerm is the term in which the leader decided on the entry's
// parts. Some parts, such as a purge, have no effect if they are logged in another term. nowMs dates
// kept messages; see also EntryTime.
func AppendEntry(dst []byte, decidedTerm uint64, nowMs int64) []byte {
	dst = append(dst, entryMagic, entryVersion)
	dst = binary.AppendUvarint(dst, decidedTerm)
	return binary.AppendVarint(dst, nowMs)
}

// EntryTime returns the proposer's clock, in Unix milliseconds, of an entry that Apply has accepted.
func EntryTime(entry []byte) int64 {
	_, rest := uvarint(entry[2:])
	ms, _ := binary.Varint(rest)
	return ms
}

// AppendPurgeReady appends a purge of the live messages of q up to and including upTo, apart from those in except
// and those whose handover has begun, which may be too many to list. If it is logged in a later term, it has no effect
// and adds nothing to Effects.Purged, because the set of unacknowledged messages may have changed.
func AppendPurgeReady(dst []byte, q mq.QueueID, upTo mq.Seq, except []mq.Seq, token uint64) []byte {
	if !slices.IsSorted(except) {
		except = slices.Sorted(slices.Values(except))
	}
	return appendOp(dst, partPurgeReady, &purgeOp{queue: q, upTo: upTo, token: token, except: except})
}

// AppendDelete appends the deletion of q, with its messages and high-water mark. A later enqueue or
// reservation creates a new, empty q.
//
// Messages whose handover has begun are not deleted. The queue then continues to exist until it is deleted
// again without such messages. Logs of older builds have no handovers, so they replay unchanged.
func AppendDelete(dst []byte, q mq.QueueID) []byte {
	return appendOp(dst, partDelete, &deleteOp{q})
}

// parseEntryHeader returns the parts of an entry, without validating them.
func parseEntryHeader(b []byte) (decidedTerm uint64, parts []byte, err error) {
	if len(b) < 2 || b[0] != entryMagic {
		return 0, nil, errors.New("not an entry of a queue group")
	}
	if b[1] != entryVersion {
		return 0, nil, fmt.Errorf("entry has version %d, known is %d", b[1], entryVersion)
	}
	decidedTerm, b = uvarint(b[2:])
	_, b = uvarint(b) // NowMs: a varint has the form of a uvarint
	if b == nil {
		return 0, nil, errors.New("entry is cut short")
	}
	return decidedTerm, b, nil
}

// parseEntry validates a whole entry and returns its parts.
func parseEntry(entry []byte) (decidedTerm uint64, parts []byte, err error) {
	decidedTerm, parts, err = parseEntryHeader(entry)
	if err != nil {
		return 0, nil, err
	}
	for b := parts; len(b) > 0; {
		opcode, payload, rest, err := nextPart(b)
		if err != nil {
			return 0, nil, err
		}
		if err := checkPart(opcode, payload); err != nil {
			return 0, nil, err
		}
		b = rest
	}
	return decidedTerm, parts, nil
}

func checkPart(opcode byte, payload []byte) (err error) {
	switch opcode {
	case partTypedBatch:
		return checkBatchPart(opcode, payload)
	case partStamp:
		_, err = parseStamp(payload)
	case partKeepTurns:
		return checkNoPayload(payload)
	case partRemove:
		_, _, err = parseRemove(payload)
	case partHandover:
		_, err = parseHandover(payload)
	case partReserve, partUnreserve, partReserveRanks, partUnreserveRanks:
		_, _, err = parseMarks(opcode, payload)
	case partReturn, partReturnDelayed:
		return checkReturn(payload, opcode == partReturnDelayed)
	case partAnnotate:
		return checkAnnotate(payload)
	case byte(StepPrepare), byte(StepCopy), byte(StepActivate), byte(StepFreeze), byte(StepUnfreeze), byte(StepDiscard):
		_, err = parseStep(Step(opcode), payload)
	default:
		if o, err := parseOp(opcode, payload); o != nil || err != nil {
			return err
		}
		return checkOlderPart(opcode, payload)
	}
	return err
}

func checkBatchPart(opcode byte, payload []byte) error {
	batch, err := parseBatchPart(opcode, payload)
	if err != nil {
		return err
	}
	return checkOpsForApply(batch.ops)
}

func checkNoPayload(payload []byte) error {
	if len(payload) > 0 {
		return errors.New("part has an unexpected payload")
	}
	return nil
}

func parseBatch(b []byte) (o Origin, ops []byte, err error) {
	node, b := uvarint(b)
	incarnation, b := uvarint(b)
	seq, b := uvarint(b)
	if b == nil || node > 1<<32-1 {
		return o, nil, errors.New("batch is malformed")
	}
	return Origin{uint32(node), mq.IncarnationID(incarnation), seq}, b, nil
}

type purgeOp struct {
	queue  mq.QueueID
	upTo   mq.Seq
	token  uint64
	except []mq.Seq // sorted
}

func (o *purgeOp) layout(c *fields.Codec) {
	c.Uint(&o.queue)
	c.Uint(&o.upTo)
	c.Uint(&o.token)
	c.List(&o.except, fields.Ascending[mq.Seq](0))
}

type deleteOp struct{ queue mq.QueueID }

func (o *deleteOp) layout(c *fields.Codec) { c.Uint(&o.queue) }

func appendQueueNumber(dst []byte, opcode byte, q mq.QueueID, n uint64) []byte {
	dst = binary.AppendUvarint(append(dst, opcode), uint64(uvarintLen(uint64(q))+uvarintLen(n)))
	return binary.AppendUvarint(binary.AppendUvarint(dst, uint64(q)), n)
}

func parseQueueNumber(b []byte) (mq.QueueID, uint64, error) {
	q, b := uvarint(b)
	n, b := uvarint(b)
	if b == nil || len(b) != 0 {
		return 0, 0, errors.New("queue and number are malformed")
	}
	return mq.QueueID(q), n, nil
}
