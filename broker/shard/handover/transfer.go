package handover

import (
	"slices"

	"warren/broker/route/address"
	"warren/fsm/queue"
	"warren/mq"
)

// Transfer describes the handover of one message to the Shard.
type Transfer struct {
	*address.Address
	Source mq.QueueID
	Seq    mq.Seq
	// Recorded is set if the handover is in the group's log (queue.Handover), so that a later leader finishes
	// it. A copy exists only in this leader's memory; see also legacyhandover.go.
	Recorded bool
	Ticket   queue.Ticket // set when it ends, if it was routed
	Cycle    string       // set when it ends; see route.Parcel
	Reached  []mq.QueueID // set when it ends without having Arrived: the destinations that have it

	mayBeStored bool // a destination has the message, or may get it without this leader knowing
	waits       bool
	ended       bool
}

// Waits reports whether Shard.MoveWaits was called for the transfer.
func (x *Transfer) Waits() bool { return x.waits }

// Outcome is how a handover ends.
type Outcome uint8

const (
	Arrived    Outcome = iota // all destinations that still exist have the message
	Unroutable                // it is routed to no queue, or its destinations were deleted first; see Sender.finish
	Refused                   // it may not wait any longer for a full queue
	Missing                   // the message left its queue before it could be copied
	Dropped                   // an operator dropped it while it waited
)

func newTransfer(e entry) *Transfer {
	// A deposed leader's parcel can arrive for as long as its node lives.
	return &Transfer{Address: e.path.Address, Source: e.path.source.id, Seq: e.seq, Recorded: e.path.recorded, mayBeStored: e.ticket != 0}
}

// track keeps a Transfer for a message of which the log says too little.
func (s *source) track(e entry) {
	if e.path.recorded && e.path.To == nil {
		return
	}
	s.tracked[e.seq] = newTransfer(e)
	if !e.path.recorded {
		s.nUnrecorded++
	}
}

func (c *Sender) untrack(s *source, seq mq.Seq) {
	x := s.tracked[seq]
	delete(s.tracked, seq)
	if x.Recorded {
		return
	}
	s.nUnrecorded--
	if x.ended {
		c.olderMoves.ended--
		c.resumeHeldBack()
	}
}

// noteMissed records that a deleted queue lacks a dead letter or a delayed message, which it needs if it returns.
func (p *path) noteMissed(id mq.QueueID, order uint64) {
	if _, isKnown := p.firstMissed[id]; isKnown || !p.IsDeadLetter() && p.Why != address.DelayOver {
		return
	}

	if p.firstMissed == nil {
		p.firstMissed = map[mq.QueueID]uint64{}
	}
	p.firstMissed[id] = order
}

func (e entry) isMissedBy(id mq.QueueID) bool {
	first, found := e.path.firstMissed[id]
	return found && first <= e.order
}

// finish ends a message that all its lists have passed. If its destinations were deleted before any had it, it is
// given up, unless it must wait for a new one. It is also given up for a destination that an undo can bring back. Sending
// such a message again can create a duplicate, because a deleted queue may have had it without this leader knowing.
func (c *Sender) finish(e entry) {
	p, s := e.path, e.path.source
	switch {
	case e.order <= p.lastStored && slices.ContainsFunc(p.queues, e.isMissedBy):
		c.endWith(e, Unroutable, "", slices.DeleteFunc(slices.Clone(p.queues), e.isMissedBy))
	case e.order <= p.lastStored || p.Narrowed:
		c.end(e, Arrived)
	case p.OutlivesDestinations():
		e.path = s.unroutedPath(p.Address.Append(nil, nil), p.recorded)
		s.pending.push(e)
		c.schedule(&s.reader)
	default:
		c.end(e, Unroutable)
	}
}

// end reports the outcome of a message that is in no list.
func (c *Sender) end(e entry, outcome Outcome) { c.endWith(e, outcome, "", nil) }

func (c *Sender) endWith(e entry, outcome Outcome, cycle string, reached []mq.QueueID) {
	s, isLive := e.path.source, c.isLive(e)
	x := s.tracked[e.seq]
	switch {
	case e.path.Why == address.Copied:
		if !isLive && outcome != Arrived {
			outcome = Missing
		}
	case !isLive:
		return
	case x == nil:
		x = newTransfer(e)
	case !x.Recorded:
		c.olderMoves.ended++
	}
	x.Ticket, x.Cycle, x.Reached, x.ended = e.ticket, cycle, reached, true
	s.progressMs = c.nowMs()
	c.shard.Ended(x, outcome)
}
