package handover

import (
	"iter"

	"warren/broker/route/address"
	"warren/mq"
)

// This file answers the leader's questions about the handovers of a queue.

// sourceOf returns an empty source for a queue without handovers.
func (c *Sender) sourceOf(id mq.QueueID) *source {
	if c.sources[id] == nil {
		return &source{}
	}
	return c.sources[id]
}

// Lookup returns the transfer of a message that is being moved, or whose handover the replicated state does not show.
// Otherwise it returns nil.
func (c *Sender) Lookup(id mq.QueueID, seq mq.Seq) *Transfer {
	s := c.sourceOf(id)
	if s.tracked[seq] == nil && s.uncommitted[seq] != nil {
		return newTransfer(entry{path: s.uncommitted[seq], seq: seq})
	}
	return s.tracked[seq]
}

// IsMoving reports whether an operator is moving a message of a queue.
func (c *Sender) IsMoving(id mq.QueueID) bool {
	for _, x := range c.sourceOf(id).tracked {
		if x.Why == address.Moved {
			return true
		}
	}
	return false
}

// MessagesInHandover iterates over all messages of a queue that have a handover, in no particular order.
func (c *Sender) MessagesInHandover(id mq.QueueID) iter.Seq2[mq.Seq, address.Reason] {
	return func(yield func(mq.Seq, address.Reason) bool) {
		s, paths := c.sourceOf(id), map[string]*path{}
		for h := range c.state.Queue(id).Handovers() {
			if h.Address != nil && s.uncommitted[h.Seq] == nil && !yield(h.Seq, s.ensurePath(paths, h.Address, true).Why) {
				return
			}
		}
		for seq, p := range s.uncommitted {
			if !yield(seq, p.Why) {
				return
			}
		}
		for seq, x := range s.tracked {
			if !x.Recorded && !yield(seq, x.Why) {
				return
			}
		}
	}
}

// Blocked returns 0 unless a message of a queue waits for a destination that is full, unavailable or missing.
// Otherwise it returns the number of the queue's handovers.
func (c *Sender) Blocked(id mq.QueueID) int {
	s := c.sources[id]
	if s == nil || s.unroutable.entries.count == 0 && !s.hasBlockedList() {
		return 0
	}
	return c.countHandovers(s)
}

func (s *source) hasBlockedList() bool {
	for _, p := range s.paths {
		for l := range p.lists {
			if l.isBlocked() {
				return true
			}
		}
	}
	return false
}

// WasRefused reports whether a message's handover waits only for full queues.
func (c *Sender) WasRefused(id mq.QueueID, seq mq.Seq) bool {
	h, _ := c.state.Queue(id).Handover(seq)
	p := c.sourceOf(id).paths[string(h.Address)]
	if p == nil || h.Ticket == 0 {
		return false
	}
	waits := false
	for l := range p.lists {
		holds := l.entries.at(0).ticket <= h.Ticket
		if holds && !l.isFull() {
			return false
		}
		waits = waits || holds
	}
	return waits
}

// HasUncommittedBegin reports whether the Begin of some handover of a queue is not committed yet.
func (c *Sender) HasUncommittedBegin(id mq.QueueID) bool { return len(c.sourceOf(id).uncommitted) > 0 }

// Backlog returns the number of queues with messages to route.
func (c *Sender) Backlog() (queues int) {
	for _, s := range c.sources {
		queues += min(1, s.pending.count)
	}
	return queues
}
