package session

import (
	"context"
	"slices"

	"warren/broker/arguments"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// reschedule gives the consumers here the timeouts that queues have by now, as
// RabbitMQ does when a policy changes, and tells their leaders. One that stated
// a timeout keeps it.
func (h *Home) reschedule(changed map[mq.QueueID]bool) {
	for _, c := range h.consumers.on(changed) {
		if q := h.meta.View().QueueByID(c.queue.ID); q == nil || !c.reschedule(q) {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), peer.ChangeWait)
		h.update(ctx, c)
		cancel()
	}
}

// reschedule takes the timeout that q gives the consumer, and says whether that
// is another one than it had.
func (c *consumer) reschedule(q *meta.Queue) bool {
	ms, err := arguments.ConsumerTimeout(&c.spec, q, c.session.home.rules.Load().ConsumerTimeoutMs)
	if err != nil || c.sink == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.timeoutMs
	c.timeoutMs = ms
	return before != ms
}

// recalled hears that this group's leader has taken deliveries back from
// consumers here. A lost frame does no harm: the next resume lists them, and
// they are the consumer's again unless another one has them by then.
func (h *Home) recalled(from mq.NodeID, p *fields.Reader) {
	g, term := mq.GroupID(p.Uint()), p.Uint()
	what := peer.ReadUnacked(p)
	if p.Err() != nil {
		h.slog.Warn("malformed recall dropped", "peer", from)
		return
	}
	h.resuming.RLock()
	defer h.resuming.RUnlock()
	if k, ok := h.peers.Leader(g); !ok || k.Node != from || k.Term != term {
		return // the present leader was told that they are held here
	}
	for _, u := range what {
		c := h.consumers.get(u.Consumer)
		if c == nil || c.queue.ID != u.Queue || c.group() != g { // the leader of its new group was told that they are held
			continue
		}
		c.recall(u.Seqs)
		c.session.tidy(c)
	}
}

// recall forgets deliveries that the leader has taken back, and tells the sink
// of those that the client has not settled. What did not come as far as that
// just goes.
func (c *consumer) recall(seqs []mq.Seq) {
	c.passing.Lock()
	defer c.passing.Unlock()
	c.mu.Lock()
	waited := c.pending.dropThose(c.session.home, func(a *pendingDelivery) bool { return slices.Contains(seqs, a.d.Seq) })
	gone := make([]mq.Seq, 0, len(seqs))
	for _, seq := range seqs {
		if c.unacked.remove(seq) {
			gone = append(gone, seq)
		}
	}
	c.mu.Unlock()
	c.creditBack(waited)
	if to, ok := c.sink.(mq.Recaller); ok && len(gone) > 0 {
		to.Recalled(gone)
	}
}
