package shard

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"time"

	"warren/broker/route/address"
	"warren/broker/shard/proposer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/schedule"
	"warren/storage/segment"
)

// A scheduled message waits in its queue, or in that of a delayed exchange, until it is due. The leader then hands it over
// like a dead letter, so it arrives once, and as if it were published then. A recurring message stays, and each of its
// occurrences is a scheduled message that is due at once.
//
// A message replaces the scheduled one with its ID. That follows from the stored messages alone, so each leader reaches the
// same result. It is safe against a crash, because a leader releases nothing before it has read all IDs, and leaves the newer
// message alone until the removal of the older is committed. A queue has one such proposal at a time, because the log may
// refuse one and take the next.

const (
	// changesBytesMax ends a proposal.
	changesBytesMax = 256 << 10
	// recurrenceRetry is how often a recurring message is looked at again while its queue cannot take an occurrence.
	recurrenceRetry = 200 * time.Millisecond
)

type schedules struct{ featureBase }

// queueSchedule describes the scheduled messages of a queue.
type queueSchedule struct {
	due         timetable
	isScanned   bool   // due has the messages of earlier terms, so all others are ordinary ones
	unread      mq.Seq // the headers of the messages before it have been read
	isRead      bool   // so have all others
	byID        map[scheduleID]shortSeq
	recurring   map[mq.Seq]*recurringMessage
	occurrences map[scheduleID]mq.Seq // the latest of each ID

	postponed []timedMessage // recurring messages that are due; a timer is set unless it is empty

	changes      []byte // parts of the log that are not proposed yet
	isCommitting bool
	committed    mq.Seq // what the messages before it have replaced is gone from the log
}

// An entry of queueSchedule.byID takes 16 bytes. Among a million IDs, two have the same hash once in 10^12 times.
type (
	scheduleID [10]byte
	shortSeq   [6]byte
)

func hashID(id string) scheduleID {
	sum := sha256.Sum256([]byte(id))
	return scheduleID(sum[:])
}

func shorten(seq mq.Seq) shortSeq {
	return shortSeq(binary.LittleEndian.AppendUint64(make([]byte, 0, 8), uint64(seq)))
}

func (s shortSeq) seq() mq.Seq { return mq.Seq(binary.LittleEndian.Uint64(append(s[:], 0, 0))) }

// recurringMessage includes the steps that are proposed.
type recurringMessage struct {
	*schedule.Recurrence
	dueMs int64
	step  uint32
	id    scheduleID
}

func newQueueSchedule() *queueSchedule {
	return &queueSchedule{byID: map[scheduleID]shortSeq{}, recurring: map[mq.Seq]*recurringMessage{}, occurrences: map[scheduleID]mq.Seq{}}
}

// awaitsSchedule reports whether a queue has messages of which the leader cannot tell yet whether they are scheduled.
func (q *leaderQueue) awaitsSchedule() bool { return q.schedule != nil && !q.schedule.isScanned }

// hasReadSchedule reports whether all replacements and cancellations have had their effect.
func (q *leaderQueue) hasReadSchedule() bool { return q.schedule == nil || q.schedule.isRead }

// dueTimeOf returns when a message with a stored expiry is due, or 0 if it is not scheduled.
func (q *leaderQueue) dueTimeOf(expiryMs int64) int64 {
	if q.rec.Role == meta.RoleDelayed {
		return max(1, expiryMs)
	}
	return queue.ScheduledTime(expiryMs)
}

// expiryFor is the inverse of dueTimeOf.
func (q *leaderQueue) expiryFor(dueMs int64) int64 {
	if q.rec.Role == meta.RoleDelayed {
		return dueMs
	}
	return queue.ScheduledFor(dueMs)
}

func (c *core) nextWithSchedule(id mq.QueueID, from mq.Seq) (mq.Seq, bool) {
	seq, ok := c.bodies.NextFlagged(segment.QueuedMessages, uint64(id), uint64(from), queue.Scheduled)
	return mq.Seq(seq), ok
}

// inherit finds the scheduled messages of a new leaderQueue.
func (sd *schedules) inherit(q *leaderQueue) {
	if !q.rec.MayHaveScheduled() || !sd.bodies.MayExpire(uint64(q.id)) {
		return
	}
	if _, isFlagged := sd.nextWithSchedule(q.id, 1); !isFlagged && q.rec.Role == meta.ClientQueue {
		return
	}

	q.schedule = newQueueSchedule()
	sd.l.scanBodies(q, func(seq mq.Seq, r *segment.Record) { q.addIfScheduled(seq, r.ExpiryMs) }, &q.schedule.isScanned)
	sd.l.markDirty(q)
}

// addIfScheduled is called for each message that has a stored expiry.
func (q *leaderQueue) addIfScheduled(seq mq.Seq, expiryMs int64) (isScheduled bool) {
	dueMs := q.dueTimeOf(expiryMs)
	if dueMs == 0 {
		return false
	}

	if q.schedule == nil {
		q.schedule = newQueueSchedule()
		q.schedule.isScanned, q.schedule.unread, q.schedule.committed = true, seq, seq
	}
	if q.dispatcher.Schedule(seq) {
		q.schedule.due.add(seq, dueMs)
		q.schedule.isRead = false
	}
	return true
}

func (q *leaderQueue) isStaleInSchedule(m timedMessage) bool {
	r := q.schedule.recurring[m.seq]
	return !q.dispatcher.IsScheduled(m.seq) || r != nil && r.dueMs != m.atMs
}

// advance replaces, cancels and releases the scheduled messages of a queue that has some.
func (sd *schedules) advance(q *leaderQueue, st *queue.Queue) {
	s := q.schedule
	if s.isScanned && !s.isRead && !s.isCommitting {
		sd.readHeaders(q, st)
	}
	if len(s.changes) == 0 && !s.isCommitting {
		s.committed = s.unread
	}

	nextMs := int64(0) // otherwise a scan, a read or a commit dispatches the queue again
	if s.isRead && !s.isCommitting {
		nextMs = sd.releaseDue(q, st)
		q.compactSchedule(st)
	}
	sd.l.expiries.watch(q, scheduleTime, nextMs)
	sd.proposeChanges(q)

	sd.l.retryListings(q)
	if s.isRead && !s.isCommitting && q.dispatcher.Scheduled() == 0 && q.dispatcher.Withdrawn() == 0 {
		q.schedule = nil
	}
}

func (sd *schedules) proposeChanges(q *leaderQueue) {
	s, unread := q.schedule, q.schedule.unread
	if len(s.changes) == 0 {
		return
	}

	ops := s.changes
	s.changes, s.isCommitting = nil, true
	sd.l.proposer.Add(proposer.Part{Ops: ops, Own: true, Applied: func() {
		s.isCommitting, s.committed = false, unread
		sd.l.after(0, func() { sd.l.markDirtyByID(q.id) })
	}})
}

func (sd *schedules) readHeaders(q *leaderQueue, st *queue.Queue) {
	s := q.schedule
	next := func() (mq.Seq, bool) {
		seq, ok := sd.nextWithSchedule(q.id, s.unread)
		for ok && !q.dispatcher.IsScheduled(seq) && !q.dispatcher.IsWithdrawn(seq) {
			s.unread = seq + 1
			seq, ok = sd.nextWithSchedule(q.id, s.unread)
		}
		return seq, ok
	}

	s.isRead = sd.l.examiner.examine(q, next, func(seq mq.Seq, r segment.Record) {
		s.unread = seq + 1
		if q.dispatcher.IsScheduled(seq) {
			sd.applyRequest(q, st, seq, r)
		} else { // an earlier leader has released it
			s.noteIfOccurrence(seq, r.Body, q.dueTimeOf(r.ExpiryMs))
		}
	})
	if s.isRead {
		s.unread = st.Last() + 1
	}
}

// applyRequest does what the headers of a scheduled message ask for.
func (sd *schedules) applyRequest(q *leaderQueue, st *queue.Queue, seq mq.Seq, r segment.Record) {
	s, dueMs := q.schedule, q.dueTimeOf(r.ExpiryMs)
	request, _ := schedule.Read(r.Body, "") // its publisher's node has checked it
	if request.ID == "" {
		s.noteIfOccurrence(seq, r.Body, dueMs)
		return
	}

	id := hashID(request.ID)
	older := s.byID[id].seq()
	hasOlder := q.dispatcher.IsScheduled(older)

	// What returns from the trash or a backup replaces nothing, because its age is unknown.
	hasReturned := r.Flags&queue.Undone != 0
	switch {
	case hasReturned && request.Cancels:
		hasOlder = hasOlder && (undoneMessages{sd.core, q.id}).Has(older)
	case hasReturned && hasOlder:
		q.unschedule(seq)
		return
	}

	if request.Recurrence != nil {
		m := &recurringMessage{Recurrence: request.Recurrence, id: id, dueMs: cmp.Or(st.DueTime(seq), dueMs), step: st.Note(seq).Acquired}

		// Declaring a schedule again must neither repeat an occurrence, nor postpone one.
		if before := s.recurring[older]; hasOlder && before != nil && before.String() == m.String() {
			s.changes = queue.AppendRecurrence(s.changes, m.advanceTo(q, seq, before.dueMs))
		} else {
			s.due.add(seq, m.dueMs)
		}
		s.recurring[seq] = m
	}

	if hasOlder {
		q.unschedule(older)
	}
	if request.Cancels {
		q.unschedule(seq)
	} else {
		s.byID[id] = shorten(seq)
	}
}

func (s *queueSchedule) noteIfOccurrence(seq mq.Seq, c mq.Content, dueMs int64) {
	if id := schedule.OccurrenceID(c, dueMs); id != "" {
		s.occurrences[hashID(id)] = seq
	}
}

func (q *leaderQueue) unschedule(seq mq.Seq) {
	q.dispatcher.Withdraw(seq)
	delete(q.schedule.recurring, seq)
	q.schedule.changes = queue.AppendRemove(q.schedule.changes, q.id, seq, seq, mq.Moved)
}

// advanceTo sets the next due time, and returns that step for the log.
func (m *recurringMessage) advanceTo(q *leaderQueue, seq mq.Seq, dueMs int64) queue.Recurrence {
	m.dueMs, m.step = dueMs, m.step+1
	q.schedule.due.add(seq, dueMs)
	return queue.Recurrence{Queue: q.id, Seq: seq, Step: m.step, NextMs: dueMs}
}

// releaseDue returns when it must be called again, or 0 if a commit or a read will dispatch the queue.
func (sd *schedules) releaseDue(q *leaderQueue, st *queue.Queue) (nextMs int64) {
	s, nowMs := q.schedule, sd.nowMs()

	var released []mq.Seq
	defer func() { sd.release(q, released) }()

	for len(s.due) > 0 {
		next := s.due[0]
		m := s.recurring[next.seq]
		switch {
		case q.isStaleInSchedule(next):
			s.due.removeFirst()
		case next.atMs > nowMs:
			return next.atMs
		case sd.l.exits.isThrottled(q), next.seq >= s.committed:
			return 0
		case m == nil:
			s.due.removeFirst()
			q.dispatcher.Withdraw(next.seq)
			released = append(released, next.seq)
		case sd.isCongested(q, st, m): // as after an outage, one late occurrence follows
			s.due.removeFirst()
			sd.postpone(q, next)
		case len(s.changes) >= changesBytesMax, !sd.bodies.ResidentOrFetch(uint64(q.id), uint64(next.seq)):
			return 0
		default:
			s.due.removeFirst()
			sd.recur(q, next.seq, m.dueMs, m.NextMs(m.dueMs, nowMs))
		}
	}
	return 0
}

// release hands over withdrawn messages, in the given order. No policy affects that.
func (sd *schedules) release(q *leaderQueue, seqs []mq.Seq) {
	for len(seqs) > 0 {
		n := 1
		for n < len(seqs) && seqs[n] > seqs[n-1] {
			n++
		}
		sd.l.sender.Send(q.id, address.Delay(q.rec), seqs[:n:n])
		seqs = seqs[n:]
	}
}

// isCongested reports whether an occurrence would have to wait for its queue. Those of a full one must not pile up.
func (sd *schedules) isCongested(q *leaderQueue, st *queue.Queue, m *recurringMessage) bool {
	return st.Live(q.schedule.occurrences[m.id]) || sd.blocked != nil && sd.blocked.Blocks(q.id)
}

// postpone returns an item to the schedule after a while, so that it does not hold up the others.
func (sd *schedules) postpone(q *leaderQueue, m timedMessage) {
	s := q.schedule
	if s.postponed = append(s.postponed, m); len(s.postponed) > 1 {
		return
	}

	sd.l.after(recurrenceRetry, func() {
		for _, m := range s.postponed {
			s.due.add(m.seq, m.atMs)
		}
		if s.postponed = nil; sd.l.stillServes(q) {
			sd.l.markDirty(q)
		}
	})
}

// recur adds an occurrence of a recurring message, which must be in memory, to the changes, and sets its next due time.
func (sd *schedules) recur(q *leaderQueue, seq mq.Seq, dueMs, nextMs int64) {
	s, r := q.schedule, mustExist(sd.bodies.Peek(uint64(q.id), uint64(seq)))

	step := s.recurring[seq].advanceTo(q, seq, nextMs)
	step.Occurrence = mq.Stored{
		Flags:    r.Flags &^ queue.Undone,
		Priority: r.Priority,
		ExpiryMs: q.expiryFor(dueMs),
		Content:  schedule.Delivered(r.Body, dueMs),
	}

	s.changes = queue.AppendRecurrence(s.changes, step)
}

// compactSchedule forgets the messages that are no longer scheduled, once they outnumber the others.
func (q *leaderQueue) compactSchedule(st *queue.Queue) {
	s, n := q.schedule, q.dispatcher.Scheduled()
	s.due.compact(2*n, q.isStaleInSchedule) // a recurring message can have two items

	if len(s.byID) > 2*n+timetableSlack {
		maps.DeleteFunc(s.byID, func(_ scheduleID, m shortSeq) bool { return !q.dispatcher.IsScheduled(m.seq()) })
		maps.DeleteFunc(s.recurring, func(seq mq.Seq, _ *recurringMessage) bool { return !q.dispatcher.IsScheduled(seq) })
	}
	if len(s.occurrences) > 2*(n+q.dispatcher.Withdrawn())+timetableSlack {
		maps.DeleteFunc(s.occurrences, func(_ scheduleID, seq mq.Seq) bool { return !st.Live(seq) })
	}
}
