package shard

import (
	"warren/broker/browse"
	"warren/broker/topology/arguments"
	"warren/fsm/queue"
	"warren/mq"
	"warren/storage/segment"
)

// collectAcknowledged collects the acknowledged messages that a queue keeps, in queue order.
func (b *browser) collectAcknowledged() (next mq.Seq, _ error) {
	b.Query.Newest, b.Query.From = false, max(1, b.Query.From)
	for !b.IsFull() {
		chunk, msgs, err := b.captureAcknowledged()
		if chunk == nil {
			return 0, err
		}

		if len(msgs) == 0 { // its kept messages are in the trash
			_, last := chunk.Span()
			b.Query.From = mq.Seq(last) + 1
			chunk.Release()
		} else if err := b.Add(chunk, msgs); err != nil {
			return 0, err
		}
	}
	return b.Query.From, nil
}

// captureAcknowledged is like captureNext.
func (b *browser) captureAcknowledged() (chunk *segment.UncachedRead, msgs []browse.Message, _ error) {
	b.l.mu.Lock()
	defer b.l.mu.Unlock()
	if b.l.termEnded {
		return nil, nil, ErrNotLeader
	}

	st, rec := b.l.state.Queue(b.id), b.l.host.View().QueueByID(b.id)
	if st == nil || rec == nil || arguments.KeepAcksMs(rec) == 0 {
		return nil, nil, nil
	}
	chunk, at, ok := b.l.bodies.UncachedReadOf(segment.KeptMessages, uint64(b.id), uint64(b.Query.From), false)
	if !ok {
		return nil, nil, nil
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
	return chunk, msgs, nil
}
