package queue

import (
	"iter"

	"warren/internal/fields"
	"warren/mq"
)

// A removal can move messages from a queue's live set to a kept set of the same queue: to the trash (trash.go), or to
// its acknowledged messages (keptacks.go). Their bodies stay where they are, under their seqs. A recall sends them to a
// queue as new messages (recall.go). A seq never becomes live again, so nothing kept can be delivered by mistake.
//
// A live or kept message is called stored.

// kept holds the kept messages of one queue.
type kept struct {
	trash []TrashedSet // oldest first

	ackKeeping AckKeeping
	acks       timedSets

	recall      *Recall // the latest, or nil
	recallQueue *Queue  // nil unless the recall is in progress
}

// keptState returns nil if the queue keeps nothing.
func (q *Queue) keptState() *kept {
	if q.extra == nil {
		return nil
	}
	return q.extra.kept
}

// HasKept reports whether the queue has kept messages, or keeps those that are acknowledged.
func (q *Queue) HasKept() bool { return q.keptState() != nil }

func (s *State) ensureKept(q *Queue) *kept {
	if !q.HasKept() {
		s.startCounting() // the snapshot's version implies both
		s.keepTurns()
		q.ensureExtra().kept = &kept{}
	}
	return q.extra.kept
}

// releaseKeptIfEmpty lets the queue return to the snapshot versions and the cost of one that keeps nothing.
func (q *Queue) releaseKeptIfEmpty() {
	k := q.keptState()
	if k != nil && k.ackKeeping == DiscardAcks && len(k.trash)+len(k.acks.sets) == 0 && k.recallQueue == nil {
		q.extra.kept = nil
	}
}

// KeepingQueues iterates over the queues for which HasKept is true.
func (s *State) KeepingQueues() iter.Seq[*Queue] {
	return func(yield func(*Queue) bool) {
		for _, q := range s.sortedQueues {
			if q.HasKept() && !yield(q) {
				return
			}
		}
	}
}

// liveRuns returns the live messages in ascending order.
func (q *Queue) liveRuns() []Range {
	var listed Effects
	q.listRemoved(&Queue{}, &listed)
	return listed.Settled
}

// KeptRuns returns all kept messages in ascending order.
func (q *Queue) KeptRuns() (runs []Range) {
	k := q.keptState()
	if k == nil {
		return nil
	}

	for i := range k.trash {
		runs = k.trash[i].appendRuns(runs, q.id)
	}
	runs = k.acks.appendRuns(runs, q.id)
	if q.isUndoing() {
		runs = q.recalledSeqs().appendRuns(runs, q.id)
	}
	return mergeRuns(runs)
}

// StoredRuns returns the live and the kept messages in ascending order.
func (q *Queue) StoredRuns() []Range { return mergeRuns(append(q.liveRuns(), q.KeptRuns()...)) }

// storesNothing reports whether the queue has neither live nor kept messages.
func (q *Queue) storesNothing() bool {
	k := q.keptState()
	return q.count == 0 && (k == nil || len(k.trash)+len(k.acks.sets) == 0)
}

// keepsRemoved reports whether a removal from q keeps its messages.
func (s *State) keepsRemoved(q *Queue, reason mq.Removal) bool {
	isConsumed := reason == mq.Acknowledged || reason == mq.AutoAcked
	return s.nextRemoval.Queue == q.id || isConsumed && q.KeepsAcks()
}

// keepRuns records the messages that a removal has taken from q. They join their set at the end of the part.
func (s *State) keepRuns(q *Queue, runs []Range, fx *Effects) {
	if s.nextRemoval.Queue == q.id {
		s.trashedRuns = append(s.trashedRuns, runs...)
	} else {
		s.ackedRuns = append(s.ackedRuns, runs...)
	}
	fx.Kept = append(fx.Kept, runs...)
}

// eraseKept erases all that the queue keeps, and ends its recall.
func (s *State) eraseKept(q *Queue, fx *Effects) {
	if !q.HasKept() {
		return
	}

	s.cancelRecall(q, fx)
	fx.Erased = append(fx.Erased, q.KeptRuns()...)
	q.extra.kept = nil
}

// listKeptChanges adds the effects that turn the stored messages of q into those of a decoded queue. That queue may
// keep messages that are still live in q. It has no others.
func (s *State) listKeptChanges(q, final *Queue, fx *Effects) {
	before, after := q.KeptRuns(), final.KeptRuns()
	fx.Kept = append(fx.Kept, subtractRuns(after, before)...)
	fx.Erased = append(fx.Erased, subtractRuns(before, after)...)

	if final.HasKept() {
		s.startCounting()
		s.keepTurns()
	}
	if final.IsRecalling() { // its turns are those of another cluster
		for h := range final.extra.kept.recallQueue.Handovers() {
			s.lastTurn = max(s.lastTurn, h.Turn)
		}
	}
	for h := range final.Handovers() {
		s.lastTurn = max(s.lastTurn, h.Turn)
	}
}

func (k *kept) digest(h uint64) uint64 {
	h = mix(mix(h, k.acks.sum), k.acks.count)
	if k.ackKeeping != DiscardAcks {
		h = mix(h, uint64(k.ackKeeping))
	}
	for i := range k.trash {
		h = mix(h, k.trash[i].sum)
	}

	if k.recall != nil {
		h = mix(mix(h, k.recall.ID), k.recall.Sent)
	}
	if k.recallQueue != nil {
		h = mix(h, k.recallQueue.digest())
	}
	return h
}

// isConsistent checks the incremental sums; see State.Audit.
func (k *kept) isConsistent() bool {
	for i := range k.trash {
		if k.trash[i].sum != k.trash[i].digest() || !k.trash[i].recurring.isConsistent() {
			return false
		}
	}
	return k.acks.isConsistent()
}

// appendKept appends whether the queue keeps anything, and if so:
//
//	uvarint n | n x TrashedSet | u8 AckKeeping | timedSets | recall
func (q *Queue) appendKept(dst []byte) []byte {
	k := q.keptState()
	dst = fields.AppendBool(dst, k != nil)
	if k == nil {
		return dst
	}

	dst = fields.AppendUint(dst, uint64(len(k.trash)))
	for i := range k.trash {
		dst = k.trash[i].appendTo(dst)
	}

	dst = k.acks.appendTo(append(dst, byte(k.ackKeeping)))
	return k.appendRecall(dst)
}

// restoreKept reads the output of appendKept. It returns the rest of b, or nil if b is malformed.
func (q *Queue) restoreKept(b []byte) []byte {
	p := fields.Read(b)
	if !p.Bool() {
		return p.Rest()
	}

	k := &kept{}
	q.ensureExtra().kept = k
	for range p.Count() {
		k.trash = append(k.trash, readTrashedSet(&p, q.lastSeq))
	}

	k.setAckKeeping(AckKeeping(p.UpTo(uint64(KeepAcksExactly))))
	k.acks.read(&p, q.lastSeq)

	q.restoreRecall(&p)
	return p.Rest()
}
