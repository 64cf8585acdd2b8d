package meta

import (
	"slices"

	"warren/internal/fields"
	"warren/mq"
)

// FanoutDeclare creates a queue with RoleFanout, unless it exists. That is an in-memory queue that takes an exchange's
// messages to the transient MQTT sessions of one node. It has the name of the exchange, and ends with the exchange or
// with its owner. The result's Value is a Declared.
type FanoutDeclare struct {
	VHost, Exchange string
	Owner           mq.IncarnationID
}

func (FanoutDeclare) code() opcode { return opFanoutDeclare }

func (o FanoutDeclare) layout(c *fields.Codec) Op {
	c.Text(&o.VHost, &o.Exchange)
	c.Uint(&o.Owner)
	return o
}

// FanoutQueues returns the exchange's queues with RoleFanout, oldest first. The caller must not change the slice.
func (x *Exchange) FanoutQueues() []*Queue { return x.fanoutQueues }

func (s *State) fanoutDeclare(op FanoutDeclare) Result {
	x, ok := s.exchanges.get(nameKey(op.VHost, op.Exchange))
	if !ok {
		return errResult(NoExchange(op.VHost, op.Exchange))
	}
	if i := slices.IndexFunc(x.fanoutQueues, func(q *Queue) bool { return q.Owner == op.Owner }); i >= 0 {
		return Result{Value: Declared{Queue: x.fanoutQueues[i]}}
	}
	q := &Queue{ID: mq.QueueID(s.opSerial), VHost: op.VHost, Name: op.Exchange, Group: mq.LocalGroup(op.Owner), Owner: op.Owner, Role: RoleFanout}
	if err := s.checkPlacement(q.Group, q.Owner, false); err != nil {
		return errResult(err)
	}
	s.indexQueue(q)
	s.emit(QueueCreated{q})
	return Result{Value: Declared{Queue: q, Created: true}}
}

// listFanoutQueue adds q to the record of its exchange, or removes it. The record is replaced, so cached routes
// through the exchange are dropped.
func (s *State) listFanoutQueue(q *Queue, present bool) {
	x := s.mutableExchange(q.VHost, q.Name)
	if x == nil {
		return
	}
	x.fanoutQueues = slices.DeleteFunc(slices.Clone(x.fanoutQueues), func(other *Queue) bool { return other.ID == q.ID })
	if present {
		x.fanoutQueues = append(x.fanoutQueues, q)
	}
}

// queueKey returns the key of q in its nameTable. Fan-out queues share their names, so they are kept by ID under
// the empty vhost, which cannot exist.
func queueKey(q *Queue) []byte {
	if q.Role == RoleFanout {
		return append(vhostPrefix(""), numberKey(uint64(q.ID))...)
	}
	return nameKey(q.VHost, q.Name)
}
