package session

import (
	"context"
	"slices"

	"warren/broker/peer"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// updateTimeouts recomputes the timeouts of the consumers that match, and sends changes to their
// leaders. It takes at most ChangeWait for each consumer.
func (h *Home) updateTimeouts(match func(*consumer) bool) {
	for _, c := range h.consumers.listMatching(match) {
		if q := h.meta.View().QueueByID(c.queue.ID); q == nil || !c.refreshTimeout(q) {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), peer.ChangeWait)
		c.updateLeader(ctx)
		cancel()
	}
}

// refreshTimeout takes the timeout from q, unless the consumer has its own, and reports whether it changed.
func (c *consumer) refreshTimeout(q *meta.Queue) bool {
	ms, err := arguments.ConsumerTimeout(&c.spec, q, c.session.home.rules.Load().ConsumerTimeoutMs)
	if err != nil || c.sink == nil || c.stream != nil || c.spec.Epoch != 0 {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	oldMs := c.timeoutMs
	c.timeoutMs = ms
	return oldMs != ms
}

// handleRecall handles a peer.FrameRecall, with which a leader takes back deliveries that have timed out. A
// lost frame is harmless: the next resume lists the messages, and the consumer keeps them unless another
// consumer holds them by then.
func (t *tracker) handleRecall(from mq.NodeID, p *fields.Reader) {
	g, term := mq.GroupID(p.Uint()), p.Uint()
	recalled := peer.ReadUnacked(p)
	if p.Err() != nil {
		t.slog.Warn("dropped a malformed consumer timeout notice", "peer", from)
		return
	}
	t.resumeMu.RLock()
	defer t.resumeMu.RUnlock()
	if t.isFormerLeader(g, from, term) {
		return // the resume to the current leader listed the messages as held
	}
	for _, u := range recalled {
		c := t.consumers.get(u.Consumer)
		if c == nil || c.queue.ID != u.Queue || c.group() != g { // after a relocation, the resume to the new group listed the messages
			continue
		}
		t.recallLocked(c, u.Seqs)
		if c.hasEndedAndSettled() {
			c.session.removeConsumer(c)
		}
	}
}

// recallLocked forgets recalled deliveries, and reports the unacknowledged ones to the sink.
func (t *tracker) recallLocked(c *consumer, seqs []mq.Seq) {
	seqs = slices.Sorted(slices.Values(seqs))
	c.sinkMu.Lock()
	defer c.sinkMu.Unlock()
	c.mu.Lock()
	dropped := c.pending.Drop(func(d *peer.InboundDelivery) bool {
		_, found := slices.BinarySearch(seqs, d.Seq)
		return found
	})
	recalled := make([]mq.Seq, 0, len(seqs))
	for _, seq := range seqs {
		if c.unacked.Delete(seq) {
			recalled = append(recalled, seq)
		}
	}
	c.mu.Unlock()
	t.creditDroppedLocked(c, dropped)
	if recaller, ok := c.sink.(mq.Recaller); ok && len(recalled) > 0 {
		recaller.Recalled(recalled)
	}
}
