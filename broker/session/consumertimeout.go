package session

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/internal/ordered"
	"warren/mq"
)

// timeoutState is what a consumer's node knows about its timeouts. consumer.mu guards it.
type timeoutState struct {
	start    time.Time                   // of the first arrival
	arrivals ordered.Map[mq.Seq, uint32] // of the unacknowledged deliveries, in peer.TimeoutUnit since start
	// timedOut is dispatch.Consumer.TimedOut. It can be read without the lock.
	timedOut    atomic.Bool
	overdue     int    // the revoked deliveries that the client has received and not settled
	lastTimeout uint32 // the leader's time of the latest revocation
	settlesLate bool   // the client's latest response was a late settlement
	// owesSettlement is set if a client that has timed out has received a delivery that it can still settle. Any
	// other client responds by reading from its socket.
	owesSettlement bool
}

func (s *timeoutState) now() uint32 { return uint32(time.Since(s.start) / peer.TimeoutUnit) }

func (s *timeoutState) recordArrival(seq mq.Seq) {
	if s.start.IsZero() {
		s.start = time.Now()
	}
	s.arrivals.Set(seq, s.now()+1) // rounded up, so that no age is too high
}

// overdueMax bounds timeoutState.overdue. The frontend remembers as many, and ignores the settlement of earlier ones.
const overdueMax = 1 << 16

func (s *timeoutState) addOverdue(deliveries int) {
	s.timedOut.Store(true)
	s.overdue = min(s.overdue+deliveries, overdueMax)
}

// noteCrossedSettlements records ordinary settlements of revoked deliveries. The frontend had accepted them before
// the revocation, as in an open transaction. Their places are free once the response is reported.
func (s *timeoutState) noteCrossedSettlements(deliveries int) {
	if deliveries > 0 && s.overdue > 0 {
		s.overdue = max(0, s.overdue-deliveries)
		s.timedOut.Store(true)
	}
}

// ages returns the peer.Unacked.Ages of the consumer's messages.
func (c *consumer) ages(seqs []mq.Seq) []uint32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timeouts.arrivals.Len() == 0 {
		return nil
	}

	ages, now := make([]uint32, len(seqs)), c.timeouts.now()
	for i, seq := range seqs {
		arrival, _ := c.timeouts.arrivals.Get(seq) // 0 if it arrived before the consumer had a timeout
		ages[i] = now - min(now, cmp.Or(arrival, now))
	}
	return ages
}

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

// handleTimedOut handles a peer.FrameTimedOut, with which a leader takes back deliveries that have timed out. A
// lost frame is harmless: the next resume lists the messages, and the consumer keeps them unless another
// consumer holds them by then.
func (t *tracker) handleTimedOut(from mq.NodeID, p *fields.Reader) {
	var notice peer.TimedOut
	g := mq.GroupID(p.Uint())
	p.Decode(notice.Layout)
	if p.Err() != nil {
		t.slog.Warn("dropped a malformed consumer timeout notice", "peer", from)
		return
	}
	t.resumeMu.RLock()
	defer t.resumeMu.RUnlock()
	if t.isFormerLeader(g, from, notice.Term) {
		return // the resume to the current leader listed the messages as held
	}
	for _, u := range notice.Held {
		c := t.consumers.get(u.Consumer)
		if c == nil || c.queue.ID != u.Queue || c.group() != g { // after a relocation, the resume to the new group listed the messages
			continue
		}
		t.slog.Warn("a worker on this node has exceeded its consumer timeout", "vhost", c.queue.VHost, "queue", c.queue.Name,
			"consumer_tag", c.spec.Tag, "connection", c.session.conn, "user", c.session.user)
		t.revokeLocked(c, u.Seqs, notice.BeginsProbation, notice.Time)
		if c.hasEndedAndSettled() {
			c.session.removeConsumer(c)
		}
	}
}

// revokeLocked forgets revoked deliveries, and reports the unacknowledged ones to the sink.
func (t *tracker) revokeLocked(c *consumer, seqs []mq.Seq, beginsProbation bool, timeoutTime uint32) {
	seqs = slices.Sorted(slices.Values(seqs))
	c.sinkMu.Lock()
	defer c.sinkMu.Unlock()
	c.mu.Lock()
	dropped := c.pending.Drop(func(d *peer.InboundDelivery) bool {
		_, found := slices.BinarySearch(seqs, d.Seq)
		return found
	})
	unwritten := c.unread.Messages - c.written.Messages - c.pending.Len() - len(dropped)
	written := max(0, c.unacked.Len()-unwritten)
	timeout := time.Duration(c.timeoutMs) * time.Millisecond // one that has passed does not overflow
	owedBefore := c.timeouts.owesSettlement && c.timeouts.timedOut.Load()
	revoked := make([]mq.Seq, 0, len(seqs))
	for _, seq := range seqs {
		c.timeouts.arrivals.Delete(seq)
		if c.unacked.Delete(seq) {
			revoked = append(revoked, seq)
		}
	}

	if len(revoked) > 0 {
		c.dropForgottenLocked()
	}

	// Until the sink has told otherwise, all of them count as sent, because the client may settle them at once.
	c.timeouts.owesSettlement = true
	if beginsProbation {
		c.timeouts.addOverdue(len(revoked))
		c.timeouts.lastTimeout = timeoutTime
	}
	c.mu.Unlock()
	t.creditDroppedLocked(c, dropped)

	unsent := c.revokeFromSink(revoked, written, timeout)
	owes := owedBefore || unsent < len(revoked) || written > 0
	isWriting := c.recordUnsent(unsent, owes)

	// The client has settled them meanwhile, or they have not reached it.
	wasMistaken := len(revoked) == 0 && !owedBefore
	if wasMistaken || !owes && !isWriting {
		t.reportResponseLocked(c)
	}
}

// revokeFromSink reports revoked deliveries to the sink, and returns how many of them its client will never see.
// written is the number of unacknowledged deliveries that the socket has accepted.
func (c *consumer) revokeFromSink(seqs []mq.Seq, written int, timeout time.Duration) (unsent int) {
	if len(seqs) == 0 {
		return 0
	}

	switch sink := c.sink.(type) {
	case mq.CountingRevoker:
		return sink.Revoke(seqs, dispatch.ForgottenAfter*timeout)
	case mq.Revoker:
		sink.Revoked(seqs)
	}
	return max(0, len(seqs)-written)
}

// recordUnsent takes back deliveries that were counted as overdue. It reports whether the sink still has deliveries
// to write or to skip, after which it calls Drained.
func (c *consumer) recordUnsent(unsent int, owesSettlement bool) (isWriting bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.timeouts.overdue = max(0, c.timeouts.overdue-unsent)
	c.timeouts.owesSettlement = owesSettlement
	return c.unread.Messages > c.written.Messages
}
