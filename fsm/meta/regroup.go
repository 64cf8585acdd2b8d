package meta

import (
	"iter"
	"strconv"

	"warren/internal/fields"
	"warren/mq"
)

// A durable queue can go to another group, while clients use it. The metadata say that it is
// about to, which gives the attempt a number, and in the end whether it has: whoever says so
// first is right. So the groups, which know nothing of each other, agree on where it is.

// Leaving says that a queue is about to go to another group.
type Leaving struct {
	To      mq.GroupID
	Attempt uint64 // its number: higher than that of any attempt before
}

type (
	// QueueLeave has a queue begin to go to another group, from whichever group it is in. It may
	// be said twice. See Current.LeaveOp.
	QueueLeave struct {
		ID mq.QueueID
		To mq.GroupID
	}
	// QueueRegroup ends an attempt: the queue is where it was to go, or with Stays where it
	// was. The result's Value is whether that was still open.
	QueueRegroup struct {
		ID      mq.QueueID
		Attempt uint64
		Stays   bool
	}
)

func (QueueLeave) code() opcode   { return opQueueLeave }
func (QueueRegroup) code() opcode { return opQueueRelocate }

func (o QueueLeave) appendTo(dst []byte) []byte {
	return fields.AppendUint(fields.AppendUint(dst, uint64(o.ID)), uint64(o.To))
}

func (o QueueRegroup) appendTo(dst []byte) []byte {
	return appendFlags(fields.AppendUint(fields.AppendUint(dst, uint64(o.ID)), o.Attempt), o.Stays)
}

func (d *decoder) queueRelocate() QueueRegroup {
	o := QueueRegroup{ID: d.queueID(), Attempt: d.Uint()}
	d.flags(&o.Stays)
	return o
}

// AttemptedAt is the metadata index at which an attempt began: a View that is as new knows of it.
func AttemptedAt(attempt uint64) uint64 { return attempt >> 12 }

// LeavingOf goes through the queues that are about to leave a group.
func (v *View) LeavingOf(g mq.GroupID) iter.Seq[*Queue] { return queuesOf(&v.leaving, g) }

// AnyLeaving reports whether any queue is about to leave its group.
func (v *View) AnyLeaving() bool {
	for _, g := range v.Groups() {
		for range v.LeavingOf(g.ID) {
			return true
		}
	}
	return false
}

const (
	// spreadSetting has the last order of an operator to spread queues over groups.
	spreadSetting = "spread_queues"
	// spreadPendingSetting exists until an order is carried out. Older builds neither set nor read it.
	spreadPendingSetting = "spread_queues_pending"
)

// OrderSpread are the operations that have the metadata leader spread queues evenly over groups.
func (v *View) OrderSpread() []Op {
	return []Op{SettingPut{Name: spreadSetting, Value: strconv.FormatUint(v.index, 10)}, SettingPut{Name: spreadPendingSetting, Value: "1"}}
}

// SpreadPending reports whether such an order is not carried out yet.
func (v *View) SpreadPending() bool {
	_, ok := v.Setting(spreadPendingSetting)
	return ok
}

// SpreadDone is the operation that notes that it is.
func SpreadDone() Op { return SettingDelete{Name: spreadPendingSetting} }

// SpreadOrder names the last such order, "" if there was none.
func (v *View) SpreadOrder() string {
	order, _ := v.Setting(spreadSetting)
	return order
}

func (s *State) queueLeave(op QueueLeave) Result {
	q := s.queueByID(op.ID)
	switch {
	case q == nil:
		return errResult(mq.Errorf(mq.NotFound, "queue was deleted"))
	case q.Owner != 0 || q.Role != ClientQueue:
		return errResult(mq.Errorf(mq.PreconditionFailed, "queue '%s' in vhost '%s' is not replicated: only durable queues belong to a group", q.Name, q.VHost))
	case q.IsStream():
		return errResult(q.NotForStreams(mq.PreconditionFailed, "moving to another group"))
	case q.Leaving != nil && q.Leaving.To == op.To:
		return Result{}
	case q.Leaving != nil:
		return errResult(mq.Errorf(mq.PreconditionFailed, "queue '%s' in vhost '%s' is already being moved to group %d", q.Name, q.VHost, uint64(q.Leaving.To)))
	case q.Group == op.To:
		return errResult(mq.Errorf(mq.PreconditionFailed, "queue '%s' in vhost '%s' is already in group %d", q.Name, q.VHost, uint64(op.To)))
	}
	if err := s.checkPlacement(op.To, 0, false); err != nil {
		return errResult(err)
	}
	next := *q
	next.Leaving = &Leaving{op.To, s.stamp}
	s.indexQueue(&next)
	return Result{}
}

func (s *State) queueRelocate(op QueueRegroup) Result {
	q := s.queueByID(op.ID)
	if q == nil || q.Leaving == nil || q.Leaving.Attempt != op.Attempt {
		return Result{Value: false}
	}
	s.leaving.Delete(s.edit, numberedQueue{group: q.Group, id: q.ID})
	next := *q
	next.Leaving = nil
	if !op.Stays {
		s.queueGroups.Delete(s.edit, numberedQueue{group: q.Group, id: q.ID})
		next.Group, next.Arrived = q.Leaving.To, s.index
	}
	s.indexQueue(&next)
	s.emit(QueueRegrouped{Queue: &next, From: q.Group, To: q.Leaving.To, Attempt: op.Attempt})
	return Result{Value: true}
}

func (s *State) queueByID(id mq.QueueID) *Queue {
	q, _ := s.queueIDs.Find(numberedQueue{id: id})
	return q.queue
}

// The leader of a group decides to move or delete a queue by a Current, but the metadata can change
// before the operation is committed. So the operation names the state that the decision rests on,
// and changes nothing in any other. That is safe to replicate because it reads the metadata alone.

// Expected names one stay of a queue in a group.
type Expected struct {
	ID      mq.QueueID
	Group   mq.GroupID
	Arrived uint64 // see Queue.Arrived
}

type (
	// QueueLeaveIf is QueueLeave for a queue that is where it is expected. Otherwise the
	// result's Value is false.
	QueueLeaveIf struct {
		Expected
		To mq.GroupID
	}
	// QueueDeleteIf deletes a queue that is where it is expected, whose arguments and policies
	// give it this x-expires, -1 for none, and that has not been declared since. The result's
	// Value is whether it did.
	QueueDeleteIf struct {
		Expected
		ExpiresMs  int64
		Redeclared uint64 // see Queue.Redeclared; 0 below LevelRedeclare
	}
)

// LeaveOp is the operation that begins the move of a queue of this View. Below LevelExpectations
// it cannot name the source group, so the proposer must check Queue.Group once it is applied.
func (c Current) LeaveOp(q *Queue, to mq.GroupID) Op {
	if c.view.Level() < LevelExpectations {
		return QueueLeave{ID: q.ID, To: to}
	}
	return QueueLeaveIf{q.expected(), to}
}

// DeleteOp is the operation by which a group's leader deletes a queue of this View.
func (c Current) DeleteOp(q *Queue) Op {
	if c.view.Level() < LevelExpectations {
		return QueueDelete{IfID: q.ID}
	}
	return QueueDeleteIf{q.expected(), q.expiresMs(), q.Redeclared}
}

func (q *Queue) expected() Expected { return Expected{q.ID, q.Group, q.Arrived} }

func (q *Queue) expiresMs() int64 {
	if ms, ok := q.Effective().Int("x-expires"); ok {
		return ms
	}
	return -1
}

func (QueueLeaveIf) code() opcode { return opQueueLeaveIf }

func (o QueueDeleteIf) code() opcode {
	if o.Redeclared != 0 {
		return opDeleteRedeclared
	}
	return opQueueDeleteIf
}

func (o QueueLeaveIf) appendTo(dst []byte) []byte {
	return fields.AppendUint(appendExpected(dst, o.Expected), uint64(o.To))
}

func (o QueueDeleteIf) appendTo(dst []byte) []byte {
	dst = fields.AppendInt(appendExpected(dst, o.Expected), o.ExpiresMs)
	if o.Redeclared != 0 {
		dst = fields.AppendUint(dst, o.Redeclared)
	}
	return dst
}

func appendExpected(dst []byte, e Expected) []byte {
	return fields.AppendUint(fields.AppendUint(fields.AppendUint(dst, uint64(e.ID)), uint64(e.Group)), e.Arrived)
}

func (d *decoder) expected() Expected {
	return Expected{ID: d.queueID(), Group: mq.GroupID(d.Uint()), Arrived: d.Uint()}
}

func (s *State) queueLeaveIf(op QueueLeaveIf) Result {
	if q := s.queueByID(op.ID); q == nil || q.expected() != op.Expected {
		return Result{Value: false}
	}
	return s.queueLeave(QueueLeave{ID: op.ID, To: op.To})
}

func (s *State) queueDeleteIf(op QueueDeleteIf) Result {
	if q := s.queueByID(op.ID); q == nil || q.expected() != op.Expected || q.expiresMs() != op.ExpiresMs || q.Redeclared != op.Redeclared {
		return Result{Value: false}
	}
	return s.queueDelete(QueueDelete{IfID: op.ID})
}
