package meta

import (
	"iter"

	"warren/internal/fields"
	"warren/mq"
)

// Role is the purpose of an internal queue, which is created and deleted with the exchange of the same name.
// It has an ID and a group like any queue, but clients cannot access it: it is not listed among the vhost's
// queues, and has no bindings.
type Role uint8

// The values of Role.
const (
	ClientQueue       Role = iota // not internal
	RoleDelayed                   // holds messages until their delay ends (x-delayed-message)
	RoleRecentHistory             // holds copies of the latest messages (x-recent-history)
	RoleDeduplication             // holds no messages; its ID identifies the exchange's keys (x-message-deduplication)
	RoleCompacted                 // belongs to its vhost instead of an exchange; see CompactedQueueDeclare
	RoleFanout                    // one of several for an exchange; see FanoutDeclare
)

// ExchangeDeclareWithQueue is an ExchangeDeclare for an exchange that has an internal queue in Group.
type ExchangeDeclareWithQueue struct {
	ExchangeDeclare
	Role  Role
	Group mq.GroupID
}

func (o ExchangeDeclareWithQueue) layout(c *fields.Codec) Op {
	o.ExchangeDeclare = o.ExchangeDeclare.layout(c).(ExchangeDeclare)
	c.Byte(&o.Role)
	c.Require(o.Role != ClientQueue && o.Role <= RoleDeduplication)
	c.Uint(&o.Group)
	return o
}

// exchangeDeclareWithQueue adds the exchange and its queue atomically.
func (s *State) exchangeDeclareWithQueue(op ExchangeDeclareWithQueue) Result {
	if err := s.checkPlacement(op.Group, 0, false); err != nil {
		return errResult(err)
	}
	r := s.exchangeDeclare(op.ExchangeDeclare)
	if r.Err != nil || r.Value == false {
		return r
	}
	q := &Queue{ID: mq.QueueID(s.opSerial), VHost: op.VHost, Name: op.Name, Durable: true, Group: op.Group, Role: op.Role}
	s.indexQueue(q)
	s.emit(QueueCreated{q})
	return r
}

func (s *State) removeInternalQueue(x *Exchange) {
	if q, ok := s.internalQueues.get(nameKey(x.VHost, x.Name)); ok {
		s.removeQueue(q)
	}
}

// InternalQueueOf returns the internal queue of an exchange, or nil.
func (v *View) InternalQueueOf(vhost, exchange string) *Queue {
	return findRecord(v.internalQueues, nameKey(vhost, exchange))
}

// InternalQueuesOf iterates over the internal queues of a vhost's exchanges.
func (v *View) InternalQueuesOf(vhost string) iter.Seq[*Queue] {
	return valuesOf(&v.internalQueues, vhostPrefix(vhost))
}

// AllQueues iterates over the queues of all vhosts, including internal queues, oldest first.
func (v *View) AllQueues() iter.Seq[*Queue] { return queuesOf(&v.queueIDs, 0) }

// MayHaveScheduled reports whether a queue can store scheduled messages.
func (q *Queue) MayHaveScheduled() bool {
	return q.Role == ClientQueue && !q.IsStream() || q.Role == RoleDelayed
}
