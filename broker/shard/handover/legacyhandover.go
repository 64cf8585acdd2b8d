package handover

import (
	"warren/broker/route/address"
	"warren/fsm/queue"
	"warren/mq"
)

// Older builds handed messages over without a ticket, and a destination deduplicated them by a window of keys.

// olderWindow returns the window in which a destination may already have the key of m, or nil.
//
// Such a build logged nothing for a dead letter or a delayed message until it had arrived. If it stopped in between,
// this build begins the handover again, with a ticket that the destination has never seen. Only a message without a
// stamp can be that old. The key is safe to record, because a message leaves its queue for these reasons only once.
// The window has no term, because the ticket already stops the parcel of a deposed leader.
func (c *Sender) olderWindow(m *message) []queue.Window {
	if !m.path.IsDeadLetter() && m.path.Why != address.DelayOver {
		return nil
	}
	q := c.state.Queue(m.path.source.id)
	if q == nil || q.Stamps().Of(m.seq) != 0 {
		return nil
	}
	return m.handover.Window(0, c.limits.dedupWindow)
}

// olderMoves limits how many moves without a ticket are unfinished at a time, so that their keys stay in the window.
type olderMoves struct {
	heldBack []*reader
	ended    int // their outcome is not committed
}

// ResendOlderMove continues a move that the log has as a queue.Moving.
func (c *Sender) ResendOlderMove(id mq.QueueID, to *address.Address, seq mq.Seq) {
	c.ensureSource(id).begin(to.Append(nil, nil), []mq.Seq{seq}, false)
	c.Lookup(id, seq).mayBeStored = true
	c.schedule(&c.sources[id].reader)
}

// HasOlderMoves reports whether a queue has unfinished moves from ResendOlderMove.
func (c *Sender) HasOlderMoves(id mq.QueueID) bool { return c.sourceOf(id).nUnrecorded > 0 }

// isOlderMove reports whether m is from ResendOlderMove. Its queue then keeps its deduplication key until the move ends.
func (c *Sender) isOlderMove(m *message) bool {
	s := m.path.source
	return !m.path.recorded && c.sources[s.id] == s // a source of copies is not in the map
}

// holdBackSource reports whether a source must not route now. It then gets another turn when entries leave a list.
func (c *Sender) holdBackSource(s *source) bool {
	hasOlderMoves := s.nUnrecorded > 0 && c.sources[s.id] == s // a source of copies is not in the map
	return hasOlderMoves && c.holdBackIf(&s.reader, c.mayExceedDedupWindow())
}

// holdBackList is like holdBackSource, for a list.
func (c *Sender) holdBackList(l *list) bool {
	return c.holdBackIf(&l.reader, c.olderMoves.ended >= c.limits.window)
}

func (c *Sender) holdBackIf(r *reader, condition bool) bool {
	if condition {
		r.busy, c.olderMoves.heldBack = true, append(c.olderMoves.heldBack, r)
	}
	return condition
}

func (c *Sender) resumeHeldBack() {
	for _, r := range c.olderMoves.heldBack {
		c.resume(r)
	}
	c.olderMoves.heldBack = nil
}

// mayExceedDedupWindow reports whether more handovers without a ticket could make a destination forget one that a
// later leader would send again. A destination remembers only the last route.DeadLettersRemembered.
func (c *Sender) mayExceedDedupWindow() bool {
	for _, l := range c.lists {
		if l.entries.count > 0 && !l.isFull() && c.lastOrder-l.entries.at(0).order >= uint64(c.limits.dedupWindow/2) {
			return true
		}
	}
	return c.olderMoves.ended >= c.limits.window
}
