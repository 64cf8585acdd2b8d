package queue

import (
	"bytes"
	"encoding/binary"

	"warren/internal/fields"
	"warren/mq"
)

// appendHandovers appends the records in a snapshot version:
//
//	each run: uvarint records | uvarint seqs skipped | varint change of the number | uvarint address<<1 | routed
//	then: 0
//
// Addresses are numbered in the order of their first use, which is followed by: uvarint len | address.
func (q *Queue) appendHandovers(dst []byte, version byte) []byte {
	if !q.HasHandovers() {
		return append(dst, 0)
	}
	if version <= versionWithoutTurns {
		return q.appendSingleHandovers(dst)
	}
	t, positions := q.extra.handovers, map[uint32]uint64{}
	lastSeq, lastNumber := mq.Seq(0), uint64(0)
	for p, r := range t.runs() {
		position, known := positions[r.address]
		if !known {
			position = uint64(len(positions))
			positions[r.address] = position
		}
		code := position << 1
		if r.routed {
			code |= 1
		}
		dst = fields.AppendUint(dst, uint64(r.last-r.first)+1)
		dst = fields.AppendUint(dst, uint64(p.seqAt(r.first)-lastSeq-1))
		dst = fields.AppendUint(fields.AppendInt(dst, int64(r.number-lastNumber)), code)
		if !known {
			dst = fields.AppendBytes(dst, t.addresses.all[r.address].bytes)
		}
		lastSeq, lastNumber = p.seqAt(r.last), r.number
	}
	return append(dst, 0)
}

// restoreHandovers reads the output of appendHandovers. It returns the rest of b, or nil if b is malformed.
func (q *Queue) restoreHandovers(b []byte, version byte) []byte {
	if version <= versionWithoutTurns {
		return q.restoreSingleHandovers(b)
	}
	var addresses []sharedAddress
	var r recordRun
	p, seq := fields.Read(b), mq.Seq(0)
	for count := p.UpTo(recordPageSeqs); count > 0; count = p.UpTo(recordPageSeqs) {
		seq += mq.Seq(p.UpTo(seqMax))
		r.number += uint64(p.Int())
		code := p.UpTo(uint64(len(addresses))<<1 | 1)
		r.first, r.address, r.routed = uint8(seq+1), uint32(code>>1), code&1 == 1
		if int(r.address) == len(addresses) {
			addresses = append(addresses, sharedAddress{bytes: append([]byte(nil), p.Bytes()...)})
		}
		for range count {
			seq++
			if p.Err() != nil || !q.Live(seq) {
				return nil
			}
			q.putHandover(r.record(q.id, seq, addresses))
		}
	}
	if p.Err() != nil {
		return nil
	}
	return b[len(b)-len(p.Rest()):]
}

// appendSingleHandovers appends the records without their turns:
//
//	uvarint n, each: uvarint seq distance | uvarint ticket | uvarint len+1 | address
//
// A 0 in place of len+1 repeats the address of the record before.
func (q *Queue) appendSingleHandovers(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(q.extra.handovers.count))
	var prev Handover
	for h := range q.Handovers() {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(h.Seq-prev.Seq)), uint64(h.Ticket))
		if bytes.Equal(h.Address, prev.Address) {
			dst = append(dst, 0)
		} else {
			dst = append(binary.AppendUvarint(dst, uint64(len(h.Address))+1), h.Address...)
		}
		prev = h
	}
	return dst
}

// restoreSingleHandovers reads the output of appendSingleHandovers. It returns the rest of b, or nil if b is malformed.
func (q *Queue) restoreSingleHandovers(b []byte) []byte {
	n, b := uvarint(b)
	h := Handover{Queue: q.id}
	for range n {
		var distance, ticket, size uint64
		distance, b = uvarint(b)
		ticket, b = uvarint(b)
		size, b = uvarint(b)
		if b == nil || distance == 0 || distance > uint64(q.lastSeq-h.Seq) || size > uint64(len(b))+1 {
			return nil
		}
		h.Seq, h.Ticket = h.Seq+mq.Seq(distance), Ticket(ticket)
		if !q.Live(h.Seq) {
			return nil
		}
		if size > 0 {
			h.Address, b = append([]byte(nil), b[:size-1]...), b[size-1:]
		}
		q.putHandover(h)
	}
	return b
}
