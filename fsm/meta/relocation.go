package meta

import (
	"iter"
	"strconv"

	"warren/internal/cow"
	"warren/internal/fields"
	"warren/mq"
)

// A durable queue can be relocated to another group while clients use it. The metadata records the start of
// an attempt, which gives it a number, and then its outcome. The first outcome to be logged wins. The two
// groups therefore agree on the queue's location without knowing each other's state.
//
// A transient queue that is not exclusive can be relocated to the in-memory group of
// another incarnation, which becomes its Owner. Group and Owner change in one step, and only while that
// incarnation is live. The queue is therefore always in the group of a live incarnation, and is deleted when
// that one ends.
//
// Such a queue can also be relocated to a Raft group. The same step makes it durable, so no View
// has a durable queue whose messages are only in memory, and it keeps the transient declaration as a former one.

// Leaving describes a queue's pending relocation: the target group and the number of the attempt.
type Leaving struct {
	To      mq.GroupID
	Attempt uint64 // higher than that of any earlier attempt
}

type (
	// QueueLeave begins relocating a queue from its current group to the group To. It is idempotent. See
	// Current.LeaveOp.
	QueueLeave struct {
		ID mq.QueueID
		To mq.GroupID
	}
	// QueueRelocate ends an attempt. The queue moves to the target group or, with Abort, stays in its group.
	// It also stays if the target is the group of an incarnation that has ended.
	// The result's Value is whether the attempt was still pending.
	QueueRelocate struct {
		ID      mq.QueueID
		Attempt uint64
		Abort   bool
	}
)

func (QueueLeave) code() opcode    { return opQueueLeave }
func (QueueRelocate) code() opcode { return opQueueRelocate }

func (o QueueLeave) layout(c *fields.Codec) Op {
	c.Uint(&o.ID)
	c.Uint(&o.To)
	return o
}

func (o QueueRelocate) layout(c *fields.Codec) Op {
	c.Uint(&o.ID)
	c.Uint(&o.Attempt)
	c.Flags(&o.Abort)
	return o
}

// AttemptedAt returns the metadata index at which an attempt began.
func AttemptedAt(attempt uint64) uint64 { return attempt >> 12 }

// RelocatingQueuesOf iterates over the queues of a group that have a pending relocation.
func (v *View) RelocatingQueuesOf(g mq.GroupID) iter.Seq[*Queue] {
	return queuesOf(&v.relocatingQueues, g)
}

// HasPendingRelocation reports whether the relocation of any durable queue is pending.
func (v *View) HasPendingRelocation() bool {
	for _, g := range v.Groups() {
		for range v.RelocatingQueuesOf(g.ID) {
			return true
		}
	}
	return false
}

const (
	// spreadSetting identifies the latest operator request to spread queues over groups.
	spreadSetting = "spread_queues"
	// spreadPendingSetting exists until that request is complete.
	spreadPendingSetting = "spread_queues_pending"
)

// RequestSpread returns the operations that ask the metadata leader to rebalance the queues evenly over the
// groups.
func (v *View) RequestSpread() []Op {
	return []Op{SettingPut{Name: spreadSetting, Value: strconv.FormatUint(v.index, 10)}, SettingPut{Name: spreadPendingSetting, Value: "1"}}
}

// SpreadPending reports whether a spread request is incomplete.
func (v *View) SpreadPending() bool {
	_, ok := v.Setting(spreadPendingSetting)
	return ok
}

// MarkSpreadDone returns the operation that marks the spread request as complete.
func MarkSpreadDone() Op { return SettingDelete{Name: spreadPendingSetting} }

// SpreadRequestID returns the ID of the latest spread request, or "".
func (v *View) SpreadRequestID() string {
	requestID, _ := v.Setting(spreadSetting)
	return requestID
}

func (s *State) queueLeave(op QueueLeave) Result {
	q := s.queueByID(op.ID)
	switch {
	case q == nil:
		return errResult(mq.Errorf(mq.NotFound, "queue was deleted"))
	case q.Owner != 0 && (q.Exclusive || !s.relocatesTransientQueues()) || q.Role != ClientQueue:
		return errResult(mq.Errorf(mq.PreconditionFailed, "queue '%s' in vhost '%s' is not replicated: only durable queues belong to a group", q.Name, q.VHost))
	case q.IsStream():
		return errResult(q.StreamUnsupportedError(mq.PreconditionFailed, "moving to another group"))
	case q.Leaving != nil && q.Leaving.To == op.To:
		return Result{}
	case q.Leaving != nil:
		return errResult(mq.Errorf(mq.PreconditionFailed, "queue '%s' in vhost '%s' is already being moved to group %d", q.Name, q.VHost, uint64(q.Leaving.To)))
	case q.Group == op.To:
		return errResult(mq.Errorf(mq.PreconditionFailed, "queue '%s' in vhost '%s' is already in group %d", q.Name, q.VHost, uint64(op.To)))
	}
	if err := s.checkDestination(q, op.To); err != nil {
		return errResult(err)
	}
	next := *q
	next.Leaving = &Leaving{op.To, s.opSerial}
	s.indexQueue(&next)
	return Result{}
}

// checkDestination verifies that a group exists, and is in memory only if q is transient.
func (s *State) checkDestination(q *Queue, to mq.GroupID) *mq.Error {
	owner := q.Owner
	switch incarnation, local := to.Local(); {
	case local && owner != 0:
		owner = incarnation
	case !local && s.makesQueuesDurable():
		owner = 0
	}
	return s.checkPlacement(to, owner, false)
}

func (s *State) queueRelocate(op QueueRelocate) Result {
	q := s.queueByID(op.ID)
	if q == nil || q.Leaving == nil || q.Leaving.Attempt != op.Attempt {
		return Result{Value: false}
	}
	cow.Of(&s.relocatingQueues).Delete(s.edit, queueSetItem{group: q.Group, id: q.ID})
	next := *q
	next.Leaving = nil
	owner, transient := q.Leaving.To.Local()
	if !op.Abort && (!transient || s.checkDestination(q, q.Leaving.To) == nil) {
		cow.Of(&s.queueGroups).Delete(s.edit, queueSetItem{group: q.Group, id: q.ID})
		next.Group, next.Arrived = q.Leaving.To, s.index
		if transient {
			next.Owner = owner
		} else if q.Owner != 0 {
			next.Owner, next.Durable = 0, true
			next.Former = q.FormerAfterChange(&next, s.nowMs, s.level())
		}
	}
	s.indexQueue(&next)
	s.emit(QueueRelocated{Queue: &next, From: q.Group, To: q.Leaving.To, Attempt: op.Attempt})
	return Result{Value: true}
}

func (s *State) queueByID(id mq.QueueID) *Queue {
	q, _ := cow.Of(&s.queueIDs).Find(queueSetItem{id: id})
	return q.queue
}

// A group's leader decides to relocate or delete a queue based on a Current, but the metadata can change
// before the operation commits. The operation therefore carries the assumptions of the decision, and has no
// effect if they no longer hold. The check reads only the metadata, so it is deterministic.

// Expected is the location that an operation expects a queue to have. Arrived distinguishes a queue that has
// stayed in Group from one that has left and returned.
type Expected struct {
	ID      mq.QueueID
	Group   mq.GroupID
	Arrived uint64 // see Queue.Arrived
}

// QueueLeaveIf is a QueueLeave that applies only if the queue matches Expected. Otherwise the result's Value is false.
type QueueLeaveIf struct {
	Expected
	To mq.GroupID
}

// LeaveOp returns the operation that begins relocating q, a queue of this View.
func (c Current) LeaveOp(q *Queue, to mq.GroupID) Op {
	return QueueLeaveIf{q.location(), to}
}

func (q *Queue) location() Expected { return Expected{q.ID, q.Group, q.Arrived} }

func (QueueLeaveIf) code() opcode { return opQueueLeaveIf }

func (o QueueLeaveIf) layout(c *fields.Codec) Op {
	o.Expected.layout(c)
	c.Uint(&o.To)
	return o
}

func (e *Expected) layout(c *fields.Codec) {
	c.Uint(&e.ID)
	c.Uint(&e.Group)
	c.Uint(&e.Arrived)
}

func (s *State) queueLeaveIf(op QueueLeaveIf) Result {
	if q := s.queueByID(op.ID); q == nil || q.location() != op.Expected {
		return Result{Value: false}
	}
	return s.queueLeave(QueueLeave{ID: op.ID, To: op.To})
}
