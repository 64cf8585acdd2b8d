package dispatch

import (
	"slices"

	"warren/mq"
)

// Attach adds a consumer. For a Key that is there already it changes what the
// consumer asks for, keeps what it holds, and starts its link over: its node
// has resumed on a new connection.
func (q *Queue) Attach(c Consumer) error {
	i, known := q.byKey[c.Key]
	others := q.attached
	if known && q.holders[i].attached {
		others--
	}
	if others > 0 && (c.Exclusive || q.otherIsExclusive(c.Key)) {
		return ErrExclusive
	}
	i = q.ensureHolder(c.Key)
	h := &q.holders[i]
	if h.queued {
		q.dequeue(i)
	}
	if h.attached {
		q.removeFromTotals(i)
	} else {
		q.ages++
		h.age, h.attached = q.ages, true
		q.attached++
		q.nDetached -= h.held
	}
	h.Consumer, h.messages, h.bytes = c, q.linkMessages, LinkBytes
	q.addToTotals(i)
	q.updateRing(i)
	q.electActive()
	return nil
}

// Resize changes how many deliveries a consumer may hold unsettled. What it
// holds stays, and so does its link. Nothing happens if k is no consumer.
func (q *Queue) Resize(k Key, prefetch uint32) {
	i, ok := q.byKey[k]
	if !ok || !q.holders[i].attached {
		return
	}
	h := &q.holders[i]
	q.wanted -= h.maxHeld()
	h.Prefetch = prefetch
	q.wanted += h.maxHeld()
	q.updateRing(i)
}

// SetTimeout changes how long a consumer may hold a delivery, also those that it
// holds. Nothing happens if k is no consumer and holds nothing.
func (q *Queue) SetTimeout(k Key, timeout uint32) {
	if i, ok := q.byKey[k]; ok {
		q.holders[i].Timeout = timeout
	}
}

// otherIsExclusive reports whether a consumer other than k has the queue for itself.
func (q *Queue) otherIsExclusive(k Key) bool {
	return q.exclusive != noHolder && q.holders[q.exclusive].Key != k
}

// Detach ends a consumer, and says whether there was one. With requeue what k
// holds is ready again, except what is settling: a client that acks and closes
// its channel has acked. The rest, and without requeue all, stays checked out
// to k until it is settled or returned.
func (q *Queue) Detach(k Key, requeue bool) (existed bool) {
	i, ok := q.byKey[k]
	if !ok {
		return false
	}
	existed = q.holders[i].attached
	q.detachHolder(i)
	if requeue {
		q.forEachHeld(i, func(seq mq.Seq, s slot) {
			if s&settling == 0 {
				q.requeueHeld(seq, s)
			}
		})
	}
	q.electActive()
	return existed
}

// detachHolder ends what holder i is as a consumer. What it holds stays with it.
func (q *Queue) detachHolder(i int32) {
	h := &q.holders[i]
	if h.queued {
		q.dequeue(i)
	}
	if h.attached {
		h.attached = false
		q.attached--
		q.nDetached += h.held
		q.removeFromTotals(i)
	}
	h.NoAck = false // what it claims from now on is to be settled
	q.releaseIfUnused(i)
}

// addToTotals enters the settings of an attached consumer in the queue's sums and indexes.
func (q *Queue) addToTotals(i int32) {
	h := &q.holders[i]
	q.wanted += h.maxHeld()
	if h.Exclusive {
		q.exclusive = i
	}
	if q.singleActive {
		q.standby.add(h, i)
	}
}

// removeFromTotals undoes count.
func (q *Queue) removeFromTotals(i int32) {
	h := &q.holders[i]
	q.wanted -= h.maxHeld()
	if q.exclusive == i {
		q.exclusive = noHolder
	}
	q.standby.remove(h)
}

// DropIncarnation ends all that an incarnation of a node has here, for good; what it holds
// is ready again, also what is settling: its settlements may never count now.
func (q *Queue) DropIncarnation(s mq.IncarnationID) {
	for _, k := range q.Keys(s) {
		i := q.byKey[k]
		q.detachHolder(i)
		q.forEachHeld(i, q.requeueHeld)
	}
	q.suspended = slices.DeleteFunc(q.suspended, func(x mq.IncarnationID) bool { return x == s })
	q.electActive()
}

// Rename gives all that a run has to another one of the same node, which has nothing yet.
func (q *Queue) Rename(from, to mq.IncarnationID) {
	for _, k := range q.Keys(from) {
		i := q.byKey[k]
		delete(q.byKey, k)
		k.Incarnation = to
		q.holders[i].Key, q.byKey[k] = k, i
	}
	if i := slices.Index(q.suspended, from); i >= 0 {
		q.suspended[i] = to
	}
}

// Suspend stops deliveries to a run's consumers, also to those that attach
// later, or lets them go on. What they hold stays theirs.
func (q *Queue) Suspend(s mq.IncarnationID, on bool) {
	if on == slices.Contains(q.suspended, s) {
		return
	}
	if on {
		q.suspended = append(q.suspended, s)
	} else {
		q.suspended = slices.DeleteFunc(q.suspended, func(x mq.IncarnationID) bool { return x == s })
	}
	for i := range q.holders {
		if h := &q.holders[i]; h.Incarnation == s {
			h.suspended = on
			q.updateRing(int32(i))
		}
	}
}

// Link gives link credit back to a consumer, at most up to what it started
// with.
func (q *Queue) Link(k Key, messages, bytes int) {
	if i, ok := q.byKey[k]; ok {
		h := &q.holders[i]
		// Bounded on the way in: a peer's numbers must not overflow.
		h.messages = min(q.linkMessages, h.messages+min(max(messages, 0), 1<<30))
		h.bytes = min(LinkBytes, h.bytes+min(max(bytes, 0), 1<<30))
		q.updateRing(i)
	}
}

// Unread takes off a consumer's link credit what its node still has for the client: the credit
// for that comes back through Link. It may go below zero, since leaders of older builds give more.
func (q *Queue) Unread(k Key, messages, bytes int) {
	if i, ok := q.byKey[k]; ok {
		q.holders[i].messages -= messages
		q.holders[i].bytes -= bytes
		q.updateRing(i)
	}
}

// Sent takes the size of a delivery off its consumer's link credit, which may
// go below zero: the last message before it is used up may be of any size. The consumer
// gets the next one when less than linkBytes, at most LinkBytes, is unread.
func (q *Queue) Sent(k Key, bytes, linkBytes int) {
	if i, ok := q.byKey[k]; ok {
		q.holders[i].bytes -= bytes
		q.holders[i].withheld = LinkBytes - linkBytes
		q.updateRing(i)
	}
}

// Consumers is how many consumers are attached.
func (q *Queue) Consumers() int { return q.attached }

// Keys returns whoever of run s is attached or holds something, in no
// particular order that means anything, but always the same one.
func (q *Queue) Keys(s mq.IncarnationID) []Key {
	var keys []Key
	for i := range q.holders {
		if h := &q.holders[i]; h.Incarnation == s && (h.attached || h.held > 0) {
			keys = append(keys, h.Key)
		}
	}
	return keys
}

// Active returns the single active consumer.
func (q *Queue) Active() (Key, bool) {
	if q.active == noHolder {
		return Key{}, false
	}
	return q.holders[q.active].Key, true
}

// What WantReserve asks for ahead of the cursor. The more it is, the fewer
// entries; the less, the fewer messages are wrongly told as redelivered after
// a failure.
const (
	reserveMin = 1024
	reserveMax = 1 << 16
)

// WantReserve is the delivered high-water mark to reserve: four times what the
// consumers may hold ahead of the cursor, within limits. What comes next of a
// sorted queue may be any seq up to the last, so it is ahead of that.
func (q *Queue) WantReserve() mq.Seq {
	from := q.cursor
	if q.ranks.isSorted() {
		from = q.ranks.last + 1
	}
	return from + mq.Seq(min(max(reserveMin, 4*q.wanted), q.reserveMax))
}
