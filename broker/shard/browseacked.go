package shard

import (
	"warren/broker/browse"
	"warren/broker/topology/arguments"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
	"warren/storage/segment"
)

// serveAcknowledged responds with the acknowledged messages that a queue keeps, in queue order.
func (b *browser) serveAcknowledged() {
	b.query.Newest, b.query.From = false, max(1, b.query.From)
	for b.query.From != 0 && !b.isResponseFull() {
		chunk, msgs, leading := b.captureAcknowledged()
		if !leading {
			b.request.NotLeader()
			return
		}
		if chunk == nil {
			b.query.From = 0
			break
		}

		var err error
		if len(msgs) == 0 { // its kept messages are in the trash
			_, last := chunk.Span()
			b.query.From = mq.Seq(last) + 1
		} else if err = chunk.Load(); err == nil {
			b.appendMatches(chunk, msgs)
		}
		chunk.Release()
		if err != nil {
			b.l.failUnreadable(b.request, err)
			return
		}
	}

	head := fields.AppendUint(fields.AppendUint(nil, uint64(b.query.From)), b.nScanned)
	b.l.respondLarge(b.request, append(head, b.out...))
}

// captureAcknowledged is like captureNext.
func (b *browser) captureAcknowledged() (chunk *segment.UncachedRead, msgs []browse.Message, leading bool) {
	b.l.mu.Lock()
	defer b.l.mu.Unlock()
	if b.l.termEnded {
		return nil, nil, false
	}

	st, rec := b.l.state.Queue(b.id), b.l.host.View().QueueByID(b.id)
	if st == nil || rec == nil || arguments.KeepAcksMs(rec) == 0 {
		return nil, nil, true
	}
	chunk, at, ok := b.l.bodies.UncachedReadOf(segment.KeptMessages, uint64(b.id), uint64(b.query.From), false)
	if !ok {
		return nil, nil, true
	}

	_, end := chunk.Span()
	ackedMs := make([]int64, end-at+1)
	for _, set := range st.AckedSets(queue.Since(b.l.nowMs() - arguments.KeepAcksMs(rec))) {
		for first, last := range set.Seqs.Runs() {
			for seq := max(uint64(first), at); seq <= min(uint64(last), end); seq++ {
				ackedMs[seq-at] = set.ToMs
			}
		}
	}

	for i, ms := range ackedMs {
		if ms != 0 {
			msgs = append(msgs, browse.Message{Seq: mq.Seq(at) + mq.Seq(i), State: browse.Acknowledged, AckedMs: ms})
		}
	}
	return chunk, msgs, true
}
