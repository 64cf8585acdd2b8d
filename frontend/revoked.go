package frontend

import (
	"cmp"
	"context"
	"slices"

	"warren/mq"
)

// revokedMax is the number of revoked deliveries that an UnackedSet remembers, because a client may never settle
// them. The settlement of an older one has no effect.
const revokedMax = 1 << 16

// Revoke removes the live entries of consumer c whose seq is in the sorted seqs, and calls onRemove for each.
func (u *UnackedSet[V]) Revoke(c mq.ConsumerID, seqs []mq.Seq, onRemove func(tag uint64, value V)) {
	for at, remaining := u.head, len(seqs); at < len(u.entries) && remaining > 0; at++ {
		e := &u.entries[at]
		if e.state != stateLive || e.held.Consumer != c {
			continue
		}
		if _, found := slices.BinarySearch(seqs, e.held.Seq); found {
			u.maxRevokedTag = max(u.maxRevokedTag, e.tag)
			if r := &u.atomicRevoked; c.IsAtomic() {
				r.min, r.max = min(cmp.Or(r.min, e.tag), e.tag), max(r.max, e.tag)
			}
			u.AddRevoked(e.tag, e.held, e.value)
			onRemove(e.tag, e.value)
			u.removeAt(at)
			remaining--
		}
	}
	u.compact()
}

type revokedEntry[V any] struct {
	value V
	held  mq.Held
}

// AddRevoked records a revoked delivery for TakeRevoked. Revoke implies it.
func (u *UnackedSet[V]) AddRevoked(tag uint64, h mq.Held, value V) {
	u.revoked.Set(tag, revokedEntry[V]{value, h})
	if u.revoked.Len() > revokedMax {
		oldest, _, _ := u.revoked.First()
		u.revoked.Delete(oldest)
	}
}

// ForgetRevoked must be called for a revoked delivery that is never sent. Otherwise a cumulative acknowledgement
// would remove a message that no client has seen.
func (u *UnackedSet[V]) ForgetRevoked(tag uint64) { u.revoked.Delete(tag) }

// GetRevoked returns the value of a revoked delivery that the client has not settled.
func (u *UnackedSet[V]) GetRevoked(tag uint64) (value V, ok bool) {
	e, ok := u.revoked.Get(tag)
	return e.value, ok
}

// TakeRevoked removes the revoked deliveries from first to last, and returns them for mq.Settlement.Late. If match
// is not nil, it selects them. A revocation may occur until the entries of these tags are marked or removed, so that
// must happen first.
func (u *UnackedSet[V]) TakeRevoked(first, last uint64, match func(V) bool) (late []mq.Held) {
	u.revoked.Ascend(first, func(tag uint64, e revokedEntry[V]) bool {
		if tag <= last && (match == nil || match(e.value)) {
			late = append(late, e.held)
			u.revoked.Delete(tag)
		}
		return tag < last
	})
	return late
}

// SettleLate passes the result of TakeRevoked to the broker.
func SettleLate(ctx context.Context, s Session, v mq.Verdict, late []mq.Held) {
	if len(late) > 0 {
		_ = s.Settle(ctx, mq.Settlement{Verdict: v, Late: late}) // it waits for nothing, so it does not fail
	}
}

// MayBeRevoked reports whether a tag that is not outstanding may have been removed by Revoke.
func (u *UnackedSet[V]) MayBeRevoked(tag uint64) bool { return tag > 0 && tag <= u.maxRevokedTag }

// MayCoverAtomicRevocation reports whether a settlement may cover a revoked delivery of a queue with atomic
// transactions. Its transaction must fail: the settlement would be ignored, and another consumer may publish the
// same results.
func (u *UnackedSet[V]) MayCoverAtomicRevocation(tag uint64, multiple bool) bool {
	r := u.atomicRevoked
	if r.min == 0 || multiple {
		return r.min != 0 && (tag == 0 || tag >= r.min)
	}
	_, outstanding := u.Get(tag)
	return !outstanding && r.min <= tag && tag <= r.max
}
