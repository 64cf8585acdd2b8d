package outbox

import (
	"sync/atomic"

	"warren/mq"
)

// Waiter receives the outcome of one operation, once.
type Waiter struct {
	Confirm      mq.Confirmer
	Tag          uint64
	messageIndex uint32 // index of its message in the batch
	arrivalCheck uint32 // Sender.checkCount at its arrival
	// NoDeadline disables the timeout. Dead letters set it, because they would only be resent to the same
	// outbox.
	NoDeadline bool
	// Unconfirmed is set if the publisher does not use confirms. Such a waiter has no deadline either.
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
	remaining    atomic.Int32
	anyRejected  atomic.Bool
	anyRefused   atomic.Bool
	anyConfirmed atomic.Bool // by a queue that still exists
	target       Waiter
}

// Join returns a Waiter for use with n groups. It notifies target once, after all n outcomes.
func Join(n int, target Waiter) Waiter {
	j := &joinedConfirmer{target: target}
	j.remaining.Store(int32(n))
	return Waiter{Confirm: j, NoDeadline: target.NoDeadline, Unconfirmed: target.Unconfirmed}
}

func (j *joinedConfirmer) Confirm(_ uint64, o mq.Outcome) {
	switch o {
	case mq.Rejected:
		j.anyRejected.Store(true)
	case mq.Refused:
		j.anyRefused.Store(true)
	case mq.Confirmed:
		j.anyConfirmed.Store(true)
	}
	if j.remaining.Add(-1) > 0 {
		return
	}
	switch {
	case j.anyRejected.Load():
		o = mq.Rejected
	case j.anyRefused.Load():
		o = mq.Refused
	case j.anyConfirmed.Load():
		o = mq.Confirmed
	}
	j.target.Confirm.Confirm(j.target.Tag, o)
}
