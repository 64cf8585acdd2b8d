package session

import (
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/ordered"
	"warren/mq"
)

// A leader learns from peer.FrameResponded what a consumer does after a timeout.

// reportResponse reports that c, which may be nil, has responded in time, if it had timed out before.
func (t *tracker) reportResponse(c *consumer) {
	if c == nil || !c.timeouts.timedOut.Load() {
		return
	}
	t.resumeMu.RLock()
	defer t.resumeMu.RUnlock()
	t.reportResponseLocked(c)
}

// reportResponseLocked implements reportResponse. If the frame is lost, the next resume has the new state.
func (t *tracker) reportResponseLocked(c *consumer) {
	if !c.clearOverdue() {
		return
	}
	f, leader, ok := t.beginConsumerFrame(peer.FrameResponded, c)
	if ok {
		t.peers.Send(leader, f)
	}
}

// reportRead is called when a consumer's socket has accepted deliveries.
func (t *tracker) reportRead(c *consumer) {
	if c.timeouts.timedOut.Load() && !c.hasFlag(&c.timeouts.owesSettlement) {
		t.reportResponse(c)
	}
}

// reportGrant counts a grant as a response, unless the client is still working through overdue deliveries.
func (t *tracker) reportGrant(c *consumer) {
	if c.timeouts.timedOut.Load() && !c.hasFlag(&c.timeouts.settlesLate) {
		t.reportResponse(c)
	}
}

// settleLate passes the settlement of recalled deliveries to their leaders.
func (s *Session) settleLate(verdict mq.Verdict, late []mq.Held) {
	if len(late) == 0 || s.home.meta.View().Level() < meta.LevelTimedOut {
		return
	}
	for len(late) > 0 {
		var seqs []mq.Seq
		for len(seqs) < min(len(late), maxReturnsPerFrame) && late[len(seqs)].Consumer == late[0].Consumer {
			seqs = append(seqs, late[len(seqs)].Seq)
		}
		s.home.tracker.sendLateSettlement(&late[0], peer.LateSettlement{Verdict: verdict, Seqs: seqs})
		late = late[len(seqs):]
	}
}

// sendLateSettlement sends a late settlement of one consumer, which may have ended. first is one of its deliveries.
func (t *tracker) sendLateSettlement(first *mq.Held, settlement peer.LateSettlement) {
	t.resumeMu.RLock()
	defer t.resumeMu.RUnlock()
	c := t.consumers.get(first.Consumer)
	if c != nil {
		settlement.Overdue = c.removeOverdue(settlement.Seqs)
	}
	f, leader, ok := t.beginHolderFrame(peer.FrameResponded, t.groupOfHeld(c, first), first.Queue, first.Consumer)
	if ok {
		t.peers.Send(leader, settlement.Append(f))
	}
}

// removeOverdue records a late settlement, and returns the number of deliveries that are still overdue.
func (c *consumer) removeOverdue(seqs []mq.Seq) uint32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &c.timeouts
	for _, seq := range seqs {
		s.overdue.Delete(seq)
	}
	s.settlesLate = true
	s.timedOut.Store(s.overdue.Len() > 0)
	return uint32(s.overdue.Len())
}

// clearOverdue records a response in time, and reports whether the consumer had timed out.
func (c *consumer) clearOverdue() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timeouts.overdue, c.timeouts.settlesLate = ordered.Map[mq.Seq, struct{}]{}, false
	return c.timeouts.timedOut.Swap(false)
}
