package chunk

import "encoding/binary"

// Entry is one message, or a sub-batch of messages that the publisher may have compressed:
//
//	message:   u32 bytes, whose top bit is 0 | data
//	sub-batch: u8 0x80|codec<<4 | u16 records | u32 bytes before compression | u32 bytes | data
type Entry []byte

const (
	simpleHeadBytes = 4
	batchHeadBytes  = 11
	batchBit        = 0x80
)

// AppendEntry appends the entry of one message.
func AppendEntry(dst, message []byte) []byte {
	return append(binary.BigEndian.AppendUint32(dst, uint32(len(message))), message...)
}

// SplitEntry splits the first entry off b. It returns false if that is incomplete or has no messages.
func SplitEntry(b []byte) (e Entry, rest []byte, ok bool) {
	if len(b) == 0 || len(b) < Entry(b).headBytes() {
		return nil, b, false
	}
	head := Entry(b).headBytes()
	size := uint64(head) + uint64(binary.BigEndian.Uint32(b[head-4:]))
	if size > uint64(len(b)) || Entry(b).Records() == 0 {
		return nil, b, false
	}
	return b[:size:size], b[size:], true
}

// IsBatch reports whether the entry is a sub-batch.
func (e Entry) IsBatch() bool { return e[0]&batchBit != 0 }

// Records returns the number of messages.
func (e Entry) Records() int {
	if e.IsBatch() {
		return int(binary.BigEndian.Uint16(e[1:]))
	}
	return 1
}

// Compression returns the codec of a sub-batch, and the uncompressed size that its publisher declared.
func (e Entry) Compression() (codec uint8, uncompressedBytes uint32) {
	return e[0] >> 4 & 7, binary.BigEndian.Uint32(e[3:])
}

// Data returns the message, or the data of a sub-batch.
func (e Entry) Data() []byte { return e[e.headBytes():] }

func (e Entry) headBytes() int {
	if e.IsBatch() {
		return batchHeadBytes
	}
	return simpleHeadBytes
}
