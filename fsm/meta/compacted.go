package meta

import (
	"iter"

	"warren/internal/fields"
	"warren/mq"
)

// CompactedQueueDeclare creates an internal queue with RoleCompacted, unless it exists. The queue is deleted with its
// vhost.
type CompactedQueueDeclare struct {
	VHost, Name string
	Group       mq.GroupID
}

func (CompactedQueueDeclare) code() opcode { return opCompactedDeclare }

func (o CompactedQueueDeclare) layout(c *fields.Codec) Op {
	c.Text(&o.VHost, &o.Name)
	c.Uint(&o.Group)
	return o
}

func (s *State) compactedQueueDeclare(op CompactedQueueDeclare) Result {
	if _, ok := s.vhosts.get([]byte(op.VHost)); !ok {
		return errResult(NoVHost(op.VHost))
	}
	if _, ok := s.compactedQueues.get(nameKey(op.VHost, op.Name)); ok {
		return Result{Value: false}
	}
	if err := s.checkPlacement(op.Group, 0, false); err != nil {
		return errResult(err)
	}
	q := &Queue{ID: mq.QueueID(s.opSerial), VHost: op.VHost, Name: op.Name, Durable: true, Group: op.Group, Role: RoleCompacted}
	s.indexQueue(q)
	s.emit(QueueCreated{q})
	return Result{Value: true}
}

// CompactedQueue returns a compacted queue, or nil.
func (v *View) CompactedQueue(vhost, name string) *Queue {
	return findRecord(v.compactedQueues, nameKey(vhost, name))
}

// CompactedQueues iterates over the compacted queues of all vhosts.
func (v *View) CompactedQueues() iter.Seq[*Queue] { return valuesOf(&v.compactedQueues, nil) }
