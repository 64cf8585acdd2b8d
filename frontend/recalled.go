package frontend

import (
	"cmp"
	"context"
	"slices"

	"warren/mq"
)

// recalledMax is the number of recalled deliveries that an UnackedSet remembers, because a client may never settle
// them. The settlement of an older one has no effect.
const recalledMax = 1 << 16

// Recall removes the live entries of consumer c whose seq is in the sorted seqs, and calls onRemove for each.
func (u *UnackedSet[V]) Recall(c mq.ConsumerID, seqs []mq.Seq, onRemove func(tag uint64, value V)) {
	for at, remaining := u.head, len(seqs); at < len(u.entries) && remaining > 0; at++ {
		e := &u.entries[at]
		if e.state != stateLive || e.held.Consumer != c {
			continue
		}
		if _, found := slices.BinarySearch(seqs, e.held.Seq); found {
			u.maxRecalledTag = max(u.maxRecalledTag, e.tag)
			if r := &u.atomicRecalled; c.IsAtomic() {
				r.min, r.max = min(cmp.Or(r.min, e.tag), e.tag), max(r.max, e.tag)
			}
			u.AddRecalled(e.tag, e.held, e.value)
			onRemove(e.tag, e.value)
			u.removeAt(at)
			remaining--
		}
	}
	u.compact()
}

type recalledEntry[V any] struct {
	value V
	held  mq.Held
}

// AddRecalled records a recalled delivery for TakeRecalled. Recall implies it.
func (u *UnackedSet[V]) AddRecalled(tag uint64, h mq.Held, value V) {
	u.recalled.Set(tag, recalledEntry[V]{value, h})
	if u.recalled.Len() > recalledMax {
		oldest, _, _ := u.recalled.First()
		u.recalled.Delete(oldest)
	}
}

// ForgetRecalled must be called for a recalled delivery that is never sent. Otherwise a cumulative acknowledgement
// would remove a message that no client has seen.
func (u *UnackedSet[V]) ForgetRecalled(tag uint64) { u.recalled.Delete(tag) }

// GetRecalled returns the value of a recalled delivery that the client has not settled.
func (u *UnackedSet[V]) GetRecalled(tag uint64) (value V, ok bool) {
	e, ok := u.recalled.Get(tag)
	return e.value, ok
}

// TakeRecalled removes the recalled deliveries from first to last, and returns them for mq.Settlement.Late. If match
// is not nil, it selects them. A recall may occur until the entries of these tags are marked or removed, so that
// must happen first.
func (u *UnackedSet[V]) TakeRecalled(first, last uint64, match func(V) bool) (late []mq.Held) {
	u.recalled.Ascend(first, func(tag uint64, e recalledEntry[V]) bool {
		if tag <= last && (match == nil || match(e.value)) {
			late = append(late, e.held)
			u.recalled.Delete(tag)
		}
		return tag < last
	})
	return late
}

// SettleLate passes the result of TakeRecalled to the broker.
func SettleLate(ctx context.Context, s Session, v mq.Verdict, late []mq.Held) {
	if len(late) > 0 {
		_ = s.Settle(ctx, mq.Settlement{Verdict: v, Late: late}) // it waits for nothing, so it does not fail
	}
}

// MayBeRecalled reports whether a tag that is not outstanding may have been removed by Recall.
func (u *UnackedSet[V]) MayBeRecalled(tag uint64) bool { return tag > 0 && tag <= u.maxRecalledTag }

// MayCoverAtomicRecall reports whether a settlement may cover a recalled delivery of a queue with atomic
// transactions. Its transaction must fail: the settlement would be ignored, and another consumer may publish the
// same results.
func (u *UnackedSet[V]) MayCoverAtomicRecall(tag uint64, multiple bool) bool {
	r := u.atomicRecalled
	if r.min == 0 || multiple {
		return r.min != 0 && (tag == 0 || tag >= r.min)
	}
	_, outstanding := u.Get(tag)
	return !outstanding && r.min <= tag && tag <= r.max
}
