package queue

import (
	"warren/internal/fields"
	"warren/mq"
)

// A scheduled message has no expiry yet, so a client's queue stores its due time in that place, as a negative number. Logs,
// snapshots, moves, backups, the trash and standbys therefore carry it like any message.
//
// The only other state is that of a recurring message. Its Note counts the steps that it has taken, and has its next due time.

// ScheduledFor returns the stored expiry of a message that is due at a time after 1970.
func ScheduledFor(dueMs int64) (expiryMs int64) { return ExpiresAtOnce - dueMs }

// ScheduledTime is the inverse of ScheduledFor. It returns 0 for a message that is not scheduled.
func ScheduledTime(expiryMs int64) (dueMs int64) { return max(0, ExpiresAtOnce-expiryMs) }

// Recurrence is one step of a recurring message.
type Recurrence struct {
	Queue  mq.QueueID
	Seq    mq.Seq
	Step   uint32 // from 1
	NextMs int64
	// Occurrence is enqueued, unless it has no content.
	Occurrence mq.Stored
}

// AppendRecurrence appends a step of a recurring message.
//
// One part enqueues the occurrence and records the step, and a step that is already recorded has no effect. Each occurrence
// is therefore enqueued once, whichever leaders propose it, and however often.
func AppendRecurrence(dst []byte, r Recurrence) []byte { return appendOp(dst, partRecurrence, &r) }

func (r *Recurrence) layout(c *fields.Codec) {
	c.Uint(&r.Queue)
	c.Uint(&r.Seq)
	c.Uint(&r.Step)
	c.UpTo(dueTimeMax, &r.NextMs)

	m := &r.Occurrence
	c.Byte(&m.Flags)
	c.Byte(&m.Priority)
	c.Int(&m.ExpiryMs)
	c.Bytes(&m.Content)

	_, isMessage := mq.ParseContent(m.Content)
	c.Require(isMessage || len(m.Content) == 0)
}

func (s *State) recur(r *Recurrence, fx *Effects) {
	q := s.mutableQueue(r.Queue)
	if q == nil || s.streamMode || !q.Live(r.Seq) || r.Step <= q.Note(r.Seq).Acquired {
		return
	}
	q.countReturn(Returned{Queue: q.id, Seq: r.Seq, Acquired: r.Step, DueMs: r.NextMs}, true, fx)

	if m := &r.Occurrence; len(m.Content) > 0 {
		e := enqueue{content: m.Content, flags: m.Flags, priority: m.Priority, expiryMs: m.ExpiryMs}
		fx.flushIfPriorityChanges(&e)
		s.enqueue(q.id, 0, &e, nil, false, fx)
	}
}
