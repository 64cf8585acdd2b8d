package raftlog

import (
	"encoding/binary"
	"hash/crc32"
	"time"

	"github.com/hashicorp/raft"
)

// A WAL file is a header followed by records, each aligned to 8 bytes:
//
//	header   0 magic  8 u32 version  12 u32 zero  16 u64 seq  24 u64 random
//	        32 i64 created at (unix ns)  40 zeros  60 u32 crc of bytes 0..60
//	record   0 u32 payload length  4 u32 crc of payload
//	         8 u32 crc of bytes 0..8 and 12..56  12 u8 kind  13 u8 Raft's type
//	        14 u16 zero  16 u64 group  24 u64 index  32 u64 term
//	        40 u32 length of extensions, at the end of payload  44 u32 zero
//	        48 i64 appended at (unix ns)  56 payload, zero-padded to 8
//
// Integers are little endian and checksums are CRC32C. Record checksums are seeded with the checksum of the
// file header, which contains a random number, so stale records in a recycled file are never valid.
//
// A record header has its own checksum, so that corruption of a payload, which is most of the bytes, can be
// attributed to one group.
const (
	walMagic          = "WARRNWAL"
	walVersion        = 1
	headerBytes       = 64
	recordHeaderBytes = 56
)

// recordKind is the type of a record.
type recordKind uint8

const (
	// kindEntry is the group's entry at index. It replaces an existing entry and all later ones.
	kindEntry recordKind = 1 + iota
	// kindTruncPrefix deletes the entries up to index, and kindTruncSuffix those from index on.
	kindTruncPrefix
	kindTruncSuffix
	// kindRewrite is a copy of an entry, written so that an old file can be released.
	kindRewrite
	// kindBatch starts every write. Its index is its own offset, and all earlier bytes of the file are
	// synced. Its group and term hold the number of the previous file and the end of that file's records.
	kindBatch
	// kindDrop resets the group: its earlier records, and any corruption of them, are ignored.
	kindDrop
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// paddedSize rounds n up to the record alignment.
func paddedSize(n int) int { return (n + 7) &^ 7 }

func appendFileHeader(dst []byte, seq, random uint64, created time.Time) []byte {
	start := len(dst)
	dst = append(dst, walMagic...)
	dst = binary.LittleEndian.AppendUint64(dst, walVersion)
	dst = binary.LittleEndian.AppendUint64(dst, seq)
	dst = binary.LittleEndian.AppendUint64(dst, random)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(created.UnixNano()))
	dst = append(dst, make([]byte, 20)...)
	return binary.LittleEndian.AppendUint32(dst, crc32.Checksum(dst[start:], castagnoli))
}

// readFileHeader returns the file's sequence number and the seed of its record checksums.
func readFileHeader(b []byte) (seq uint64, seed uint32, ok bool) {
	if len(b) < headerBytes || string(b[:8]) != walMagic || binary.LittleEndian.Uint64(b[8:]) != walVersion {
		return 0, 0, false
	}
	seed = binary.LittleEndian.Uint32(b[60:])
	return binary.LittleEndian.Uint64(b[16:]), seed, seed == crc32.Checksum(b[:60], castagnoli)
}

// record is a decoded record header.
type record struct {
	kind       recordKind
	logType    raft.LogType
	gid        uint64
	index      uint64
	term       uint64
	appendedAt int64
	extensions uint32
	payloadLen uint32
	payloadCRC uint32
}

func (r *record) diskSize() int64 { return recordHeaderBytes + int64(paddedSize(int(r.payloadLen))) }

func appendRecordHeader(dst []byte, r *record, seed uint32) []byte {
	start := len(dst)
	dst = binary.LittleEndian.AppendUint32(dst, r.payloadLen)
	dst = binary.LittleEndian.AppendUint32(dst, r.payloadCRC)
	dst = append(dst, 0, 0, 0, 0, byte(r.kind), byte(r.logType), 0, 0)
	dst = binary.LittleEndian.AppendUint64(dst, r.gid)
	dst = binary.LittleEndian.AppendUint64(dst, r.index)
	dst = binary.LittleEndian.AppendUint64(dst, r.term)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(r.extensions))
	dst = binary.LittleEndian.AppendUint64(dst, uint64(r.appendedAt))
	binary.LittleEndian.PutUint32(dst[start+8:], recordHeaderCRC(dst[start:], seed))
	return dst
}

func recordHeaderCRC(b []byte, seed uint32) uint32 {
	return crc32.Update(crc32.Update(seed, castagnoli, b[:8]), castagnoli, b[12:recordHeaderBytes])
}

// appendControlRecord appends a record without a payload.
func appendControlRecord(dst []byte, k recordKind, gid, index, term uint64, seed uint32) []byte {
	return appendRecordHeader(dst, &record{kind: k, gid: gid, index: index, term: term, payloadCRC: seed}, seed)
}

// appendEntry appends an entry record. This is the only copy made of its data.
func appendEntry(dst []byte, k recordKind, gid uint64, l *raft.Log, seed uint32) []byte {
	r := record{
		kind: k, logType: l.Type, gid: gid, index: l.Index, term: l.Term,
		payloadLen: uint32(len(l.Data) + len(l.Extensions)), extensions: uint32(len(l.Extensions)),
		payloadCRC: crc32.Update(crc32.Update(seed, castagnoli, l.Data), castagnoli, l.Extensions),
	}
	if !l.AppendedAt.IsZero() {
		r.appendedAt = l.AppendedAt.UnixNano()
	}
	dst = appendRecordHeader(dst, &r, seed)
	dst = append(dst, l.Data...)
	dst = append(dst, l.Extensions...)
	for len(dst)%8 != 0 {
		dst = append(dst, 0)
	}
	return dst
}

func entryDiskSize(l *raft.Log) int {
	return recordHeaderBytes + paddedSize(len(l.Data)+len(l.Extensions))
}

// parseRecordHeader decodes a record header, and reports whether it is valid.
func parseRecordHeader(b []byte, seed uint32) (r record, ok bool) {
	if len(b) < recordHeaderBytes || recordKind(b[12]) < kindEntry || recordKind(b[12]) > kindDrop {
		return r, false // the common case when scanning for records
	}
	r = record{
		payloadLen: binary.LittleEndian.Uint32(b), payloadCRC: binary.LittleEndian.Uint32(b[4:]),
		kind: recordKind(b[12]), logType: raft.LogType(b[13]),
		gid: binary.LittleEndian.Uint64(b[16:]), index: binary.LittleEndian.Uint64(b[24:]), term: binary.LittleEndian.Uint64(b[32:]),
		extensions: binary.LittleEndian.Uint32(b[40:]), appendedAt: int64(binary.LittleEndian.Uint64(b[48:])),
	}
	return r, r.extensions <= r.payloadLen && recordHeaderCRC(b, seed) == binary.LittleEndian.Uint32(b[8:])
}

// looksLikeBatchAt reports whether b resembles a batch record at offset off. It does not verify the checksum.
func looksLikeBatchAt(b []byte, off int64) bool {
	return recordKind(b[12]) == kindBatch && binary.LittleEndian.Uint64(b[24:]) == uint64(off)
}

func (r *record) payloadOK(payload []byte, seed uint32) bool {
	return crc32.Update(seed, castagnoli, payload) == r.payloadCRC
}

// decodeEntry fills l from the record. l aliases payload.
func (r *record) decodeEntry(payload []byte, l *raft.Log) {
	dataLen := len(payload) - int(r.extensions)
	*l = raft.Log{Index: r.index, Term: r.term, Type: r.logType, Data: payload[:dataLen:dataLen]}
	if r.extensions > 0 {
		l.Extensions = payload[dataLen:]
	}
	if r.appendedAt != 0 {
		l.AppendedAt = time.Unix(0, r.appendedAt).UTC()
	}
}
