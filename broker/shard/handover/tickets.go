package handover

import (
	"cmp"

	"warren/fsm/queue"
	"warren/internal/cow"
	"warren/mq"
)

// ticketIndex holds, for each destination queue, the open tickets: those of the transfers that the queue may
// still receive. Each transfer is sent with the preceding open ticket (queue.Identity.After), and the queue
// marks the tickets between the two as done.
//
// This is safe because a ticket is added when its route is applied, before any later ticket exists. It is
// removed only when the queue has the message, the queue is deleted, or a committed entry has ended the
// handover. No later leader needs to deliver the message after that.
type ticketIndex struct {
	open cow.SetField[openTicket]
	edit cow.Edit // the set is never copied
}

type openTicket struct {
	queue  mq.QueueID
	ticket queue.Ticket
}

func newTicketIndex() *ticketIndex {
	return &ticketIndex{open: cow.NewSetField(func(a, b openTicket) int {
		return cmp.Or(cmp.Compare(a.queue, b.queue), cmp.Compare(b.ticket, a.ticket)) // the highest ticket first
	})}
}

func (l *ticketIndex) add(t queue.Ticket, queues []mq.QueueID) {
	for _, id := range queues {
		if t != 0 {
			cow.Of(&l.open).Put(&l.edit, openTicket{id, t})
		}
	}
}

func (l *ticketIndex) remove(t queue.Ticket, queues []mq.QueueID) {
	for _, id := range queues {
		cow.Of(&l.open).Delete(&l.edit, openTicket{id, t})
	}
}

// previousOpen returns the highest open ticket of a queue that is below t, or 0.
func (l *ticketIndex) previousOpen(id mq.QueueID, t queue.Ticket) queue.Ticket {
	for d := range cow.Of(&l.open).From(openTicket{id, t - 1}) {
		if d.queue == id {
			return d.ticket
		}
		break
	}
	return 0
}
