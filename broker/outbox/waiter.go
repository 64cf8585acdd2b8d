package outbox

import (
	"sync/atomic"

	"warren/mq"
)

// Waiter is told once what becomes of one operation.
type Waiter struct {
	Confirm      mq.Confirmer
	Tag          uint64
	message      uint32 // which one of its batch it waits for
	arrivalCheck uint32 // Sender.checkCount at its arrival
	// patient: it waits for as long as it takes. Dead letters do: they would only be
	// sent once more, into the same outbox.
	Patient bool
	// Unconfirmed is mq.Publish.Unconfirmed. Such a waiter has no deadline either.
	Unconfirmed bool
}

func notifyWaiters(ws []Waiter, o mq.Outcome) {
	for _, w := range ws {
		if w.Confirm != nil { // or it was given up
			w.Confirm.Confirm(w.Tag, o)
		}
	}
}

// joinedConfirmer makes one confirm out of those of several groups. A queue that has ended
// with its node owes nobody anything any more, as in RabbitMQ: what counts are
// the others, if there are any.
type joinedConfirmer struct {
	remaining atomic.Int32
	rejected  atomic.Bool
	refused   atomic.Bool
	confirmed atomic.Bool // by a queue that is there
	to        Waiter
}

// Join is a waiter for each of n groups, which together tell to once.
func Join(n int, to Waiter) Waiter {
	j := &joinedConfirmer{to: to}
	j.remaining.Store(int32(n))
	return Waiter{Confirm: j, Patient: to.Patient, Unconfirmed: to.Unconfirmed}
}

// Confirm counts one group's answer.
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
