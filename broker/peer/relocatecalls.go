package peer

import (
	"time"

	"warren/broker/dispatch"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq"
)

// The requests that move a queue to another group.
var (
	// CallRelocate asks the queue's leader for the move, and responds when that has ended. It may be repeated meanwhile.
	CallRelocate = remote.New(KindRelocate, (*Relocate).layout, fields.Nothing)
	// CallHold asks a node to hold back its traffic for the queue.
	CallHold = remote.New(KindHold, (*Hold).layout, fields.Nothing)
	// CallStep commits the output of queue.AppendStep in the new group, and reports whether it had an effect.
	CallStep = remote.New(KindStep, fields.Raw, fields.Bool)
	// CallUndelivered tells the new group's leader which messages no client has received. It has no response.
	CallUndelivered = remote.New(KindUndelivered, (*Undelivered).layout, fields.Nothing)
)

// HoldWait is how long a node may take to respond to CallHold. The queue's clients wait meanwhile.
const HoldWait = 2 * time.Second

// Relocate is the request of CallRelocate.
type Relocate struct {
	Queue mq.QueueID
	To    mq.GroupID
}

func (r *Relocate) layout(c *fields.Codec) {
	c.Uint(&r.Queue)
	c.Uint(&r.To)
}

// Hold is the request of CallHold.
type Hold struct {
	Queue   mq.QueueID
	Attempt uint64
}

func (h *Hold) layout(c *fields.Codec) {
	c.Uint(&h.Queue)
	c.Uint(&h.Attempt)
}

// Undelivered lists the messages of a queue that no client has received.
type Undelivered struct {
	Attempt uint64 // the queue's latest move; a later one voids the list
	Ranges  []dispatch.Range
}

func (u *Undelivered) layout(c *fields.Codec) {
	c.Uint(&u.Attempt)
	c.List(&u.Ranges, func(r *dispatch.Range, c *fields.Codec) { c.Uint(&r.First, &r.Last) })
}
