package session

import (
	"cmp"
	"log/slog"
	"slices"
	"sync"

	"warren/broker/metadata"
	"warren/broker/outbox"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// tracker keeps the leaders' records of this node's unacknowledged messages consistent with the node's own
// record, through deliveries, settlements, elections and moves of queues.
//
// A method with the suffix Locked requires resumeMu. A read lock is enough unless the method's comment states
// otherwise.
type tracker struct {
	peers           *peer.Peers
	meta            *metadata.Replica
	slog            *slog.Logger
	consumers       *consumers
	outboxes        *outbox.Set
	detacher        *detacher
	bufferedReturns returnBuffer
	creditStep      peer.InboundCount

	// resumeMu is held for writing while a resume is built and sent, and for reading while a delivery,
	// settlement or return changes the held messages. A new leader therefore learns of each message
	// exactly once, as either held or settled.
	resumeMu       sync.RWMutex
	resumeCounts   map[mq.GroupID]uint64 // number of resumes sent to each group
	lastRelocation uint64                // the metadata index of the last move whose consumers were resumed
}

// beginIncarnation starts an incarnation, and resumes the consumers that exist (after a partition)
// with all known leaders. A leader that announces itself meanwhile gets one resume, and no client
// settles under an incarnation that leaders do not know.
func (t *tracker) beginIncarnation(number uint32, id mq.IncarnationID) {
	t.resumeMu.Lock()
	defer t.resumeMu.Unlock()
	t.peers.BeginIncarnation(number, id)
	for _, c := range t.consumers.listMatching(nil) {
		c.mu.Lock()
		c.lastDelivery.Lapsed = c.lastDelivery.Seq > 0 // it was delivered in an earlier incarnation
		c.mu.Unlock()
	}
	for _, n := range append(t.peers.Peers(), t.peers.Self()) {
		for _, g := range t.peers.GroupsLedBy(n) {
			t.resumeLocked(g, n)
		}
	}
}

// add registers a consumer under its queue's current group.
func (t *tracker) add(c *consumer) {
	t.resumeMu.RLock() // so that a concurrent move either finds the consumer or is already in the View
	defer t.resumeMu.RUnlock()
	t.consumers.add(c, cmp.Or(t.meta.View().QueueByID(c.queue.ID), c.queue))
}

// resumeEpoch changes whenever a resume is sent for a consumer's queue.
type resumeEpoch struct {
	group   mq.GroupID
	resumes uint64
}

func (t *tracker) epochOf(c *consumer) resumeEpoch {
	t.resumeMu.RLock()
	defer t.resumeMu.RUnlock()
	return resumeEpoch{c.group(), t.resumeCounts[c.group()]}
}

// confirmAttach completes an attach request that was sent in an epoch. It returns false if a resume
// has been sent since.
func (t *tracker) confirmAttach(c *consumer, sentEpoch resumeEpoch, updateOnly bool) (done bool, err error) {
	t.resumeMu.RLock()
	defer t.resumeMu.RUnlock()
	done = sentEpoch == resumeEpoch{c.group(), t.resumeCounts[c.group()]}
	if done && !updateOnly && !c.markAttached() { // a settings update can complete before the response to the attach
		err = meta.NoQueue(c.queue.VHost, c.queue.Name)
	}
	return done, err
}

// handleLead handles a leader's announcement. It sends the pending batches and a resume, before any request
// from this node can reach the new leader.
func (t *tracker) handleLead(from mq.NodeID, p *fields.Reader) {
	g, term := mq.GroupID(p.Uint()), p.Uint()
	if p.Err() != nil {
		return
	}
	t.resumeMu.Lock()
	defer t.resumeMu.Unlock()
	if !t.peers.IsCurrentTerm(g, term) {
		return
	}
	if g != mq.MetadataGroup {
		t.peers.RepeatNeeds(g, from)
		if o := t.outboxes.Get(g); o != nil {
			o.Lead(from, term)
		}
		t.sendResumeLocked(g, from, term)
	}
	previous, known := t.peers.Leader(g)
	t.peers.SetLeader(g, from, term)
	if g == mq.MetadataGroup {
		if known && previous.Node != from {
			t.meta.Lease.LeaderChanged() // requests go to the former leader until SetLeader has been called
		}
		t.meta.ReportApplied(t.meta.View().Index())
	}
}

func (t *tracker) handleResend(from mq.NodeID, p *fields.Reader) {
	g, term := mq.GroupID(p.Uint()), p.Uint()
	t.resumeMu.Lock()
	defer t.resumeMu.Unlock()
	if o := t.outboxes.Get(g); o != nil && p.Err() == nil && !t.isFormerLeader(g, from, term) {
		o.Lead(from, term)
	}
}

func (t *tracker) isFormerLeader(g mq.GroupID, node mq.NodeID, term uint64) bool {
	leader, ok := t.peers.Leader(g)
	return !ok || leader.Node != node || leader.Term != term
}

// resume sends another resume to a node, if it leads the group.
func (t *tracker) resume(g mq.GroupID, to mq.NodeID) {
	t.resumeMu.Lock()
	defer t.resumeMu.Unlock()
	t.resumeLocked(g, to)
}

// resumeLocked implements resume. The caller must hold t.resumeMu for writing.
func (t *tracker) resumeLocked(g mq.GroupID, to mq.NodeID) {
	if leader, ok := t.peers.Leader(g); ok && leader.Node == to && g != mq.MetadataGroup {
		t.sendResumeLocked(g, to, leader.Term)
	}
}

// sendResumeLocked builds and sends a resume. The caller must hold t.resumeMu for writing.
func (t *tracker) sendResumeLocked(g mq.GroupID, to mq.NodeID, term uint64) {
	t.resumeCounts[g]++
	t.peers.RepeatWaits(g, to, func(id mq.QueueID) bool {
		q := t.meta.View().QueueByID(id)
		return q != nil && q.Group == g
	})
	consumers := t.consumers.listByGroup(g, nil)
	for _, c := range consumers { // as with any return lost in a failover, the messages become ready
		for _, r := range t.bufferedReturns.take(c.queue.ID) {
			r.release()
		}
	}

	unsent := t.unsentSettlements(g)
	resume := peer.Resume{Term: term, Holdings: t.holdingsLocked(consumers), Index: max(t.lastRelocation, t.meta.NotifiedIndex())}
	resume.Held = append(resume.Held, unsent...)
	t.peers.Send(to, peer.NewFrame(peer.FrameResume, g, resume.Layout))
}

// unsentSettlements lists the settled messages that a group's outbox holds back. A resume reports
// them as held by no consumer.
func (t *tracker) unsentSettlements(g mq.GroupID) (all []peer.Unacked) {
	o := t.outboxes.Get(g)
	if o == nil {
		return nil
	}
	o.EachHeldSettlement(func(q mq.QueueID, s *outbox.Settled) { // the calls for one queue are consecutive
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

// holdingsLocked describes consumers and their messages. The caller must hold t.resumeMu for writing.
func (t *tracker) holdingsLocked(consumers []*consumer) peer.Holdings {
	h := peer.Holdings{Incarnation: t.peers.IncarnationID()}
	for _, c := range consumers {
		active, seqs := c.prepareResume()
		a := c.attachment()
		if active {
			a.Served = a.Latest.Seq > 0
			h.Consumers = append(h.Consumers, a)
		}
		if len(seqs) > 0 {
			held := peer.Unacked{Queue: a.Queue, Consumer: c.id, Seqs: seqs, TimeoutMs: a.TimeoutMs, Epoch: a.Epoch, Ages: c.ages(seqs)}
			h.Held = append(h.Held, held)
		}
	}
	return h
}
