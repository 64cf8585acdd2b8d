package shard

import (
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

// A queue with x-group-header delivers a message only when the log shows that no earlier message with its key
// can be delivered again: each is removed, rejected or a dead letter. An acknowledgement that is not committed
// is not enough, because a new leader could then redeliver that message after its successor.
//
// Every message that a client holds is therefore the oldest of its key in the replicated state. A new leader
// holds back the later ones without knowing the holder, so the order does not depend on the nodes' resumes.

const (
	// LookAheadMessages is how many keyed messages of a queue its leader tracks, if the memory budget allows.
	// Later messages are not delivered until some of these are gone.
	LookAheadMessages = 50_000
	// lookAheadMin is how many it may track even if the budget is used up.
	lookAheadMin = 100
	// lookAheadBytes bounds the size of the tracked messages that wait, each of which may have been read from
	// disk only for its key.
	lookAheadBytes = 256 << 20
	// lookAheadSliceBytes bounds the headers in a slice: the messages that are examined in one hold of the shard's
	// lock. As for expiry, WithdrawnMax bounds their number.
	lookAheadSliceBytes = 1 << 20
	// lookAheadRetry is how often a queue whose look-ahead is full checks whether the budget allows more.
	lookAheadRetry = time.Second
	// lookAheadStallTime is how long a full look-ahead may keep consumers idle before it is reported.
	lookAheadStallTime = 10 * time.Second
	// keyTextMax is the length at which a reported key is cut.
	keyTextMax = 100
)

// keyOrders reads the keys of messages for the dispatchers of keyed queues.
type keyOrders struct {
	featureBase
	queues  map[mq.QueueID]*leaderQueue // the keyed queues
	scratch []byte                      // the text of a key that is not a string

	// All queues share the current slice, so its size does not grow with their number.
	sliceMessages, sliceBytes int
	awaitingSlice             []*leaderQueue // in the order of their turns
	sliceScheduled            bool
}

// queueKeys is the state of a keyed queue.
type queueKeys struct {
	chargedBytes int64 // reserved from the budget
	retryPending bool
	awaitsSlice  bool
	awaitsDisk   bool
	commits      keyCommits

	// The remaining fields belong to appendStalls.
	fullSince   time.Time // zero unless the look-ahead was full at the last observation
	oldestHead  mq.Seq    // the oldest message for which others wait
	oldestSince time.Time
	fetchedSeq  mq.Seq // the message on disk whose key is fetchedKey
	fetchedKey  string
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

// charge sets the number of a queue's tracked messages in the budget.
func (ko *keyOrders) charge(q *leaderQueue, messages int) {
	ko.budget.Account(budget.MessageKeys).Adjust(&q.keys.chargedBytes, int64(messages)*keyorder.EntryBytes)
}

// isFull reports whether a queue may track no more messages. A queue takes at most half of the budget that
// other queues leave, so one blocked queue does not limit the others to lookAheadMin.
func (ko *keyOrders) isFull(q *leaderQueue) bool {
	w := q.dispatcher.Window()
	if _, bytes := w.Waiting(); bytes >= lookAheadBytes || w.Len() >= tuning.Lower(ko.limits.LookAheadMessages, LookAheadMessages) {
		return true
	}
	account := ko.budget.Account(budget.MessageKeys)
	return w.Len() >= lookAheadMin && int64(w.Len())*keyorder.EntryBytes >= (account.Limit()-account.Used())/2+q.keys.chargedBytes/2
}

// lookAhead examines messages until one can be delivered. It stops early if the look-ahead is full, the slice
// has ended or the next message is on disk; the queue is dispatched again when that changes. The first message
// does not count for the slice, so a queue whose next message is deliverable never waits for other queues.
func (ko *keyOrders) lookAhead(q *leaderQueue, st *queue.Queue) {
	for first := true; ; first = false {
		if _, found := q.dispatcher.Upcoming(st); found {
			return
		}
		seq, ok := q.dispatcher.FirstUnexamined(st)
		if !ok || q.keys.commits.stopLookAhead() {
			return
		}
		if !first {
			if ko.sliceEnded() {
				ko.awaitSlice(q)
				return
			}
			ko.sliceMessages++
		}
		if h, ok := st.Handover(seq); ok && ko.isFinal(h) {
			q.dispatcher.AddUnkeyed(seq) // it is withdrawn
			continue
		}
		if ko.isFull(q) {
			ko.retryLater(q)
			return
		}
		if !ko.bodies.ResidentOrExamine(uint64(q.id), uint64(seq)) {
			q.keys.awaitsDisk = true
			return
		}
		if q.keys.awaitsDisk { // a load begins a slice, because its messages may be evicted before the next one
			q.keys.awaitsDisk, ko.sliceMessages, ko.sliceBytes = false, 0, 0
		}
		c := mustExist(ko.bodies.Peek(uint64(q.id), uint64(seq))).Body
		if !first {
			ko.sliceBytes += len(mq.Content(c).Head())
		}
		if key, ok := format.GroupKey(c, q.rules.GroupHeader, &ko.scratch); ok {
			q.dispatcher.AddKeyed(seq, keyorder.KeyOf(key), len(c))
		} else {
			q.dispatcher.AddUnkeyed(seq)
		}
	}
}

func (ko *keyOrders) sliceEnded() bool {
	return ko.sliceMessages >= ko.withdrawnMax() || ko.sliceBytes >= lookAheadSliceBytes
}

// awaitSlice gives a queue a turn in a later slice; see leader.scheduleSlice.
func (ko *keyOrders) awaitSlice(q *leaderQueue) {
	if !q.keys.awaitsSlice {
		q.keys.awaitsSlice, ko.awaitingSlice = true, append(ko.awaitingSlice, q)
	}
}

// scheduleSlice follows the dispatch of a keyed queue. It sets a timer if a queue waits for the next slice.
func (l *leader) scheduleSlice() {
	ko := l.keyOrders
	if len(ko.awaitingSlice) > 0 && !ko.sliceScheduled {
		ko.sliceScheduled = true
		l.after(0, l.runSlice)
	}
}

// runSlice begins a slice, and dispatches the waiting queues in turn until it ends.
func (l *leader) runSlice() {
	ko := l.keyOrders
	ko.sliceMessages, ko.sliceBytes = 0, 0
	for len(ko.awaitingSlice) > 0 && !ko.sliceEnded() {
		q := ko.awaitingSlice[0]
		ko.awaitingSlice[0], ko.awaitingSlice = nil, ko.awaitingSlice[1:]
		q.keys.awaitsSlice = false
		if l.stillServes(q) {
			l.markDirty(q)
			l.dispatch()
		}
	}
	ko.sliceScheduled = false
	l.scheduleSlice()
}

func (ko *keyOrders) retryLater(q *leaderQueue) {
	if q.keys.retryPending {
		return
	}
	q.keys.retryPending = true
	ko.l.after(lookAheadRetry, func() {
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
	return !more || ko.isFull(q) || q.keys.commits.stopLookAhead()
}

// holdsBack reports whether a queue is keyed, and the removal of a message may make another deliverable. Such
// a removal does not wait to share a log entry.
func (ko *keyOrders) holdsBack(id mq.QueueID) bool {
	q := ko.queues[id]
	if q == nil {
		return false
	}
	waiting, _ := q.dispatcher.Window().Waiting()
	return waiting > 0 || ko.isFull(q)
}

// appendStalls reports a key for each queue whose consumers have credit and get nothing: the key that fills
// most of a full look-ahead, or else one whose oldest message does not leave.
func (ko *keyOrders) appendStalls(all []Stall) []Stall {
	now := time.Now()
	for id, q := range ko.queues {
		k, st := q.keys, ko.state.Queue(id)
		if st == nil || !q.dispatcher.CanDeliver() || !ko.isBlocked(q, st) || k.commits.stopLookAhead() {
			k.fullSince = time.Time{}
			continue
		}
		oldest, largest := q.dispatcher.Window().Blockers()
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
		case !k.fullSince.IsZero() && now.Sub(k.fullSince) >= lookAheadStallTime:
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
