package queue

import (
	"encoding/binary"
	"math"

	"warren/mq"
)

// A cluster that is restored from an older copy repeats the keys of its messages, and lowers the
// epochs of its links. A claim's mq.Evidence keeps that from causing a loss or a stall. Without
// evidence the rules below change nothing, so the entries of level 11 keep their results.

// find reports whether the window has a claim's message, and returns the key to remember it by.
// It also looks for the key without the checksum, which a sender without evidence may have left.
// A fresh message cannot have reached an earlier sender.
func (w *claimWindow) find(c *mq.Claim) (key Key, accepted bool) {
	keyWithChecksum := Key(c.Key)
	binary.BigEndian.PutUint32(keyWithChecksum[:], binary.BigEndian.Uint32(keyWithChecksum[:])^c.Checksum)
	if c.Fresh && w.sender != c.Sender {
		return keyWithChecksum, false
	}
	for _, key := range [...]Key{keyWithChecksum, c.Key} {
		if w.currentKeys.has(key, 0) || !c.Fresh && w.earlierKeys.has(key, 0) {
			return key, true
		}
	}
	return keyWithChecksum, false
}

// refusalKey returns the key that records, among the keys of earlier senders, that a sender was refused in a
// round.
func refusalKey(s mq.Sender, round uint32) (key Key) {
	binary.BigEndian.PutUint64(key[:], mix(mix(seedWindow, s.Epoch), uint64(round)))
	binary.BigEndian.PutUint64(key[8:], s.Run)
	return key
}

// recordFenced remembers that the queue has refused a claim's sender.
func (q *Queue) recordFenced(c *mq.Claim) {
	if c.Round == 0 {
		return
	}
	q.changeClaimWindow(c, func(w *claimWindow, c *mq.Claim) {
		w.earlierKeys.add(seenKey{key: refusalKey(c.Sender, c.Round)}, mq.ClaimKeysMax, 0)
		w.earlierKeys.shrink()
	})
}

// allowsTakeover reports whether a sender that the window refused has since confirmed that it is the link's
// host. A real successor is assigned before it publishes, and would have made that confirmation fail.
// The window's sender therefore belongs to a history that a restore has discarded.
func (w *claimWindow) allowsTakeover(c *mq.Claim) bool {
	return c.Round > 1 && w.earlierKeys.has(refusalKey(c.Sender, c.Round-1), 0)
}

// forgetRefusal keeps a sender from using one confirmation again, against its successor.
func (w *claimWindow) forgetRefusal(c *mq.Claim) {
	if w.allowsTakeover(c) {
		w.earlierKeys.forget(w.earlierKeys.byKey[refusalKey(c.Sender, c.Round-1)])
	}
}

// appendEvidence appends nothing if there is none. The leading 0 is not a valid number of keys.
//
//	0 | uvarint round | uvarint checksum<<1 + fresh
func appendEvidence(dst []byte, e mq.Evidence) []byte {
	if e.Round == 0 {
		return dst
	}
	packed := uint64(e.Checksum) << 1
	if e.Fresh {
		packed++
	}
	return binary.AppendUvarint(binary.AppendUvarint(append(dst, 0), uint64(e.Round)), packed)
}

// parseEvidence returns nil if b is malformed.
func parseEvidence(b []byte, e *mq.Evidence) []byte {
	if *e = (mq.Evidence{}); len(b) == 0 || b[0] != 0 {
		return b
	}
	round, b := uvarint(b[1:])
	packed, b := uvarint(b)
	if round == 0 || round > math.MaxUint32 || packed>>1 > math.MaxUint32 {
		return nil
	}
	*e = mq.Evidence{Round: uint32(round), Checksum: uint32(packed >> 1), Fresh: packed&1 != 0}
	return b
}
