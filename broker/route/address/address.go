// Package address describes the reason and destination of a handover: to a dead-letter exchange, out of a
// delayed exchange, or to an operator's chosen destination.
//
// It also lists the queues that dead letters can reach. It does not match routing keys or read messages.
package address

import (
	"warren/broker/browse"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// Reason is why a message leaves its queue for other queues.
type Reason string

// Dead-letter reasons, as they appear in headers.
const (
	Rejected      Reason = "rejected"
	TimedOut      Reason = "expired"
	MaxLength     Reason = "maxlen"
	DeliveryLimit Reason = "delivery_limit"
)

// Reasons for handovers that are not dead letters.
const (
	DelayOver Reason = "delayed"
	Moved     Reason = "moved"
	Copied    Reason = "copied"    // the original stays in its queue
	Committed Reason = "committed" // a client published it in an atomic transaction
	Published Reason = "published" // a compacted queue kept it for its publisher
	Undone    Reason = "undone"    // it returns from the trash
	Replayed  Reason = "replayed"  // it is a copy of an acknowledged message; likewise
)

// Address is the reason and destination of a handover. It is fixed when the handover begins, and does not
// depend on the source queue's record: a later policy, or the deletion of that queue, does not change it. It
// is immutable.
type Address struct {
	Why          Reason
	VHost, Queue string // the source queue; a delayed exchange's queue has the name of the exchange
	// Exchange is the dead-letter exchange. If Rekey is set, Key replaces the message's routing keys.
	Exchange, Key string
	Rekey         bool
	AtLeastOnce   bool                // a dead letter waits instead of being dropped (x-dead-letter-strategy)
	To            *browse.Destination // set for a message that is moved or copied; nil otherwise
	Narrowed      bool                // the message is never routed anew, and counts as arrived if its queues are deleted

	// Into is the destination of an undo or a replay, and Recall its queue.Recall.ID.
	Into   mq.QueueID
	Recall uint64
	// Resumes is set instead of Into if an undo sends messages where they were going. It is why they first left their queue.
	Resumes Reason
	// Reached lists the queues that such messages had reached before they were given up.
	Reached []mq.QueueID
	// VHostVersion identifies the vhost in which they are routed. An undo of its deletion may have recreated it.
	VHostVersion uint64
}

// DeadLetter returns the address of a dead letter of q, or nil if q has no dead-letter exchange.
func DeadLetter(q *meta.Queue, why Reason) *Address {
	exchange, ok := q.EffectiveArgs().String(arguments.DeadLetterExchange)
	if !ok {
		return nil
	}
	a := &Address{Why: why, VHost: q.VHost, Queue: q.Name, Exchange: exchange, AtLeastOnce: arguments.RulesOf(q).NeverDropped}
	a.Key, a.Rekey = q.EffectiveArgs().String(arguments.DeadLetterRoutingKey)
	return a
}

// Delay returns the address of a scheduled message of q that is due. A delayed exchange routes it. In a client's queue,
// it goes through the default exchange to that queue's end.
func Delay(q *meta.Queue) *Address {
	if q.Role == meta.ClientQueue {
		return &Address{Why: DelayOver, VHost: q.VHost, Queue: q.Name, Key: q.Name, Rekey: true}
	}
	return &Address{Why: DelayOver, VHost: q.VHost, Queue: q.Name}
}

// IsDueInQueue reports whether Delay has made the address for a client's queue.
func (a *Address) IsDueInQueue() bool { return a.Why == DelayOver && a.Rekey }

// Transaction returns the address of a message that an atomic transaction of q publishes. The client's node has
// routed it, so it is encoded with its queues, and is never routed anew.
func Transaction(q *meta.Queue) *Address {
	return &Address{Why: Committed, VHost: q.VHost, Queue: q.Name, Narrowed: true}
}

// Publish returns the address of a message that leaves a compacted queue for its own exchange and routing key.
func Publish(q *meta.Queue) *Address {
	return &Address{Why: Published, VHost: q.VHost, Queue: q.Name}
}

// Move returns the address of a message of q that an operator moves or copies.
func Move(q *meta.Queue, to browse.Destination) *Address {
	a := &Address{Why: Moved, VHost: q.VHost, Queue: q.Name, To: &to}
	if to.Copy != 0 {
		a.Why = Copied
	}
	return a
}

// Resume returns the address with which an undo sends the messages on that were given up on their way to a.
func (a *Address) Resume(reached []mq.QueueID) *Address {
	return &Address{Why: Undone, VHost: a.VHost, Queue: a.Queue, Exchange: a.Exchange, Key: a.Key, Rekey: a.Rekey, Resumes: a.Why, Reached: reached}
}

// Corrected returns the address that a dead letter without a destination tries next, or nil. The operator may have
// corrected the policy of its source q. In no other case does a policy change an address.
func (a *Address) Corrected(q *meta.Queue) *Address {
	isResumedLetter := a.Resumes != "" && a.Resumed().IsDeadLetter()
	if q == nil || !a.AtLeastOnce && !isResumedLetter {
		return nil
	}

	to := DeadLetter(q, a.Why)
	if to == nil || to.Exchange == a.Exchange && to.Key == a.Key && to.Rekey == a.Rekey {
		return nil
	}

	corrected := *a
	corrected.Exchange, corrected.Key, corrected.Rekey = to.Exchange, to.Key, to.Rekey
	return &corrected
}

// Resumed is the inverse of Resume.
func (a *Address) Resumed() *Address {
	return &Address{Why: a.Resumes, VHost: a.VHost, Queue: a.Queue, Exchange: a.Exchange, Key: a.Key, Rekey: a.Rekey}
}

// IsRecall reports whether the message is a kept one that an undo or a replay sends.
func (a *Address) IsRecall() bool { return a.Why == Undone || a.Why == Replayed }

// OutlivesDestinations reports whether a message is routed again if all its destinations are deleted before one has it.
func (a *Address) OutlivesDestinations() bool { return a.AtLeastOnce || a.To != nil }

func (a *Address) layout(queues *[]mq.QueueID) func(*fields.Codec) {
	return func(c *fields.Codec) {
		c.Text(&a.Why)
		c.Text(&a.VHost, &a.Queue, &a.Exchange, &a.Key)
		c.Bool(&a.Rekey, &a.AtLeastOnce)
		c.Pointer(&a.To, (*browse.Destination).Layout)
		c.Uints(queues)

		if a.IsRecall() {
			c.Uint(&a.Into)
			c.Uint(&a.Recall)
		}
		if a.IsRecall() && a.Into == 0 {
			c.Text(&a.Resumes)
			c.Uints(&a.Reached)
			c.Uint(&a.VHostVersion)
		}
		if c.Follows(a.Narrowed) {
			c.Bool(&a.Narrowed)
		}
	}
}

// Append encodes the address for a group's log, with the queues that it was routed to, if any.
func (a *Address) Append(b []byte, queues []mq.QueueID) []byte {
	return fields.Encode(b, a.layout(&queues))
}

// Parse decodes the output of Append.
func Parse(b []byte) (a *Address, queues []mq.QueueID, err error) {
	a = &Address{}
	err = fields.Decode(b, a.layout(&queues))
	return a, queues, err
}
