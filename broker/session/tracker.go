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
	f := fields.AppendUint([]byte{peer.FrameResume}, uint64(g))
	f = fields.AppendUint(f, term)
	consumers := t.consumers.listByGroup(g, nil)
	for _, c := range consumers { // as with any return lost in a failover, the messages become ready
		for _, r := range t.bufferedReturns.take(c.queue.ID) {
			r.release()
		}
	}
	f, unread, tail := t.appendHeldLocked(f, consumers, t.unsentSettlements(g))
	f = fields.AppendUint(f, max(t.lastRelocation, t.meta.NotifiedIndex()))
	t.peers.Send(to, slices.Concat(f, unread, tail))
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

// appendHeldLocked appends this node's incarnation, the consumers, their held messages, and the unsent
// settlements to f. The caller must hold t.resumeMu for writing.
//
// The results unread and tail belong at the end of the frame. unread
// holds the counts of deliveries not yet written to clients. tail holds which consumers have had a delivery,
// the timeouts of those that hold messages, and each consumer's latest delivery, grant, epoch and timeoutState.
func (t *tracker) appendHeldLocked(f []byte, consumers []*consumer, unsent []peer.Unacked) (frame, unread, tail []byte) {
	f = fields.AppendUint(f, uint64(t.peers.IncarnationID()))
	var attachments, heldLists, servedFlags, timeouts, latestSeqs, latestTerms, lapsedFlags, grants, epochs, heldEpochs, timedOutFlags, ages, overdueCounts []byte
	attachedCount, holderCount := 0, 0
	for _, c := range consumers {
		active, seqs := c.prepareResume()
		a := c.attachment()
		if active {
			epochs = fields.AppendUint(epochs, a.Epoch)
			attachments = a.Append(fields.AppendUint(attachments, uint64(a.Queue)))
			unread, servedFlags = a.AppendUnread(unread), fields.AppendBool(servedFlags, a.Latest.Seq > 0)
			latestSeqs = fields.AppendUint(latestSeqs, uint64(a.Latest.Seq))
			latestTerms = fields.AppendUint(fields.AppendUint(latestTerms, a.Latest.Arrived), a.Latest.Term)
			lapsedFlags = fields.AppendBool(lapsedFlags, a.Latest.Lapsed)
			grants, timedOutFlags = a.AppendGrantState(grants), fields.AppendBool(timedOutFlags, a.TimedOut)
			overdueCounts = fields.AppendUint(overdueCounts, uint64(a.Overdue))
			attachedCount++
		}
		if len(seqs) > 0 {
			heldLists = peer.Unacked{Queue: a.Queue, Consumer: c.id, Seqs: seqs}.Append(heldLists)
			timeouts, heldEpochs = fields.AppendUint(timeouts, a.TimeoutMs), fields.AppendUint(heldEpochs, a.Epoch)
			ages = c.appendAges(ages, seqs)
			holderCount++
		}
	}
	for _, u := range unsent {
		heldLists, timeouts = u.Append(heldLists), fields.AppendUint(timeouts, 0)
		heldEpochs, ages = fields.AppendUint(heldEpochs, 0), fields.AppendUint(ages, 0)
		holderCount++
	}
	f = append(fields.AppendUint(f, uint64(attachedCount)), attachments...)
	return append(fields.AppendUint(f, uint64(holderCount)), heldLists...), unread, slices.Concat(servedFlags, timeouts, latestSeqs, latestTerms, lapsedFlags, grants, epochs, heldEpochs, timedOutFlags, ages, overdueCounts)
}
