package handover

import (
	"cmp"

	"warren/fsm/queue"
	"warren/internal/cow"
	"warren/mq"
)

// ledger has, for each destination queue, the tickets that the queue may still have to take. It
// yields queue.Identity.After, by which the queue marks the tickets in between as done.
//
// That is safe because a ticket enters the ledger as its route is applied, before any later ticket
// exists, and leaves it only when the queue has the message, the queue is deleted, or a committed
// entry has ended the handover. No later leader can need the queue to take it after that.
type ledger struct {
	open cow.Set[debt]
	edit cow.Edit // the set is never copied
}

type debt struct {
	queue  mq.QueueID
	ticket queue.Ticket
}

func newLedger() *ledger {
	return &ledger{open: cow.NewSet(func(a, b debt) int {
		return cmp.Or(cmp.Compare(a.queue, b.queue), cmp.Compare(b.ticket, a.ticket)) // the highest ticket first
	})}
}

func (l *ledger) add(t queue.Ticket, queues []mq.QueueID) {
	for _, id := range queues {
		if t != 0 {
			l.open.Put(&l.edit, debt{id, t})
		}
	}
}

func (l *ledger) remove(t queue.Ticket, queues []mq.QueueID) {
	for _, id := range queues {
		l.open.Delete(&l.edit, debt{id, t})
	}
}

// before returns the highest open ticket of a queue that is below t, or 0.
func (l *ledger) before(id mq.QueueID, t queue.Ticket) queue.Ticket {
	for d := range l.open.From(debt{id, t - 1}) {
		if d.queue == id {
			return d.ticket
		}
		break
	}
	return 0
}
