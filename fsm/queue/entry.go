package queue

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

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
// which the leader decided them. All other parts are idempotent and valid in any term.
const (
	partReserve        = 0x26 // uvarint queue | uvarint upTo
	partDelete         = 0x27 // uvarint queue
	partReturn         = 0x28 // uvarint queue | uvarint n | n x (uvarint seq distance | uvarint failed | uvarint acquired)
	partReturnDelayed  = 0x29 // as partReturn, with a uvarint due time per message
	partDiscardPartial = 0x2A // uvarint node | uvarint incarnation
	partRemove         = 0x34 // u8 reason | a range
	partHandover       = 0x35 // see AppendHandover
	partTypedBatch     = 0x3B // see AppendBatch
	partClose          = 0x3C // see AppendClose
	partPurgeReady     = 0x3D // uvarint queue | uvarint upTo | uvarint token | uvarint n | n x uvarint distance
	partRequireView    = 0x48 // uvarint queue | uvarint metadata index
	partAnnotate       = 0x49 // see AppendAnnotate
	partEpoch          = 0x4A // uvarint queue | uvarint epoch
	partUnreserve      = 0x4B // uvarint queue | uvarint upTo
	partMirror         = 0x4C // see MirrorStep
	partNameBranch     = 0x4D // uvarint name
	partDependencies   = 0x50 // a dependency.Set
	partStamp          = 0x53 // u32 stamp
	partKeepTurns      = 0x54 // no payload
	partReserveRanks   = 0x55 // uvarint queue | uvarint n | n x uvarint upTo
	partUnreserveRanks = 0x56 // as partReserveRanks
	partTrash          = 0x57 // uvarint queue | Trashing
	partTrashQueue     = 0x58 // uvarint queue | uvarint delivered
	partErase          = 0x59 // uvarint queue | uvarint entry | bool stops an undo
	partKeepAcks       = 0x5A // uvarint queue | uvarint AckKeeping
	partEraseAcks      = 0x5B // uvarint queue | uvarint time
	partRecall         = 0x5C // uvarint queue | Recall
	partCancelRecall   = 0x5D // uvarint queue | uvarint ID
	partEraseOldest    = 0x5E // uvarint queue | uvarint entry | varint time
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
	n := uvarintLen(uint64(q)) + uvarintLen(uint64(upTo)) + uvarintLen(token) + uvarintLen(uint64(len(except)))
	prev := mq.Seq(0)
	for _, seq := range except {
		n += uvarintLen(uint64(seq - prev))
		prev = seq
	}
	dst = append(dst, partPurgeReady)
	dst = binary.AppendUvarint(dst, uint64(n))
	dst = binary.AppendUvarint(dst, uint64(q))
	dst = binary.AppendUvarint(dst, uint64(upTo))
	dst = binary.AppendUvarint(dst, token)
	dst = binary.AppendUvarint(dst, uint64(len(except)))
	prev = 0
	for _, seq := range except {
		dst = binary.AppendUvarint(dst, uint64(seq-prev))
		prev = seq
	}
	return dst
}

// AppendDelete appends the deletion of q, with its messages and high-water mark. A later enqueue or
// reservation creates a new, empty q.
//
// Messages whose handover has begun are not deleted. The queue then continues to exist until it is deleted
// again without such messages. Logs of older builds have no handovers, so they replay unchanged.
func AppendDelete(dst []byte, q mq.QueueID) []byte {
	dst = append(dst, partDelete)
	dst = binary.AppendUvarint(dst, uint64(uvarintLen(uint64(q))))
	return binary.AppendUvarint(dst, uint64(q))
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

func checkPart(opcode byte, payload []byte) error {
	switch opcode {
	case partTypedBatch:
		return checkBatchPart(opcode, payload)
	case partMirror:
		_, err := ParseMirrorStep(payload)
		return err
	case partDependencies:
		_, err := parseDependencies(payload)
		return err
	case partNameBranch:
		_, err := parseNameBranch(payload)
		return err
	case partStamp:
		_, err := parseStamp(payload)
		return err
	case partKeepTurns:
		return checkNoPayload(payload)
	case partRemove:
		_, _, err := parseRemove(payload)
		return err
	case partHandover:
		_, err := parseHandover(payload)
		return err
	case partPurgeReady:
		_, err := parsePurge(payload)
		return err
	case partClose:
		_, err := parseClose(payload)
		return err
	case partReserve, partUnreserve, partReserveRanks, partUnreserveRanks:
		_, _, err := parseMarks(opcode, payload)
		return err
	case partEpoch, partTrashQueue, partKeepAcks, partEraseAcks, partCancelRecall:
		_, _, err := parseQueueNumber(payload)
		return err
	case partTrash:
		_, err := parseTrash(payload)
		return err
	case partErase:
		_, err := parseErase(payload)
		return err
	case partEraseOldest:
		_, err := parseEraseOldest(payload)
		return err
	case partRecall:
		_, _, err := parseRecall(payload)
		return err
	case partRequireView:
		_, _, err := parseRequireView(payload)
		return err
	case partReturn, partReturnDelayed:
		return checkReturn(payload, opcode == partReturnDelayed)
	case partAnnotate:
		return checkAnnotate(payload)
	case partDelete:
		_, err := parseDelete(payload)
		return err
	case partDiscardPartial:
		_, _, err := parseDiscardPartial(payload)
		return err
	case byte(StepPrepare), byte(StepCopy), byte(StepActivate), byte(StepFreeze), byte(StepUnfreeze), byte(StepDiscard):
		_, err := parseStep(Step(opcode), payload)
		return err
	}
	return checkOlderPart(opcode, payload)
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

// purge is the payload of a purge. except is a sequence of valid uvarints, each the distance from the
// previous seq.
type purge struct {
	queue  mq.QueueID
	upTo   mq.Seq
	token  uint64
	except []byte
}

func parsePurge(b []byte) (purge, error) {
	q, b := uvarint(b)
	upTo, b := uvarint(b)
	token, b := uvarint(b)
	n, b := uvarint(b)
	p := purge{mq.QueueID(q), mq.Seq(upTo), token, b}
	if b == nil || n > uint64(len(b)) {
		return p, errors.New("purge is malformed")
	}
	var seq uint64
	for range n {
		var distance uint64
		if distance, b = uvarint(b); b == nil || seq+distance < seq {
			return p, errors.New("purge is malformed")
		}
		seq += distance
	}
	if len(b) != 0 {
		return p, errors.New("purge is malformed")
	}
	return p, nil
}

func parseDelete(b []byte) (mq.QueueID, error) {
	q, b := uvarint(b)
	if b == nil || len(b) != 0 {
		return 0, errors.New("deletion is malformed")
	}
	return mq.QueueID(q), nil
}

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
