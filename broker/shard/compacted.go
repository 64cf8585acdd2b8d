package shard

import (
	"warren/broker/compacted"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/storage/segment"
)

// compactedQueues serves the reads of compacted queues, and sends their handovers. The leader takes no part in their
// writes; see fsm/queue/compacted.go.
type compactedQueues struct{ featureBase }

// serveRead responds with a page, which the lease makes linearizable. Bodies on disk are read singly, because the order of keys is not that of seqs. A
// body is captured when it is requested, so later writes do not affect the page.
func (cq *compactedQueues) serveRead(a peer.Request, rec *meta.Queue, query compacted.Query) {
	page, pending := query.Select(cq.state.Queue(rec.ID).Index()), 1
	respondIfComplete := func() {
		if pending--; pending == 0 {
			a.OKLarge(compacted.CallRead, *page, cq.lentBodies, cq.maxInlineBytes())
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
func (cq *compactedQueues) serveArrival(a peer.Request, rec *meta.Queue, seq mq.Seq) {
	st := cq.state.Queue(rec.ID)
	if st == nil || !st.Live(seq) || cq.l.sender.WasRefused(rec.ID, seq) {
		a.Done()
		return
	}
	cq.l.requests.add(cq.l.ensureQueue(rec).id, arrivalRequest, request{Request: a, key: uint64(seq)})
	cq.l.proposer.ExpediteOwn() // the removal may be waiting already
}

func (cq *compactedQueues) dispatchQueue(q *leaderQueue, st *queue.Queue) {
	isDone := func(r request) bool { return !st.Live(mq.Seq(r.key)) || cq.l.sender.WasRefused(q.id, mq.Seq(r.key)) }
	cq.l.requests.respond(q.id, arrivalRequest, isDone, peer.Request.Done)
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
