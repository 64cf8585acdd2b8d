package mq

import "encoding/binary"

// Stored is a message as its queue has it.
type Stored struct {
	Seq             Seq // its position
	Flags, Priority uint8
	ExpiryMs        int64 // wall clock, in milliseconds since 1970; 0 if it does not expire
	// Delivered says that a consumer may have had it. Acquired is how often it came back,
	// and Failed how many of these attempts failed; queues that do not count have 0. DueMs is
	// until when it waits for the next attempt, or 0.
	Delivered        bool
	Failed, Acquired uint32
	DueMs            int64
	Content          Content
}

// The bits of what a Stored has.
const (
	storedDelivered = 1
	storedCounts    = 2
)

// AppendHead writes all but the content, in the form that backups have it:
//
//	uvarint Seq | u8 bits | u8 Flags | u8 Priority | varint ExpiryMs
//	and with bit 2: uvarint Failed | uvarint Acquired | uvarint DueMs
func (m *Stored) AppendHead(dst []byte) []byte {
	bits := byte(0)
	if m.Delivered {
		bits |= storedDelivered
	}
	if m.Acquired != 0 {
		bits |= storedCounts
	}
	dst = append(binary.AppendUvarint(dst, uint64(m.Seq)), bits, m.Flags, m.Priority)
	dst = binary.AppendVarint(dst, m.ExpiryMs)
	if m.Acquired != 0 {
		dst = binary.AppendUvarint(dst, uint64(m.Failed))
		dst = binary.AppendUvarint(dst, uint64(m.Acquired))
		dst = binary.AppendUvarint(dst, uint64(m.DueMs))
	}
	return dst
}

// ParseStored reads what AppendHead wrote, and returns what follows; ok is false if it is
// malformed.
func ParseStored(b []byte) (m Stored, rest []byte, ok bool) {
	readUvarint := func() (v uint64) {
		n := 0
		if v, n = binary.Uvarint(b); n <= 0 {
			b, ok = nil, false
			return 0
		}
		b = b[n:]
		return v
	}
	ok = true
	m.Seq = Seq(readUvarint())
	if len(b) < 3 || b[0] > storedDelivered|storedCounts || m.Seq == 0 {
		return m, nil, false
	}
	bits := b[0]
	m.Delivered, m.Flags, m.Priority = bits&storedDelivered != 0, b[1], b[2]
	b = b[3:]
	zigzag := readUvarint() // a varint has the form of a uvarint
	m.ExpiryMs = int64(zigzag>>1) ^ -int64(zigzag&1)
	if bits&storedCounts != 0 {
		failed, acquired, due := readUvarint(), readUvarint(), readUvarint()
		ok = ok && failed <= 1<<32-1 && acquired > 0 && acquired <= 1<<32-1 && due <= 1<<62
		m.Failed, m.Acquired, m.DueMs = uint32(failed), uint32(acquired), int64(due)
	}
	return m, b, ok
}
