package shard

import (
	"warren/broker/compacted"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
	"warren/storage/segment"
)

// compactedQueues serves the reads of compacted queues, and sends their handovers. The leader takes no part in their
// writes; see fsm/queue/compacted.go.
type compactedQueues struct{ featureBase }

// serveRequest requires a lease, which makes reads linearizable.
func (cq *compactedQueues) serveRequest(a peer.Request, kind byte, rec *meta.Queue, p *fields.Reader) {
	switch kind {
	case peer.CallReadKeys:
		cq.serveRead(a, rec, p)
	case peer.CallKeyArrival:
		cq.serveArrival(a, rec, p)
	default:
		a.Fail(peer.ErrFrame)
	}
}

// serveRead responds with a page. Bodies on disk are read singly, because the order of keys is not that of seqs. A
// body is captured when it is requested, so later writes do not affect the page.
func (cq *compactedQueues) serveRead(a peer.Request, rec *meta.Queue, p *fields.Reader) {
	query := compacted.ReadQuery(p)
	if p.Err() != nil {
		a.Fail(peer.ErrFrame)
		return
	}
	page, pending := query.Select(cq.state.Queue(rec.ID).Index()), 1
	respondIfComplete := func() {
		if pending--; pending == 0 {
			cq.respondLarge(a, page.Append(nil))
		}
	}
	for i := range page.Entries {
		e := &page.Entries[i]
		if !query.WithContent || e.Seq() == 0 {
			continue
		}
		if r, ok := cq.bodies.Get(uint64(rec.ID), uint64(e.Seq())); ok {
			e.Content = r.Body
			continue
		}
		pending++
		cq.bodies.Fetch(uint64(rec.ID), uint64(e.Seq()), func(r segment.Record) { // after a failed read, the replica resigns
			e.Content = r.Body
			respondIfComplete()
		})
	}
	respondIfComplete()
}

// serveArrival responds when a message that is handed over has left its queue, or waits only for full queues.
func (cq *compactedQueues) serveArrival(a peer.Request, rec *meta.Queue, p *fields.Reader) {
	seq := p.Uint()
	switch st := cq.state.Queue(rec.ID); {
	case p.Err() != nil:
		a.Fail(peer.ErrFrame)
	case st == nil || !st.Live(mq.Seq(seq)) || cq.l.sender.WasRefused(rec.ID, mq.Seq(seq)):
		a.OK(nil)
	default:
		cq.l.requests.add(cq.l.ensureQueue(rec).id, arrivalRequest, request{Request: a, key: seq})
	}
}

func (cq *compactedQueues) dispatchQueue(q *leaderQueue, st *queue.Queue) {
	isDone := func(r request) bool { return !st.Live(mq.Seq(r.key)) || cq.l.sender.WasRefused(q.id, mq.Seq(r.key)) }
	cq.l.requests.respond(q.id, arrivalRequest, isDone, func(a peer.Request) { a.OK(nil) })
	if cq.rewrite != nil && st.Index().NeedsRewrite() {
		cq.rewrite(q.rec)
	}
}

func (cq *compactedQueues) applyHandedOver(h queue.HandedOver) {
	cq.l.sender.Adopt(h.Queue, h.Seq)
}

// LeadOf describes a compacted queue if this node leads it.
func (s *Replica) LeadOf(rec *meta.Queue) (lead compacted.Lead, ok bool) {
	s.withLeader(func(l *leader) {
		if l.passive {
			return
		}
		x := l.state.Queue(rec.ID).Index()
		lead, ok = compacted.Lead{Name: compacted.NameOf(rec), Term: l.term, NextDueMs: x.NextDueMs(), Count: uint64(x.Len()), Bytes: x.Bytes()}, true
	})
	return lead, ok
}

// IndexBytes returns the memory of a compacted queue's index on this replica, whether or not it leads.
func (s *Replica) IndexBytes(id mq.QueueID) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state.Queue(id).Index().MemoryBytes()
}
