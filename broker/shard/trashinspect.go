package shard

import (
	"warren/broker/admin/trash"
	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/format"
	"warren/storage/segment"
)

// ttlSlackMs covers the difference between the clocks that have set a message's expiry and that judge it.
const ttlSlackMs = 1000

// serveInspect measures the messages that a recall would send and, if asked, checks them against a TTL.
func (tr *trashRequests) serveInspect(a peer.Request, id mq.QueueID, r *trash.Request) {
	report, st := tr.reportOn(id), tr.state.Queue(id)
	if st == nil {
		trash.Respond(a, report)
		return
	}

	isDeletion := !r.Selection.IsAcked && r.Selection.Entry == queue.DeletionEntry
	if isDeletion && !st.IsTrashed() {
		tr.l.closings.continueTrashed(id)
		a.TryAgain()
		return
	}

	seqs := st.TrashedSeqs(r.Selection.Entry)
	if r.Selection.IsAcked {
		seqs = st.AckedSeqs(r.Selection.Period)
		if among := r.Selection.Among; among != nil {
			seqs = seqs.Intersection(*among)
		}
		if sets := st.AckedWithin(r.Selection.Period); len(sets) > 0 {
			report.Period = queue.Period{FromMs: sets[0].FromMs, ToMs: sets[len(sets)-1].ToMs}
		}
	}
	report.Selected = tr.measureKept(id, seqs)
	if !r.ChecksTTL {
		trash.Respond(a, report)
		return
	}

	select {
	case tr.browseSlots <- struct{}{}:
		check := &ttlCheck{l: tr.l, id: id, queueTTLMs: r.QueueTTLMs, nowMs: tr.nowMs()}
		go check.serve(a, seqs, report) // reads each message at most once
	default:
		a.TryAgain()
	}
}

// ttlCheck looks for a kept message that a TTL would cost its return. It runs on its own goroutine, and takes mu as it needs it.
type ttlCheck struct {
	l          *leader
	id         mq.QueueID
	queueTTLMs int64 // of the destination; negative if it has none
	nowMs      int64
	chunk      *segment.UncachedRead // released; nil before the first
}

func (c *ttlCheck) serve(a peer.Request, seqs queue.SeqSet, report *trash.Report) {
	defer func() { <-c.l.browseSlots }()

	for first, last := range seqs.Runs() {
		for seq := uint64(first); seq <= uint64(last) && report.TTL == trash.TTLHarmless; seq++ {
			if err := c.seek(seq); err != nil {
				c.l.failUnreadable(a, err)
				return
			}
			report.TTL = c.judge(seq)
		}
	}
	trash.Respond(a, report)
}

// seek captures the chunk of a message. It reads it only if its messages can expire.
func (c *ttlCheck) seek(seq uint64) error {
	if c.chunk != nil && c.chunk.Has(seq) {
		return nil
	}

	c.l.mu.Lock()
	c.chunk, _, _ = c.l.bodies.UncachedReadOf(segment.KeptMessages, uint64(c.id), seq, false)
	c.l.mu.Unlock()
	if c.chunk == nil {
		return nil
	}

	defer c.chunk.Release()
	if !c.chunk.MayExpire() {
		return nil
	}
	return c.chunk.Load()
}

func (c *ttlCheck) judge(seq uint64) trash.TTLEffect {
	if c.chunk == nil || !c.chunk.Has(seq) { // it was erased or has returned meanwhile
		return trash.TTLHarmless
	}

	var r segment.Record
	if c.chunk.MayExpire() {
		r = c.chunk.Record(seq)
	}

	queueHasTTL := c.queueTTLMs >= 0
	switch {
	case queue.ScheduledTime(r.ExpiryMs) != 0:
	case isExpired(r.ExpiryMs, c.nowMs, true) && (queueHasTTL || format.TTL(r.Body) >= 0):
		return trash.TTLPassed
	case queueHasTTL && (r.ExpiryMs == 0 || r.ExpiryMs > c.nowMs+c.queueTTLMs+ttlSlackMs):
		return trash.TTLShortened
	}
	return trash.TTLHarmless
}
