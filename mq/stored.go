package mq

import "encoding/binary"

// Stored is a message with its state in a queue.
type Stored struct {
	Seq             Seq // position in the queue
	Flags, Priority uint8
	ExpiryMs        int64 // wall clock, in milliseconds since 1970; 0 if it does not expire
	// Delivered is set if a consumer may have received the message. Acquired counts the message's requeues,
	// and Failed counts the requeues that were failed attempts. Both are 0 in queues that do not count them.
	// DueMs is the time of the next delivery attempt, or 0.
	Delivered        bool
	Failed, Acquired uint32
	DueMs            int64
	// Annotations are those that consumers have added to the message; see Settlement.
	Annotations string
	Content     Content
	// DeadLetter is set if the message only waits to be dead-lettered. Its queue must not deliver it.
	DeadLetter *StoredDeadLetter
}

// storedAnnotationsBytesMax bounds Stored.Annotations.
const storedAnnotationsBytesMax = 8 << 10

// Flags in the encoding of a Stored.
const (
	storedDelivered   = 1
	storedCounts      = 2
	storedAnnotations = 4
	storedDeadLetter  = 8
)

// AppendHead appends all fields except Content, in the format of backups:
//
//	uvarint Seq | u8 bits | u8 Flags | u8 Priority | varint ExpiryMs
//	and with bit 2: uvarint Failed | uvarint Acquired | uvarint DueMs
//	and with bit 4: uvarint len | Annotations
//	and with bit 8: DeadLetter
func (m *Stored) AppendHead(dst []byte) []byte {
	bits := byte(0)
	if m.Delivered {
		bits |= storedDelivered
	}
	if m.Acquired != 0 {
		bits |= storedCounts
	}
	if m.Annotations != "" {
		bits |= storedAnnotations
	}
	if m.DeadLetter != nil {
		bits |= storedDeadLetter
	}
	dst = append(binary.AppendUvarint(dst, uint64(m.Seq)), bits, m.Flags, m.Priority)
	dst = binary.AppendVarint(dst, m.ExpiryMs)
	if m.Acquired != 0 {
		dst = binary.AppendUvarint(dst, uint64(m.Failed))
		dst = binary.AppendUvarint(dst, uint64(m.Acquired))
		dst = binary.AppendUvarint(dst, uint64(m.DueMs))
	}
	if m.Annotations != "" {
		dst = append(binary.AppendUvarint(dst, uint64(len(m.Annotations))), m.Annotations...)
	}
	if m.DeadLetter != nil {
		dst = m.DeadLetter.append(dst)
	}
	return dst
}

// ParseStored decodes the output of AppendHead and returns the remaining bytes. ok is false if b is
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
	if len(b) < 3 || b[0] > storedDelivered|storedCounts|storedAnnotations|storedDeadLetter || m.Seq == 0 {
		return m, nil, false
	}
	bits := b[0]
	m.Delivered, m.Flags, m.Priority = bits&storedDelivered != 0, b[1], b[2]
	b = b[3:]
	zigzag := readUvarint() // a varint is a zigzag-encoded uvarint
	m.ExpiryMs = int64(zigzag>>1) ^ -int64(zigzag&1)
	if bits&storedCounts != 0 {
		failed, acquired, due := readUvarint(), readUvarint(), readUvarint()
		ok = ok && failed <= 1<<32-1 && acquired > 0 && acquired <= 1<<32-1 && due <= 1<<62
		m.Failed, m.Acquired, m.DueMs = uint32(failed), uint32(acquired), int64(due)
	}
	if bits&storedAnnotations != 0 {
		n := readUvarint()
		if n == 0 || n > storedAnnotationsBytesMax || n > uint64(len(b)) {
			return m, nil, false
		}
		m.Annotations, b = string(b[:n]), b[n:]
	}
	if ok && bits&storedDeadLetter != 0 {
		m.DeadLetter, b, ok = parseStoredDeadLetter(b)
	}
	return m, b, ok
}
