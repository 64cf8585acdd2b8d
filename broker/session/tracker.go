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
// A method with the suffix Locked requires the resuming lock. A read lock is enough unless the method's
// comment states otherwise.
type tracker struct {
	peers       *peer.Peers
	meta        *metadata.Replica
	slog        *slog.Logger
	consumers   *consumers
	outboxes    *outbox.Set
	detacher    *detacher
	keptReturns keptReturns

	// resuming is held for writing while a resume is built and sent, and for reading while a delivery,
	// settlement or return changes the held messages. A new leader therefore learns of each message
	// exactly once, as either held or settled.
	resuming       sync.RWMutex
	resumes        map[mq.GroupID]uint64 // how many were sent to each group
	lastRelocation uint64                // the metadata index of the last move whose consumers were resumed
}

// beginIncarnation starts an incarnation, and resumes the consumers that exist (after a partition)
// with all known leaders. A leader that announces itself meanwhile gets one resume, and no client
// settles under an incarnation that leaders do not know.
func (t *tracker) beginIncarnation(number uint32, id mq.IncarnationID) {
	t.resuming.Lock()
	defer t.resuming.Unlock()
	t.peers.BeginIncarnation(number, id)
	for _, c := range t.consumers.matching(nil) {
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
	t.resuming.RLock() // a concurrent move either finds the consumer, or is in the View
	defer t.resuming.RUnlock()
	t.consumers.add(c, cmp.Or(t.meta.View().QueueByID(c.queue.ID), c.queue))
}

// epoch changes whenever a resume is sent for a consumer's queue.
type epoch struct {
	group   mq.GroupID
	resumes uint64
}

func (t *tracker) epochOf(c *consumer) epoch {
	t.resuming.RLock()
	defer t.resuming.RUnlock()
	return epoch{c.group(), t.resumes[c.group()]}
}

// confirmAttach completes an attach request that was sent in an epoch. It returns false if a resume
// has been sent since.
func (t *tracker) confirmAttach(c *consumer, sent epoch, updateOnly bool) (done bool, err error) {
	t.resuming.RLock()
	defer t.resuming.RUnlock()
	done = sent == epoch{c.group(), t.resumes[c.group()]}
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
	t.resuming.Lock()
	defer t.resuming.Unlock()
	if !t.peers.IsCurrentTerm(g, term) {
		return
	}
	if g != mq.MetadataGroup {
		if o := t.outboxes.Get(g); o != nil {
			o.Lead(from, term)
		}
		t.sendResumeLocked(g, from, term)
	}
	last, known := t.peers.Leader(g)
	t.peers.SetLeader(g, from, term)
	if g == mq.MetadataGroup {
		if known && last.Node != from {
			t.meta.Lease.LeaderChanged() // only now do requests stop going to the former leader
		}
		t.meta.ReportApplied(t.meta.View().Index())
	}
}

// handleResend resends the pending batches to the current leader.
func (t *tracker) handleResend(from mq.NodeID, p *fields.Reader) {
	g, term := mq.GroupID(p.Uint()), p.Uint()
	t.resuming.Lock()
	defer t.resuming.Unlock()
	if o := t.outboxes.Get(g); o != nil && p.Err() == nil && !t.isFormerLeader(g, from, term) {
		o.Lead(from, term)
	}
}

func (t *tracker) isFormerLeader(g mq.GroupID, node mq.NodeID, term uint64) bool {
	k, ok := t.peers.Leader(g)
	return !ok || k.Node != node || k.Term != term
}

// resume sends another resume to a node, if it leads the group.
func (t *tracker) resume(g mq.GroupID, to mq.NodeID) {
	t.resuming.Lock()
	defer t.resuming.Unlock()
	t.resumeLocked(g, to)
}

// resumeLocked is resume for a caller that holds t.resuming for writing.
func (t *tracker) resumeLocked(g mq.GroupID, to mq.NodeID) {
	if k, ok := t.peers.Leader(g); ok && k.Node == to && g != mq.MetadataGroup {
		t.sendResumeLocked(g, to, k.Term)
	}
}

// sendResumeLocked builds and sends a resume. The caller must hold t.resuming for writing.
func (t *tracker) sendResumeLocked(g mq.GroupID, to mq.NodeID, term uint64) {
	t.resumes[g]++
	f := fields.AppendUint([]byte{peer.FrameResume}, uint64(g))
	f = fields.AppendUint(f, term)
	consumers := t.consumers.inGroup(g, nil)
	for _, c := range consumers { // as with any return lost in a failover, the messages become ready
		for _, r := range t.keptReturns.take(c.queue.ID) {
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
// settlements to f. The caller must hold t.resuming for writing.
//
// The results unread and tail belong at the end of the frame, which an older leader does not read. unread
// holds the counts of deliveries not yet written to clients. tail holds which consumers have had a delivery,
// the timeouts of those that hold messages, and each consumer's latest delivery.
func (t *tracker) appendHeldLocked(f []byte, consumers []*consumer, unsent []peer.Unacked) (to, unread, tail []byte) {
	f = fields.AppendUint(f, uint64(t.peers.IncarnationID()))
	var attach, holds, served, timeouts, latest, senders, lapsed []byte
	attached, holders := 0, 0
	for _, c := range consumers {
		active, seqs := c.prepareResume()
		a := c.attachment()
		if active {
			attach = a.Append(fields.AppendUint(attach, uint64(a.Queue)))
			unread, served = a.AppendUnread(unread), fields.AppendBool(served, a.Latest.Seq > 0)
			latest = fields.AppendUint(latest, uint64(a.Latest.Seq))
			senders = fields.AppendUint(fields.AppendUint(senders, a.Latest.Arrived), a.Latest.Term)
			lapsed = fields.AppendBool(lapsed, a.Latest.Lapsed)
			attached++
		}
		if len(seqs) > 0 {
			holds = peer.Unacked{Queue: a.Queue, Consumer: c.id, Seqs: seqs}.Append(holds)
			timeouts = fields.AppendUint(timeouts, a.TimeoutMs)
			holders++
		}
	}
	for _, u := range unsent {
		holds, timeouts = u.Append(holds), fields.AppendUint(timeouts, 0)
		holders++
	}
	f = append(fields.AppendUint(f, uint64(attached)), attach...)
	return append(fields.AppendUint(f, uint64(holders)), holds...), unread, slices.Concat(served, timeouts, latest, senders, lapsed)
}
