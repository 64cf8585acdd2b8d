package mq

import (
	"encoding/binary"
	"math"
	"slices"
)

// StoredDeadLetter describes a stored message that has left its queue for good, and has reached no other queue.
type StoredDeadLetter struct {
	Reason string // as in the x-death header
	// Exchange is the dead-letter exchange. If Rekey is set, Key replaces the message's routing keys.
	Exchange, Key string
	Rekey         bool
	AtLeastOnce   bool // it waits for a route instead of being dropped
}

// Flags in the encoding of a StoredDeadLetter.
const (
	deadLetterRekey       = 1
	deadLetterAtLeastOnce = 2
)

// append appends
//
//	u8 bits | uvarint len | Reason | uvarint len | Exchange | uvarint len | Key
func (d *StoredDeadLetter) append(dst []byte) []byte {
	bits := byte(0)
	if d.Rekey {
		bits |= deadLetterRekey
	}
	if d.AtLeastOnce {
		bits |= deadLetterAtLeastOnce
	}
	dst = append(dst, bits)
	for _, text := range [...]string{d.Reason, d.Exchange, d.Key} {
		dst = append(binary.AppendUvarint(dst, uint64(len(text))), text...)
	}
	return dst
}

func parseStoredDeadLetter(b []byte) (d *StoredDeadLetter, rest []byte, ok bool) {
	if len(b) == 0 || b[0] > deadLetterRekey|deadLetterAtLeastOnce {
		return nil, nil, false
	}
	d = &StoredDeadLetter{Rekey: b[0]&deadLetterRekey != 0, AtLeastOnce: b[0]&deadLetterAtLeastOnce != 0}
	b = b[1:]
	for _, text := range [...]*string{&d.Reason, &d.Exchange, &d.Key} {
		size, n := binary.Uvarint(b)
		if n <= 0 || size > uint64(len(b)-n) {
			return nil, nil, false
		}
		*text, b = string(b[n:][:size]), b[n:][size:]
	}
	return d, b, len(d.Key) <= math.MaxUint8 && slices.Contains([]string{"rejected", "expired", "maxlen", "delivery_limit"}, d.Reason)
}
