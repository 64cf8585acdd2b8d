package queue

import (
	"warren/internal/fields"
	"warren/mq"
)

// This file writes the parts that only older builds have proposed.

// appendOlderBatch appends a batch as a partRefusalBatch or a partRefusalBatchNoKeys, or without refusals as a partBatch.
func appendOlderBatch(dst []byte, opcode byte, o Origin, refusals []Refusal, ops []byte) []byte {
	b := fields.AppendUint(fields.AppendUint(fields.AppendUint(nil, uint64(o.Node)), uint64(o.Incarnation)), o.Seq)
	if len(refusals) == 0 {
		return fields.AppendBytes(append(dst, partBatch), append(b, ops...))
	}

	b = fields.AppendUint(b, uint64(len(refusals)))
	previous := uint32(0)
	for _, r := range refusals {
		packed := uint64(r.Queue) << 1
		if r.Result == Buried {
			packed |= 1
		}
		b = fields.AppendUint(fields.AppendUint(b, uint64(r.Message-previous)), packed)
		previous = r.Message
	}
	return fields.AppendBytes(append(dst, opcode), append(b, stripRefusedMessages(ops, refusals)...))
}

func appendPlainBatch(dst []byte, o Origin, ops []byte) []byte {
	return appendOlderBatch(dst, partBatch, o, nil, ops)
}

func appendOlderPurge(dst []byte, q mq.QueueID, upTo mq.Seq, except []mq.Seq, token uint64) []byte {
	part := AppendPurgeReady(nil, q, upTo, except, token)
	part[0] = partPurge
	return append(dst, part...)
}

func appendDrop(dst []byte, q mq.QueueID, first, last mq.Seq) []byte {
	return appendRange(dst, partDrop, q, first, last)
}

func appendMove(dst []byte, q mq.QueueID, to []byte, seqs []mq.Seq) []byte {
	return appendSeqs(dst, partMove, fields.AppendBytes(fields.AppendUint(nil, uint64(q)), to), seqs)
}

func appendStartCounting(dst []byte) []byte { return append(dst, partStartCounting, 0) }
