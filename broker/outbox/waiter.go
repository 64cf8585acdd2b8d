package outbox

import (
	"sync/atomic"

	"warren/mq"
)

// Waiter receives the outcome of one operation, once.
type Waiter struct {
	Confirm      mq.Confirmer
	Tag          uint64
	message      uint32 // index of its message in the batch
	arrivalCheck uint32 // Sender.checkCount at its arrival
	// NoDeadline disables the timeout. Dead letters set it, because they would only be resent to the same
	// outbox.
	NoDeadline bool
	// Unconfirmed is mq.Publish.Unconfirmed. Such a waiter has no deadline either.
	Unconfirmed bool
}

func notifyWaiters(ws []Waiter, o mq.Outcome) {
	for _, w := range ws {
		if w.Confirm != nil { // nil after a timeout
			w.Confirm.Confirm(w.Tag, o)
		}
	}
}

// joinedConfirmer combines the confirms of several groups. As in RabbitMQ, a queue that has ended with its
// node is ignored if there are others.
type joinedConfirmer struct {
	remaining atomic.Int32
	rejected  atomic.Bool
	refused   atomic.Bool
	confirmed atomic.Bool // by a queue that still exists
	to        Waiter
}

// Join returns a Waiter for use with n groups. It notifies to once, after all n outcomes.
func Join(n int, to Waiter) Waiter {
	j := &joinedConfirmer{to: to}
	j.remaining.Store(int32(n))
	return Waiter{Confirm: j, NoDeadline: to.NoDeadline, Unconfirmed: to.Unconfirmed}
}

// Confirm records one group's outcome.
func (j *joinedConfirmer) Confirm(_ uint64, o mq.Outcome) {
	switch o {
	case mq.Rejected:
		j.rejected.Store(true)
	case mq.Refused:
		j.refused.Store(true)
	case mq.Confirmed:
		j.confirmed.Store(true)
	}
	if j.remaining.Add(-1) > 0 {
		return
	}
	switch {
	case j.rejected.Load():
		o = mq.Rejected
	case j.refused.Load():
		o = mq.Refused
	case j.confirmed.Load():
		o = mq.Confirmed
	}
	j.to.Confirm.Confirm(j.to.Tag, o)
}
