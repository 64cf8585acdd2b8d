package session

import (
	"slices"

	"warren/broker/outbox"
	"warren/broker/peer"
	"warren/internal/fields"
	"warren/mq"
)

// leadHeard takes a leader's announcement: what is unanswered is sent to it,
// and it is told of the consumers here and of what they hold. All of that is
// on its way before anybody here asks it anything.
func (h *Home) leadHeard(from mq.NodeID, g mq.GroupID, p *fields.Reader) {
	term := p.Uint()
	if p.Err() != nil {
		return
	}
	h.resuming.Lock()
	defer h.resuming.Unlock()
	if !h.peers.Newer(g, term) {
		return
	}
	if g != mq.MetadataGroup {
		if o := h.knownOutbox(g); o != nil {
			o.Lead(from, term)
		}
		h.sendResume(g, from, term)
	}
	last, known := h.peers.Leader(g)
	h.peers.Leads(g, from, term)
	if g == mq.MetadataGroup {
		if known && last.Node != from {
			h.meta.Lease.LeaderChanged() // now that nobody asks the last one any more
		}
		h.meta.ReportApplied(h.meta.View().Index())
	}
}

// again sends to the present leader of a group all that is unanswered.
func (h *Home) again(from mq.NodeID, g mq.GroupID, p *fields.Reader) {
	term := p.Uint()
	h.resuming.Lock()
	defer h.resuming.Unlock()
	k, ok := h.peers.Leader(g)
	if p.Err() != nil || !ok || k.Node != from || k.Term != term {
		return
	}
	if o := h.knownOutbox(g); o != nil {
		o.Lead(from, term)
	}
}

// resume tells a known leader again what this node has.
func (h *Home) resume(g mq.GroupID, to mq.NodeID) {
	h.resuming.Lock()
	defer h.resuming.Unlock()
	h.tellAgain(g, to)
}

// tellAgain runs with resuming held.
func (h *Home) tellAgain(g mq.GroupID, to mq.NodeID) {
	if k, ok := h.peers.Leader(g); ok && k.Node == to && g != mq.MetadataGroup {
		h.sendResume(g, to, k.Term)
	}
}

// sendResume runs with resuming held.
func (h *Home) sendResume(g mq.GroupID, to mq.NodeID, term uint64) {
	h.resumes[g]++
	f := fields.AppendUint([]byte{peer.FrameResume}, uint64(g))
	f = fields.AppendUint(f, term)
	consumers := h.consumers.of(g)
	for _, c := range consumers { // as with any return that a failover meets, the leader finds them ready
		for _, r := range h.keptReturns.take(c.queue.ID) {
			r.release()
		}
	}
	f, unread, tail := h.appendHeld(f, consumers, h.kept(g))
	f = fields.AppendUint(f, max(h.followed, h.meta.Followed()))
	h.peers.Send(to, slices.Concat(f, unread, tail))
}

// kept is what was settled and cannot be sent yet. In the eyes of a leader it is held by no
// consumer that it knows.
func (h *Home) kept(g mq.GroupID) (all []peer.Unacked) {
	o := h.knownOutbox(g)
	if o == nil {
		return nil
	}
	o.EachKept(func(q mq.QueueID, s *outbox.Settled) { // a queue's follow each other
		if n := len(all); n == 0 || all[n-1].Queue != q {
			all = append(all, peer.Unacked{Queue: q})
		}
		u := &all[len(all)-1]
		for seq := s.First; seq <= s.Last; seq++ {
			u.Seqs = append(u.Seqs, seq)
		}
	})
	for i := range all {
		slices.Sort(all[i].Seqs)
	}
	return all
}

// appendHeld appends this node's run, some of its consumers, what they hold, and what was kept.
// The other results are for the end of the frame, which an older leader does not read: unread is what waits
// for the clients, and tail has which consumers were served, the holders' timeouts, and the consumers' latest
// deliveries. Runs with resuming held.
func (h *Home) appendHeld(f []byte, consumers []*consumer, kept []peer.Unacked) (to, unread, tail []byte) {
	_, run := h.peers.Run()
	f = fields.AppendUint(f, uint64(run))
	var attach, holds, served, timeouts, latest, senders, lapsed []byte
	attached, holders := 0, 0
	for _, c := range consumers {
		c.resumed.Store(true)
		c.dropWaiting()
		on, seqs := c.state()
		if on {
			attach = appendAttached(fields.AppendUint(attach, uint64(c.queue.ID)), c)
			last := c.latestDelivery()
			unread, served = appendUnread(unread, c), fields.AppendBool(served, last.Seq > 0)
			latest = fields.AppendUint(latest, uint64(last.Seq))
			senders = fields.AppendUint(fields.AppendUint(senders, last.Arrived), last.Term)
			lapsed = fields.AppendBool(lapsed, last.Lapsed)
			attached++
		}
		if len(seqs) > 0 {
			holds = peer.Unacked{Queue: c.queue.ID, Consumer: c.id, Seqs: seqs}.Append(holds)
			_, ms := c.mayHold()
			timeouts = fields.AppendUint(timeouts, ms)
			holders++
		}
	}
	for _, u := range kept {
		holds, timeouts = u.Append(holds), fields.AppendUint(timeouts, 0)
		holders++
	}
	f = append(fields.AppendUint(f, uint64(attached)), attach...)
	return append(fields.AppendUint(f, uint64(holders)), holds...), unread, slices.Concat(served, timeouts, latest, senders, lapsed)
}
