package queue

import (
	"hash/fnv"

	"warren/internal/fields"
	"warren/mq"
)

// A command removes messages once, but the broker may give some up all day. Those join one recurring set for each queue
// and cause. Such a set may never end, so it knows when its messages joined, and loses the oldest ones first.
//
// The last release cannot read a recurring set, so leaders log one only if meta.View.KeepsGivenUp.

// recurringJoinedBytesMax bounds the cost of one removal, when thousands of scattered ones have the same time. It decides
// the state, so it must not change.
const recurringJoinedBytesMax = 256

// Recurs reports whether the removals with this cause join a recurring set.
func (c Cause) Recurs() bool { return c >= ByDeliveryLimit }

// RecurringTrashing describes removals from q with a cause that recurs. Every leader derives the same Entry.
func RecurringTrashing(q mq.QueueID, cause Cause, author, address string) *Trashing {
	t := &Trashing{Cause: cause, Author: author, Address: address}

	hash := fnv.New64a()
	hash.Write(fields.Encode(fields.AppendUint(nil, uint64(q)), t.Layout))
	t.Entry = mq.TrashIDOf(hash.Sum64())
	return t
}

// HasRemovalsBefore reports whether AppendEraseOldest would erase some of the set's messages.
func (set *TrashedSet) HasRemovalsBefore(ms int64) bool {
	return len(set.recurring.sets) > 0 && set.recurring.sets[0].ToMs < ms
}

// AppendEraseOldest appends the erasure of the messages that joined a recurring set before a time. It leaves those that
// are being undone.
func AppendEraseOldest(dst []byte, q mq.QueueID, entry mq.TrashID, beforeMs int64) []byte {
	return appendOp(dst, partEraseOldest, &eraseOldestOp{q, entry, beforeMs})
}

type eraseOldestOp struct {
	queue    mq.QueueID
	entry    mq.TrashID
	beforeMs int64
}

func (o *eraseOldestOp) layout(c *fields.Codec) {
	c.Uint(&o.queue)
	c.Uint(&o.entry)
	c.Int(&o.beforeMs)
}

func (s *State) eraseOldest(op eraseOldestOp, fx *Effects) {
	q := s.mutableQueue(op.queue)
	if q == nil {
		return
	}
	set := q.TrashedSet(op.entry)
	if set == nil || !set.HasRemovalsBefore(op.beforeMs) {
		return
	}

	fx.Erased = append(fx.Erased, set.recurring.removeBefore(op.beforeMs, q.id)...)
	fx.addKeptChanged(q.id)

	switch {
	case q.IsUndoing(op.entry): // its messages are older
	case set.count() == 0:
		s.erase(eraseOp{queue: q.id, entry: op.entry}, fx)
		return
	default:
		set.SinceMs = max(set.SinceMs, min(op.beforeMs, set.recurring.sets[0].FromMs))
	}
	set.sum = set.digest()
}
