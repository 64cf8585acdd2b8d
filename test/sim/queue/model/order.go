package model

import (
	"slices"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// readyPeriod is a period in which a message is ready in its queue. It ends with a delivery.
type readyPeriod struct {
	*stay
	// previous is the delivery after which the message was requeued, or nil. next ends the period.
	previous, next *delivery
}

// checkOrder checks the delivery order of published messages and of handovers. It considers only messages with a
// single copy in their queue, because a later delivery then proves that the message was still in the queue.
func (m *model) checkOrder() {
	for _, queue := range sortedKeys(m.staysByQueue) {
		orderedStays := slices.DeleteFunc(slices.Clone(m.staysByQueue[queue]), func(s *stay) bool {
			return !m.hasSingleCopy(s.location) || !m.isConfirmed(s) && !m.isRoutedAtOnce(s)
		})
		for _, s := range orderedStays {
			var previous *delivery
			for _, next := range m.deliveries[s.location] {
				w := readyPeriod{s, previous, next}
				previous = next
				if m.mayBeHeldByPrefetch(w) {
					continue
				}
				if s.parent == nil && s.message.Outcome == history.Done || w.previous != nil {
					m.checkRequestsDuring(w)
				}
				if overtaker := m.findOvertaker(w, orderedStays); overtaker != nil {
					m.addViolation(Order, "%v was ready until %v, and was overtaken by message %d at %v", s.location, next.At, overtaker.Message, overtaker.At)
				}
			}
		}
	}
}

// mayBeHeldByPrefetch reports whether a consumer had a global prefetch count. The client's node may then
// briefly hold a message that the channel cannot accept, and return it (docs/reference/compatibility.md).
func (m *model) mayBeHeldByPrefetch(w readyPeriod) bool {
	during := span{From: w.arrival.From, To: w.next.At}
	return slices.ContainsFunc(m.consumers[w.name], func(c *history.Consumer) bool {
		return c.GlobalPrefetch && m.possibleSubscriptionSpan(c).Overlaps(during)
	})
}

// mayBeRequeuedUnsent reports whether the message may have been dispatched by t to a channel that ended before the
// delivery was written to the socket. The message is then requeued without any client seeing it. The next
// single active consumer is not activated until the message has been requeued.
func (m *model) mayBeRequeuedUnsent(w readyPeriod, t timestamp) bool {
	from := w.arrival.From
	if w.previous != nil {
		from = w.previous.earliestRequeue
	}
	return slices.ContainsFunc(m.consumers[w.name], func(c *history.Consumer) bool {
		ended := c.Ending > history.Revoked && c.End.From < w.next.At && (w.previous == nil || c.Start.Channel != w.previous.channel || c.End.From > from)
		return ended && m.possibleSubscriptionSpan(c).Overlaps(span{From: from, To: t})
	}) && !m.hasSingleActiveConsumer(w.name)
}

// mayBeMoving reports whether move_messages may have withdrawn the message during a span. The message returns
// to its position if the destination does not accept it.
func (m *model) mayBeMoving(w readyPeriod, during span) bool {
	return slices.ContainsFunc(m.requestsDuring(during.Intersect(since(w.arrival.From)), ops.MoveMessages), func(r *history.Request) bool {
		return r.Queue == w.name && !r.Copy && !r.Discard
	})
}

func (m *model) hasSingleActiveConsumer(queue string) bool {
	return !m.mayHaveSetting(queue, allTime(), servesAllConsumers)
}

func servesAllConsumers(x setting) bool { return x.Table[ops.SingleActive] == nil }

// findOvertaker returns a delivery of a later message during the period, or nil.
func (m *model) findOvertaker(w readyPeriod, orderedStays []*stay) *delivery {
	if m.mayBeKeyed(w.name) && (w.message.Groups != "" || !w.isFirstDispatch()) {
		return nil // see checkKeys
	}
	for _, later := range orderedStays {
		if m.mayTakeTurns(w.stay, later) {
			continue
		}

		ranksDiffer := func(x setting) bool { return x.level(w.message) != x.level(later.message) }
		for _, d := range m.deliveries[later.location] {
			if !d.precedes(w.next) || !m.entersBefore(w.stay, later) || m.mayBeRequeuedUnsent(w, d.At) || m.mayBeMoving(w, span{From: d.earliestDispatch, To: d.At}) {
				continue
			}
			if m.mayHaveSetting(w.name, m.dispatchSpan(d), ranksDiffer) {
				continue
			}
			if w.isFirstDispatch() || m.isReadyFor(w, d.channel, d.earliestDispatch) || m.hadSoleConsumer(w, d) {
				return d
			}
		}
	}
	return nil
}

// entersBefore reports whether one message certainly enters a queue before another.
func (m *model) entersBefore(s, later *stay) bool {
	if s.parent == nil && later.parent == nil {
		a, b := s.message, later.message
		return s.arrival.To != never && a.To < b.From || a.Channel == b.Channel && a.ID < b.ID || m.commitsBefore(s, later)
	}
	return s.parent != nil && later.parent != nil && m.leavesBefore(s, later)
}

// isFirstDispatch reports whether the message has not been dispatched before.
func (w readyPeriod) isFirstDispatch() bool { return w.previous == nil && !w.next.Redelivered }

// isReadyFor reports whether the message is ready for a frame that a channel sends at t.
func (m *model) isReadyFor(w readyPeriod, ch *history.Channel, t timestamp) bool {
	if w.isFirstDispatch() {
		return w.message.To < t || w.message.Channel == ch && w.message.From < t && !ch.Transactional && !m.broker.ReordersRequests
	}
	p := w.previous
	if p == nil || !m.requeuesInPlace(w.name) || !m.faults.noDisruption(span{From: p.earliestDispatch, To: w.next.At}) {
		return false
	}
	var connection *history.Connection
	if ch != nil && !m.broker.ReordersRequests {
		connection = ch.Connection
	}
	returned := p.Settlement != ops.Hold && p.tookEffectBefore(connection, t) ||
		p.Settlement == ops.Hold && p.channel.Ending == history.Closed && m.faults.deadline(p.channel.End.To) < t
	// Only a consumer that ends can have held the message without its client seeing it. A cancelled consumer
	// has requeued the message by the time of basic.cancel-ok.
	return returned && !slices.ContainsFunc(m.consumers[w.name], func(c *history.Consumer) bool {
		return c.Ending == history.Cancelled && c.End.Overlaps(span{From: t, To: w.next.At}) ||
			c.Ending > history.Cancelled && m.faults.effectSpan(c.End, history.Unknown).Overlaps(span{From: min(t, p.SettledAt), To: w.next.At}) ||
			c.Ending > history.Cancelled && c.Start.From < w.next.At && c.End.To > p.At && c.Start.Channel != p.channel
	})
}

// hadSoleConsumer reports whether the message was ready when d was dispatched, because only d's consumer
// could receive messages: it is the only consumer so far, or the successor of a single active consumer.
func (m *model) hadSoleConsumer(w readyPeriod, d *delivery) bool {
	if d.Consumer == nil || d.Consumer != w.next.Consumer || !m.requeuesInPlace(w.name) {
		return false
	}
	if p := w.previous; p != nil {
		// A slow reader may see its delivery after the successor has received, and returned, the same message.
		reachedSuccessor := func(x *delivery) bool { return x.Consumer == d.Consumer && x.At <= p.At && x.At >= p.earliestDispatch }
		return !slices.ContainsFunc(m.deliveries[w.location], reachedSuccessor) && m.hasSingleActiveConsumer(w.name) && p.Consumer != nil && p.Consumer != d.Consumer && p.Settlement == ops.Hold &&
			p.Consumer.Ending > history.Revoked && p.Request.Args == nil && d.Request.Args == nil && p.At < d.At
	}
	during := span{From: w.arrival.From, To: w.next.At}
	return !slices.ContainsFunc(m.requestsDuring(during, ops.Get), func(r *history.Request) bool { return r.Queue == w.name }) &&
		!slices.ContainsFunc(m.consumers[w.name], func(c *history.Consumer) bool {
			return c != d.Consumer && m.possibleSubscriptionSpan(c).Overlaps(during)
		})
}

// requeuesInPlace reports whether messages return to their position in a queue without a delay, and only at a
// client's request.
func (m *model) requeuesInPlace(queue string) bool {
	return !m.mayHaveSetting(queue, allTime(), func(config setting) bool {
		return config.Table["x-delayed-retry-min"] != nil || config.Table["x-consumer-timeout"] != nil ||
			m.broker.ReordersReturns && config.Table["x-queue-type"] == "quorum"
	})
}

// checkRequestsDuring reports a violation for each basic.get, purge, drain or cancellation that missed the message
// while it was ready.
func (m *model) checkRequestsDuring(w readyPeriod) {
	for _, r := range m.Requests {
		if r.Queue != w.name || r.Outcome != history.Done || r.To > w.next.earliestDispatch {
			continue
		}
		missed := r.Op == ops.Purge || r.Op == ops.ForcePurge || (r.Op == ops.Get && r.Empty || m.endsIdleConsumer(r) || m.drainsEmptyQueue(r)) && m.unblockedAt(w.stay) < r.From && !m.mayAwaitCommit(r)
		if missed && !m.mayWithhold(r) && !m.mayBeRequeuedUnsent(w, r.To) && !m.mayBeMoving(w, r.Span) && m.isReadyFor(w, r.Channel, r.From) {
			m.addViolation(Order, "%v was ready until %v, and %s missed it at %v", w.location, w.next.At, r.Op, r.From)
		}
	}
}

// endsIdleConsumer reports whether a request cancels an active consumer with unlimited credit that
// has received nothing.
func (m *model) endsIdleConsumer(r *history.Request) bool {
	lately := span{From: r.From - m.broker.Latency, To: r.To}
	if r.Op != ops.Cancel || !m.faults.undisturbed(r.Span) || m.mayHaveSetting(r.Queue, lately, hasArgument(ops.SingleActive)) {
		return false
	}
	return !m.broker.ReordersRequests && slices.ContainsFunc(m.consumers[r.Queue], func(c *history.Consumer) bool {
		return c.End == r.Span && c.Prefetch == 0 && c.Start.Args == nil && c.Start.To+m.broker.Latency < r.From &&
			!slices.ContainsFunc(m.Deliveries, func(d *history.Delivery) bool { return d.Consumer == c })
	})
}
