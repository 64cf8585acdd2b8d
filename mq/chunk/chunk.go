// Package chunk is the codec of a stream's files: chunks of messages, their Bloom filters, and the
// head and footer of a segment. It does no I/O of its own, and does not look inside messages.
//
// A stored chunk contains the bytes that the stream protocol delivers. Numbers are big endian:
//
//	u32 CRC-32C of the rest up to the entries | u8 kind | u8 filter bytes | u16 0 | Bloom filter
//	u8 0x50 | u8 0 | u16 entries | u32 records | i64 milliseconds | u64 epoch | u64 first offset
//	u32 CRC-32 (IEEE) of the entries | u32 bytes of the entries | 8 bytes 0
//	entries
package chunk

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"iter"
)

const (
	prefixBytes = 8
	// DeliverHeaderBytes is the size of the header that the stream protocol sends before the entries.
	DeliverHeaderBytes = 48
	// HeadBytesMax is the largest size of a chunk without its entries.
	HeadBytesMax = prefixBytes + FilterBytesMax + DeliverHeaderBytes
	// EntriesMax is the largest number of entries in a chunk.
	EntriesMax = 1<<16 - 1

	deliverMagic = 0x50
)

var (
	// ErrShort means that the bytes end inside a chunk.
	ErrShort = errors.New("chunk is incomplete")
	// ErrDamaged means that the data is corrupt.
	ErrDamaged = errors.New("stream data is damaged")

	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// Kind is the encoding of a chunk's messages. A message keeps the encoding that it arrived in.
type Kind uint8

const (
	Wire    Kind = 1 // entries of the stream protocol: AMQP 1.0 messages and sub-batches
	Content Kind = 2 // each entry is one mq.Content
)

// Header describes a chunk.
type Header struct {
	Kind        Kind
	FilterBytes uint8
	Entries     uint16
	Records     uint32 // messages; each has one offset
	TimeMs      int64
	Epoch       uint64
	First       uint64 // the offset of the first message
	DataBytes   uint32 // the total size of the entries
}

// Next returns the offset that follows the chunk.
func (h Header) Next() uint64 { return h.First + uint64(h.Records) }

// Size returns the stored size of the chunk.
func (h Header) Size() int { return h.headBytes() + int(h.DataBytes) }

func (h Header) headBytes() int { return prefixBytes + int(h.FilterBytes) + DeliverHeaderBytes }

// Chunk is a stored chunk that was created by Append or validated by Parse.
type Chunk []byte

// Record is one entry of a new chunk.
type Record struct {
	Data   []byte // an Entry for Wire, and an mq.Content for Content
	Filter []byte // the filter value; nil if there is none
}

// Size returns the encoded size of the record in a chunk of kind k.
func (r Record) Size(k Kind) int {
	if k == Content {
		return simpleHeadBytes + len(r.Data)
	}
	return len(r.Data)
}

// Append appends a chunk. h.Entries and h.Records must match records.
func Append(dst []byte, h Header, records []Record) []byte {
	start := len(dst)
	dst = append(dst, make([]byte, h.headBytes())...)
	for _, r := range records {
		bloom(dst[start+prefixBytes:][:h.FilterBytes]).add(r.Filter)
		if h.Kind == Content {
			dst = AppendEntry(dst, r.Data)
		} else {
			dst = append(dst, r.Data...)
		}
	}
	head, entries := dst[start:][:h.headBytes()], dst[start+h.headBytes():]
	head[4], head[5] = byte(h.Kind), h.FilterBytes
	AppendDeliverHeader(head[:len(head)-DeliverHeaderBytes], h, entries)
	binary.BigEndian.PutUint32(head, crc32.Checksum(head[4:], castagnoli))
	return dst
}

// AppendDeliverHeader appends the stream protocol's header for some entries. It ignores h.DataBytes.
func AppendDeliverHeader(dst []byte, h Header, entries []byte) []byte {
	be := binary.BigEndian
	dst = be.AppendUint32(be.AppendUint16(append(dst, deliverMagic, 0), h.Entries), h.Records)
	dst = be.AppendUint64(be.AppendUint64(be.AppendUint64(dst, uint64(h.TimeMs)), h.Epoch), h.First)
	dst = be.AppendUint32(be.AppendUint32(dst, crc32.ChecksumIEEE(entries)), uint32(len(entries)))
	return be.AppendUint64(dst, 0)
}

// ParseHeader validates and returns the header of the chunk at the start of b. b need not include the
// entries.
func ParseHeader(b []byte) (Header, error) {
	if len(b) < prefixBytes {
		return Header{}, ErrShort
	}
	n := Header{FilterBytes: b[5]}.headBytes()
	if len(b) < n {
		return Header{}, ErrShort
	}
	h := Chunk(b).Header()
	if binary.BigEndian.Uint32(b) != crc32.Checksum(b[4:n], castagnoli) || h.Kind != Wire && h.Kind != Content || h.Records == 0 {
		return Header{}, ErrDamaged
	}
	return h, nil
}

// Parse splits the first chunk off b, and verifies both of its checksums.
func Parse(b []byte) (c Chunk, rest []byte, err error) {
	h, err := ParseHeader(b)
	if err != nil {
		return nil, b, err
	}
	if len(b) < h.Size() {
		return nil, b, ErrShort
	}
	c = b[:h.Size():h.Size()]
	if binary.BigEndian.Uint32(c.Deliver()[32:]) != crc32.ChecksumIEEE(c[h.headBytes():]) {
		return nil, b, ErrDamaged
	}
	return c, b[len(c):], nil
}

// Header decodes the chunk's header.
func (c Chunk) Header() Header {
	be, d := binary.BigEndian, c.Deliver()
	return Header{
		Kind: Kind(c[4]), FilterBytes: c[5], Entries: be.Uint16(d[2:]), Records: be.Uint32(d[4:]),
		TimeMs: int64(be.Uint64(d[8:])), Epoch: be.Uint64(d[16:]), First: be.Uint64(d[24:]), DataBytes: be.Uint32(d[36:]),
	}
}

// Deliver returns the Deliver header and the entries. For a Wire chunk, the stream protocol sends these bytes
// unchanged.
func (c Chunk) Deliver() []byte { return c[prefixBytes+int(c[5]):] }

// Entries yields each entry with the offset of its first message.
func (c Chunk) Entries() iter.Seq2[uint64, Entry] {
	return func(yield func(uint64, Entry) bool) {
		offset, rest := c.Header().First, c.Deliver()[DeliverHeaderBytes:]
		for {
			e, remaining, ok := SplitEntry(rest)
			if !ok || !yield(offset, e) {
				return
			}
			offset, rest = offset+uint64(e.Records()), remaining
		}
	}
}
