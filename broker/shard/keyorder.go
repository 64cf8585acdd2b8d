package shard

import (
	"math"
	"strconv"
	"time"

	"warren/broker/dispatch/keyorder"
	"warren/broker/route/address"
	"warren/fsm/queue"
	"warren/internal/budget"
	"warren/internal/tuning"
	"warren/mq"
	"warren/mq/format"
	"warren/storage/segment"
)

// A queue with x-group-header delivers a message only when the log shows that few enough earlier messages with its key
// can be delivered again: the others are removed, rejected or dead letters. An acknowledgement that is not committed
// is not enough, because a new leader could then redeliver that message after its successor.
//
// Every message that a client holds is therefore among the oldest of its key in the replicated state. A new leader
// holds back the later ones without knowing the holders, so the order does not depend on the nodes' resumes.

const (
	// keyBytesMin is the memory that the keys of a queue may take even if the budget is used up. The messages behind those
	// that fit are not examined until some are gone.
	keyBytesMin = 16 << 10
	// fullRetry is how often a queue whose index is full checks whether the budget allows more.
	fullRetry = time.Second
	// fullStallTime is how long a full index may keep consumers idle before it is reported.
	fullStallTime = 10 * time.Second
	// keyTextMax is the length at which a reported key is cut.
	keyTextMax = 100
)

// keyOrders reads the keys of messages for the dispatchers of keyed queues.
type keyOrders struct {
	featureBase
	queues  map[mq.QueueID]*leaderQueue // the keyed queues
	scratch []byte                      // the text of a key that is not a string
}

// queueKeys is the state of a keyed queue.
type queueKeys struct {
	chargedBytes int64 // reserved from the budget
	retryPending bool
	commits      keyCommits

	lastRead      mq.Seq // see readsInOrder
	nReadsInOrder int

	// The remaining fields belong to appendStalls.
	fullSince   time.Time // zero unless the index was full at the last observation
	oldestHead  mq.Seq    // the oldest message for which others wait
	oldestSince time.Time
	fetchedSeq  mq.Seq // the message on disk whose key is fetchedKey
	fetchedKey  string
}

// readsInOrder takes the next message to deliver, and reports whether the latest ones have followed each other closely. It is
// then cheaper to read whole chunks from disk.
func (k *queueKeys) readsInOrder(seq mq.Seq) bool {
	const gapMax, readsMin = 4, 32

	switch {
	case seq == k.lastRead:
	case seq > k.lastRead && seq-k.lastRead <= gapMax:
		k.nReadsInOrder++
	default:
		k.nReadsInOrder = 0
	}

	k.lastRead = seq
	return k.nReadsInOrder >= readsMin
}

func (ko *keyOrders) stop() { ko.l.eachQueue(ko.forget) }

func (ko *keyOrders) forget(q *leaderQueue) {
	if q.keys != nil {
		ko.charge(q, 0)
		delete(ko.queues, q.id)
	}
}

// add makes a new leaderQueue keyed.
func (ko *keyOrders) add(q *leaderQueue) {
	q.keys, ko.queues[q.id] = &queueKeys{commits: inheritCommits(ko.state, q.id)}, q
}

// charge sets the memory of a queue's keys in the budget.
func (ko *keyOrders) charge(q *leaderQueue, bytes int64) {
	ko.budget.Account(budget.MessageKeys).Adjust(&q.keys.chargedBytes, bytes)
}

// isFull reports whether a queue may track no more messages.
func (ko *keyOrders) isFull(q *leaderQueue) bool {
	index := q.dispatcher.KeyIndex()
	if index.Len() >= tuning.Lower(ko.limits.LookAheadKeys, math.MaxInt) {
		return true
	}
	return index.Bytes() >= keyBytesMin && !ko.mayIndexGrow(index.Bytes(), q.keys.chargedBytes)
}

// examine reads the keys of a queue's new messages. If it stops early, the queue is dispatched again.
func (ko *keyOrders) examine(q *leaderQueue, st *queue.Queue) {
	next := func() (mq.Seq, bool) {
		seq, ok := q.dispatcher.FirstUnexamined(st)
		for ok && ko.hasReleasedKey(st, seq) {
			q.dispatcher.SkipExamined(seq)
			seq, ok = q.dispatcher.FirstUnexamined(st)
		}

		if ok && ko.isFull(q) {
			ko.retryLater(q)
			return 0, false
		}
		return seq, ok && !q.keys.commits.stopExamination()
	}

	ko.l.examiner.examine(q, next, func(seq mq.Seq, r segment.Record) {
		switch key, hasKey := format.GroupKey(r.Body, q.rules.GroupHeader, &ko.scratch); {
		case queue.ScheduledTime(r.ExpiryMs) != 0:
			q.dispatcher.SkipExamined(seq)
		case hasKey:
			q.dispatcher.AddKeyed(seq, keyorder.KeyOf(key))
		default:
			q.dispatcher.AddKeyed(seq, keyorder.NoKey)
		}
	})
}

// keyHolding lists the messages of a queue that hold their keys.
type keyHolding struct {
	ko *keyOrders
	id mq.QueueID
}

func (h keyHolding) Next(from mq.Seq) (mq.Seq, bool) {
	st := h.ko.state.Queue(h.id)
	if st == nil {
		return 0, false
	}

	// One message is checked at a time, so that a long list of dead letters is not visited again for each key.
	seq, ok := st.Next(from)
	if ok && seq == from && h.ko.hasReleasedKey(st, seq) {
		return from + 1, true
	}
	return seq, ok
}

func (ko *keyOrders) hasReleasedKey(st *queue.Queue, seq mq.Seq) bool {
	if !st.HasHandovers() {
		return false
	}
	h, isLeaving := st.Handover(seq)
	return isLeaving && ko.isFinal(h)
}

func (ko *keyOrders) retryLater(q *leaderQueue) {
	if q.keys.retryPending {
		return
	}
	q.keys.retryPending = true
	ko.l.after(fullRetry, func() {
		if q.keys.retryPending = false; ko.l.stillServes(q) {
			ko.l.markDirty(q)
		}
	})
}

// isFinal reports whether a message in handover can never return to its queue. It then releases its key, so
// that a blocked dead-letter queue does not block the key. Other handovers, such as moves, can be abandoned.
func (ko *keyOrders) isFinal(h queue.Handover) bool {
	if h.Address == nil { // rejected; a move that was proposed before the reject was applied overrides it
		x := ko.l.sender.Lookup(h.Queue, h.Seq)
		return x == nil || x.Why != address.Moved || !x.Recorded
	}
	a, _, err := address.Parse(h.Address)
	return err == nil && (a.Why == address.Rejected || a.Why == address.TimedOut || a.Why == address.MaxLength || a.Why == address.DeliveryLimit)
}

// applyStaged handles a committed change of a handover in a keyed queue.
func (ko *keyOrders) applyStaged(q *leaderQueue, h *queue.Staged) {
	if (h.Stage == queue.Rejected || h.Stage == queue.Begin) && ko.isFinal(h.Handover) {
		q.dispatcher.ReleaseKeys(h.Seq, h.Seq)
		ko.l.markDirty(q)
	}
}

// isBlocked reports whether a keyed queue has nothing to deliver until a key is released or a message arrives.
// It returns false for other queues.
func (ko *keyOrders) isBlocked(q *leaderQueue, st *queue.Queue) bool {
	if q.keys == nil {
		return false
	}
	if _, found := q.dispatcher.Upcoming(st); found {
		return false
	}
	_, more := q.dispatcher.FirstUnexamined(st)
	return !more || ko.isFull(q) || q.keys.commits.stopExamination()
}

// holdsBack reports whether a queue is keyed, and the removal of a message may make another deliverable. Such
// a removal does not wait to share a log entry.
func (ko *keyOrders) holdsBack(id mq.QueueID) bool {
	q := ko.queues[id]
	if q == nil {
		return false
	}
	return q.dispatcher.KeyIndex().HoldsBack() || ko.isFull(q)
}

// appendStalls reports a key for each queue whose consumers have credit and get nothing: the key that fills
// most of a full index, or else one whose oldest message does not leave.
func (ko *keyOrders) appendStalls(all []Stall) []Stall {
	now := time.Now()
	for id, q := range ko.queues {
		k, st := q.keys, ko.state.Queue(id)
		if st == nil || !q.dispatcher.CanDeliver() || !ko.isBlocked(q, st) || k.commits.stopExamination() {
			k.fullSince = time.Time{}
			continue
		}
		oldest, largest := q.dispatcher.KeyIndex().Blockers()
		if oldest.Head != k.oldestHead {
			k.oldestHead, k.oldestSince = oldest.Head, now
		}
		if _, more := q.dispatcher.FirstUnexamined(st); !more {
			k.fullSince = time.Time{}
		} else if k.fullSince.IsZero() {
			k.fullSince = now
		}
		x := Stall{Queue: id, VHost: q.rec.VHost, Name: q.rec.Name, Consumers: q.dispatcher.Consumers()}
		switch {
		case oldest.Head == 0:
			continue
		case !k.fullSince.IsZero() && now.Sub(k.fullSince) >= fullStallTime:
			x.Kind, x.Key, x.Messages, x.For = LookAheadFull, ko.keyText(q, largest.Head), largest.Waiting, now.Sub(k.fullSince)
			x.Head = largest.Head
		case now.Sub(k.oldestSince).Milliseconds() >= q.heldStallMs():
			x.Kind, x.Key, x.Messages, x.For = KeyHeld, ko.keyText(q, oldest.Head), oldest.Waiting, now.Sub(k.oldestSince)
			x.Head = oldest.Head
			x.Holder, _ = q.dispatcher.Holder(oldest.Head) // it has none while it waits for a retry
		}
		if x.Key != "" {
			all = append(all, x)
		}
	}
	return all
}

// keyText returns the key of a message, quoted and escaped. If the message is on disk, it returns "" and reads the
// key for the next call. It also returns "" for a message that a transaction has removed, whose wait is
// reported as that of a handover.
func (ko *keyOrders) keyText(q *leaderQueue, seq mq.Seq) string {
	if !ko.state.Queue(q.id).Live(seq) {
		return ""
	}
	read := func(r segment.Record) {
		key, _ := format.GroupKey(r.Body, q.rules.GroupHeader, &ko.scratch)
		q.keys.fetchedSeq, q.keys.fetchedKey = seq, strconv.Quote(string(key[:min(len(key), keyTextMax)]))
		if len(key) > keyTextMax {
			q.keys.fetchedKey += "..."
		}
	}
	if r, ok := ko.bodies.PeekNoTouch(uint64(q.id), uint64(seq)); ok {
		read(r)
	} else if q.keys.fetchedSeq != seq {
		ko.bodies.Fetch(uint64(q.id), uint64(seq), read)
		return ""
	}
	return q.keys.fetchedKey
}
