package session

import (
	"context"
	"slices"

	"warren/broker/arguments"
	"warren/broker/outbox"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

// Settle settles deliveries.
func (s *Session) Settle(_ context.Context, st mq.Settlement) error {
	if kind := s.home.returnFrame(st.Verdict); kind != 0 {
		s.requeue(kind, st.Held)
		if st.Confirm != nil {
			st.Confirm.Confirm(st.Tag, mq.Confirmed)
		}
		return nil
	}
	w := outbox.Waiter{}
	if st.Confirm != nil {
		w = outbox.Join(countRuns(st.Held), outbox.Waiter{Confirm: st.Confirm, Tag: st.Tag})
		if len(st.Held) == 0 {
			st.Confirm.Confirm(st.Tag, mq.Confirmed)
			return nil
		}
	}
	for rest := st.Held; len(rest) > 0; {
		n := runOf(rest)
		s.settleRun(st.Verdict, rest[:n], w)
		rest = rest[n:]
	}
	return nil
}

// runOf is how many deliveries at the front are of one consumer with rising,
// gapless places.
func runOf(h []mq.Held) int {
	n := 1
	for n < len(h) && h[n].Consumer == h[0].Consumer && h[n].Queue == h[0].Queue && h[n].Seq == h[n-1].Seq+1 {
		n++
	}
	return n
}

func countRuns(h []mq.Held) (runs int) {
	for len(h) > 0 {
		h = h[runOf(h):]
		runs++
	}
	return runs
}

func (s *Session) settleRun(v mq.Verdict, run []mq.Held, w outbox.Waiter) {
	first, last := run[0], run[len(run)-1]
	c := s.home.consumers.get(first.Consumer)
	kind, rejected := byte(0), false
	if v == mq.Discard && s.home.meta.View().Level() >= meta.LevelHandovers {
		rejected = true // the leader decides what that means
	} else if v == mq.Discard && s.home.mayDeadLetter(first.Queue) {
		kind = peer.FrameReject
	}
	if kind != 0 {
		s.home.giveBack(kind, c, slices.Clone(run))
		if w.Confirm != nil {
			w.Confirm.Confirm(w.Tag, mq.Confirmed)
		}
	} else {
		s.settleRange(c, first, outbox.Settled{First: first.Seq, Last: last.Seq, Rejected: rejected, W: w})
	}
	if c != nil && c.sink != nil && c.idle() {
		s.forget(c)
	}
}

// settleRange puts a range into its group's outbox and forgets it here, as
// one step in the eyes of a new leader: it is told either that the range is
// held, or before that, that it is settled.
func (s *Session) settleRange(c *consumer, first mq.Held, r outbox.Settled) {
	h := s.home
	g := h.groupOfHeld(c, &first)
	o, err := h.outbox(g)
	h.resuming.RLock()
	for now := h.groupOfHeld(c, &first); now != g; now = h.groupOfHeld(c, &first) { // its queue has gone to another group
		h.resuming.RUnlock()
		g = now
		o, err = h.outbox(g)
		h.resuming.RLock()
	}
	taken := err == nil && o.Add(first.Queue, r)
	if c != nil {
		c.release(r.First, r.Last)
	}
	h.resuming.RUnlock()
	switch {
	case taken:
		s.touch(o)
	case r.W.Confirm != nil: // the queue is gone, and all its messages with it
		r.W.Confirm.Confirm(r.W.Tag, mq.Confirmed)
	}
}

// mayDeadLetter reports false only if current metadata show that a queue has no dead-letter
// exchange. Below feature level 9 the log has no rejects, and one that is sent as an
// acknowledgement is the only kind that survives a failover.
func (h *Home) mayDeadLetter(id mq.QueueID) bool {
	c, ok := h.meta.Held()
	if !ok {
		return true
	}
	q := c.View().QueueByID(id)
	return q != nil && arguments.RulesOf(q).DeadLetter
}

// giveBack returns messages to the leader: to their place, or to be
// dead-lettered (FrameReject). If there is no leader, or the frame is lost with
// a connection, the next one finds that nobody holds them, and they are ready
// again: also what was rejected is then handed out once more rather than lost.
func (h *Home) giveBack(kind byte, c *consumer, held []mq.Held) {
	h.resuming.RLock()
	defer h.resuming.RUnlock()
	if r := (returned{kind, c, held}); !h.keepReturn(r) {
		h.sendReturned(r)
	}
}

// returned are messages that one consumer gives back, with a kind of frame. c may be nil.
type returned struct {
	kind byte
	c    *consumer
	held []mq.Held
}

// release ends the consumer's hold on the messages, and names them for their leader.
func (r returned) release() peer.Unacked {
	seqs := make([]mq.Seq, len(r.held))
	for i := range r.held {
		if seqs[i] = r.held[i].Seq; r.c != nil {
			r.c.release(seqs[i], seqs[i])
		}
	}
	return peer.Unacked{Queue: r.held[0].Queue, Consumer: r.held[0].Consumer, Seqs: seqs}
}

// tidy forgets the consumer if it has ended and holds nothing more.
func (r returned) tidy() {
	if r.c != nil && r.c.sink != nil {
		r.c.session.tidy(r.c)
	}
}

// sendReturned runs with resuming held or read.
func (h *Home) sendReturned(r returned) {
	what, g := r.release(), h.groupOfHeld(r.c, &r.held[0])
	if k, ok := h.peers.Leader(g); ok {
		h.sendReturn(r.kind, g, k.Node, k.Term, []peer.Unacked{what})
	}
}

// giveBackLate is giveBack for a consumer that may have ended by now.
func (h *Home) giveBackLate(kind byte, c *consumer, held []mq.Held) {
	h.giveBack(kind, c, held)
	returned{kind, c, held}.tidy()
}

// groupOfHeld is where the queue of a delivery is now. c is its consumer, which may be nil.
func (h *Home) groupOfHeld(c *consumer, d *mq.Held) mq.GroupID {
	if c != nil {
		return c.group()
	}
	if q := h.meta.View().QueueByID(d.Queue); q != nil {
		return q.Group
	}
	return d.Group
}
