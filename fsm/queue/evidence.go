package queue

import (
	"encoding/binary"
	"math"

	"warren/mq"
)

// After a cluster is restored from an older copy, it reuses the keys of its messages, and its links restart
// with lower epochs. A destination queue would then drop new messages as duplicates, or refuse the link
// forever as an outdated sender. To prevent both, a claim carries an mq.Evidence: the message's checksum,
// whether the source delivered it for the first time (Fresh), and the number of the link's attempt (Round).
// The rules in this file have no effect on a claim without these fields, so older entries
// replay with the same results.

// findKey reports whether the window has already accepted the claim's message, and returns the key under
// which to record it. That key includes the message's checksum. findKey also looks for the key without the
// checksum, which a claim without mq.Evidence may have recorded. If c.Fresh is set, the source has never
// delivered the message before, so the keys of earlier senders are not searched.
func (w *claimWindow) findKey(c *mq.Claim) (key Key, accepted bool) {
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

// refusalKey returns the key that records that sender s was refused in the given mq.Evidence.Round. It is
// stored among the keys of earlier senders.
func refusalKey(s mq.Sender, round uint32) (key Key) {
	binary.BigEndian.PutUint64(key[:], mix(mix(seedWindow, s.Epoch), uint64(round)))
	binary.BigEndian.PutUint64(key[8:], s.Run)
	return key
}

// recordOutdatedSender records that the queue has refused the claim's sender as outdated.
func (q *Queue) recordOutdatedSender(c *mq.Claim) {
	if c.Round == 0 {
		return
	}
	q.changeClaimWindow(c, func(w *claimWindow, c *mq.Claim) {
		w.earlierKeys.add(keyEntry{key: refusalKey(c.Sender, c.Round)}, mq.ClaimKeysMax, 0)
		w.earlierKeys.shrink()
	})
}

// allowsTakeover reports whether the claim's sender may replace the window's sender, although it has a lower
// epoch or run. It may if the window refused it in the previous round. A link starts a new round only after
// confirming that its node still hosts the link. If the link had moved to another node, that confirmation
// would fail, because the new host is assigned before it publishes. A link that starts a new round is
// therefore the current one, and the window's sender must date from before a restore.
func (w *claimWindow) allowsTakeover(c *mq.Claim) bool {
	return c.Round > 1 && w.earlierKeys.has(refusalKey(c.Sender, c.Round-1), 0)
}

// forgetRefusal removes the recorded refusal that allowed a takeover. Otherwise the sender could later use it
// again to take the window from a legitimate successor.
func (w *claimWindow) forgetRefusal(c *mq.Claim) {
	if w.allowsTakeover(c) {
		w.earlierKeys.forget(w.earlierKeys.byKey[refusalKey(c.Sender, c.Round-1)])
	}
}

// appendEvidence appends e, unless it is empty. The leading 0 distinguishes evidence from the field that
// follows it, the number of keys, which is never 0.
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

// parseEvidence decodes optional evidence into e. It returns the rest of b, or nil if b is malformed.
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
