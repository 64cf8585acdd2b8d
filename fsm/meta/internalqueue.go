package meta

import (
	"iter"

	"warren/internal/fields"
	"warren/mq"
)

// Role is the purpose of an internal queue for the exchange that has its name. Such a
// queue is made and deleted with the exchange. It has an id and a group like
// any other, but clients cannot name it: it is not among the queues of its
// vhost, and nothing is bound to it.
type Role uint8

// The values of Role.
const (
	ClientQueue  Role = iota // a client's queue
	KeepsDelayed             // messages until their delay is over (x-delayed-message)
	KeepsRecent              // copies of the latest messages (x-recent-history)
	KeepsSeen                // nothing: its id stands for what the exchange has seen (x-message-deduplication)
)

// ExchangeDeclareKeeping is an ExchangeDeclare of an exchange that keeps
// messages in a queue of its own, which lives in Group.
type ExchangeDeclareKeeping struct {
	ExchangeDeclare
	Role  Role
	Group mq.GroupID
}

func (o ExchangeDeclareKeeping) appendTo(dst []byte) []byte {
	dst = o.ExchangeDeclare.appendTo(dst)
	return fields.AppendUint(append(dst, byte(o.Role)), uint64(o.Group))
}

func (d *decoder) exchangeDeclareWithQueue() ExchangeDeclareKeeping {
	o := ExchangeDeclareKeeping{ExchangeDeclare: d.exchangeDeclare(), Role: Role(d.Byte()), Group: mq.GroupID(d.Uint())}
	if o.Role == ClientQueue || o.Role > KeepsSeen {
		d.Fail()
	}
	return o
}

// exchangeDeclareWithQueue adds exchange and queue in one step: no replica and
// no crash can have one without the other.
func (s *State) exchangeDeclareWithQueue(op ExchangeDeclareKeeping) Result {
	if err := s.checkPlacement(op.Group, 0, false); err != nil {
		return errResult(err)
	}
	r := s.exchangeDeclare(op.ExchangeDeclare)
	if r.Err != nil || r.Value == false {
		return r
	}
	q := &Queue{ID: mq.QueueID(s.stamp), VHost: op.VHost, Name: op.Name, Durable: true, Group: op.Group, Role: op.Role}
	s.indexQueue(q)
	s.emit(QueueCreated{q})
	return r
}

// removeInternalQueue removes the queue of an exchange that goes, if it has one.
func (s *State) removeInternalQueue(x *Exchange) {
	if q, ok := s.internal.get(nameKey(x.VHost, x.Name)); ok {
		s.removeQueue(q)
	}
}

// InternalQueueOf returns the queue in which an exchange keeps messages, nil if it
// has none.
func (v *View) InternalQueueOf(vhost, exchange string) *Queue {
	return find(v.internal, nameKey(vhost, exchange))
}

// AllQueues goes through the queues of all vhosts by age, with those that
// exchanges keep messages in.
func (v *View) AllQueues() iter.Seq[*Queue] { return queuesOf(&v.queueIDs, 0) }
