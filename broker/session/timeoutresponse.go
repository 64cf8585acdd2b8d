package session

import (
	"cmp"

	"warren/broker/peer"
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
	response, hadTimedOut := c.respondInTime()
	if hadTimedOut {
		t.sendResponse(c.group(), c.queue.ID, c.id, response)
	}
}

func (t *tracker) sendResponse(g mq.GroupID, q mq.QueueID, c mq.ConsumerID, response peer.Response) {
	if holder, leader, ok := t.findHolder(g, q, c); ok {
		frame := peer.Responded{Holder: holder, Response: response}
		t.peers.Send(leader, peer.NewFrame(peer.FrameResponded, g, frame.Layout))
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

// settleLate passes the settlement of revoked deliveries to their leaders.
func (s *Session) settleLate(verdict mq.Verdict, late []mq.Held) {
	for len(late) > 0 {
		var seqs []mq.Seq
		for len(seqs) < min(len(late), maxReturnsPerFrame) && late[len(seqs)].Consumer == late[0].Consumer {
			seqs = append(seqs, late[len(seqs)].Seq)
		}
		s.home.tracker.sendLateSettlement(&late[0], peer.Response{Verdict: verdict, Late: seqs})
		late = late[len(seqs):]
	}
}

// sendLateSettlement sends a late settlement of one consumer, which may have ended. first is one of its deliveries.
func (t *tracker) sendLateSettlement(first *mq.Held, settlement peer.Response) {
	t.resumeMu.RLock()
	defer t.resumeMu.RUnlock()
	c := t.consumers.get(first.Consumer)
	if c != nil {
		c.respondLate(&settlement)
	}
	t.sendResponse(t.groupOfHeld(c, first), first.Queue, first.Consumer, settlement)
}

// respondLate records a late settlement, and adds the consumer's new state to it.
func (c *consumer) respondLate(r *peer.Response) {
	c.mu.Lock()
	defer c.mu.Unlock()

	s := &c.timeouts
	s.overdue = max(0, s.overdue-len(r.Late))
	s.settlesLate = true
	s.timedOut.Store(s.overdue > 0)
	r.Overdue, r.LastTimeout = uint32(s.overdue), s.lastTimeout
}

// respondInTime records a response in time. It returns the consumer's new state, and whether it had timed out.
func (c *consumer) respondInTime() (r peer.Response, hadTimedOut bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	s := &c.timeouts
	c.dropForgottenLocked()
	if c.prefetch == 0 && c.credit == 0 { // overdue deliveries keep their places only in a count
		s.overdue = 0
	}

	s.settlesLate = false
	return peer.Response{Overdue: uint32(s.overdue), LastTimeout: s.lastTimeout}, s.timedOut.Swap(false)
}

// dropForgottenLocked is called when a delivery that was not overdue ends. If the overdue ones fill the prefetch count,
// the consumer has had it only because its leader has judged them forgotten. Reports must not bring them back.
func (c *consumer) dropForgottenLocked() {
	count := cmp.Or(c.prefetch, c.credit)
	if count != 0 && uint32(c.timeouts.overdue) >= count {
		c.timeouts.overdue = 0
	}
}
