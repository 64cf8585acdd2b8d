package model

import (
	"slices"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// checkDepths compares the depths and removal counters that the broker reported with the history.
func (m *model) checkDepths() {
	incomplete := m.lacksStays()
	for _, d := range m.Depths {
		if incomplete || slices.ContainsFunc(m.faults.delays, d.Overlaps) {
			continue
		}
		m.checkDepth(d)
		if d.Removals != nil {
			m.checkRemovals(d)
			m.checkLosses(d)
			m.checkExpiredAreKept(d)
		}
	}
}

// lacksStays reports whether the model omits some of the stays that a queue may have.
func (m *model) lacksStays() bool {
	return m.truncated || slices.ContainsFunc(m.Messages, func(message *history.Message) bool { return m.skippedMessages[message.ID] })
}

func (m *model) checkDepth(d history.Depth) {
	var certain, possible, unexpired int
	deadLetters := m.mayHaveSetting(d.Queue, span{From: -never, To: d.To}, hasArgument("x-dead-letter-exchange"))
	for _, s := range m.staysByQueue[d.Queue] {
		if m.isPresentDuring(s, d.Span) || m.mustRemainDuring(s, d.Span) {
			certain++
		}
		if s.arrival.From <= d.To && s.latestExit >= d.From {
			possible++
			if !m.mustHaveExpired(s, d.Span) {
				unexpired++
			}
		} else if s.arrival.From <= d.To && deadLetters && slices.ContainsFunc(m.deliveries[s.location], isRejected) {
			possible++ // a dead letter counts as unacknowledged until its destination has it
		}
	}
	// A message that waits for a retry, or that a move has withdrawn, may count as neither ready nor unacknowledged.
	if m.mayHaveSetting(d.Queue, allTime(), hasArgument("x-delayed-retry-min")) || len(m.requestsDuring(d.Span, ops.MoveMessages)) > 0 {
		certain, unexpired = 0, possible
	}
	switch depth := d.Ready + d.Unacked; {
	case depth < certain || depth > possible:
		m.addViolation(Obligation, "%s reported %d messages at %v, and had %d to %d", d.Queue, depth, d.From, certain, possible)
	case d.Ready > unexpired:
		m.addViolation(Obligation, "%s reported %d ready messages at %v, and all but %d had expired", d.Queue, d.Ready, d.From, unexpired)
	case !m.mayHaveUnobservedDelivery(d.Queue, span{From: d.From - enforcementTime, To: d.To}) && !m.mayReceiveDuring(d.Queue, d.Span) &&
		!m.mayCountExpiredAsReady(d.Queue, d.To) && m.mustHaveDroppedHead(d.Queue, queueLength{messages: d.Ready}, d.Span):
		m.addViolation(Obligation, "%s exceeded its length limit at %v, with %d ready messages", d.Queue, d.From, d.Ready)
	}
}

// mayCountExpiredAsReady reports whether expired messages of a queue may wait for their destination at t. They
// count as ready, but not towards the length limit.
func (m *model) mayCountExpiredAsReady(queue string, t timestamp) bool {
	return m.mayHoldDeadLetters[queue] && slices.ContainsFunc(m.staysByQueue[queue], func(s *stay) bool { return s.earliestExpiry <= t })
}

func isRejected(d *delivery) bool { return d.Settlement == ops.Reject }

// isPresentDuring reports whether deliveries prove that a message was in its queue throughout a span.
func (m *model) isPresentDuring(s *stay, during span) bool {
	deliveries := m.deliveries[s.location]
	return m.hasSingleCopy(s.location) && len(deliveries) > 0 && min(s.arrival.To, deliveries[0].At) < during.From &&
		deliveries[len(deliveries)-1].earliestDispatch > during.To
}

// mayReceiveDuring reports whether a message may arrive in a queue during a span. The queue may then briefly
// exceed its length limit.
func (m *model) mayReceiveDuring(queue string, during span) bool {
	during.From -= enforcementTime
	return slices.ContainsFunc(m.staysByQueue[queue], func(s *stay) bool { return s.arrival.Overlaps(during) })
}

// mustHaveExpired reports whether a message can no longer be ready during a span. Only the message at the head
// of a queue expires, so all that may be ahead of it must have expired too. An expired message counts as
// ready until its dead letter has arrived.
func (m *model) mustHaveExpired(s *stay, during span) bool {
	during.From -= enforcementTime
	isLate := func(other *stay) bool { return m.latestExpiry(other) > during.From }
	if isLate(s) || !m.removesPromptly(during) || m.mayHoldDeadLetters[s.name] || m.mayHaveUnobservedDelivery(s.name, during) {
		return false
	}
	hasPriorities := m.mayHaveSetting(s.name, allTime(), setting.hasPriorities)
	return !slices.ContainsFunc(m.staysByQueue[s.name], func(other *stay) bool {
		return (hasPriorities || other.arrival.From <= s.arrival.To) && other.latestExit >= during.From && isLate(other)
	})
}

// checkRemovals checks that a queue's counters add up, and that the history explains them.
func (m *model) checkRemovals(d history.Depth) {
	removed := 0
	for _, reason := range sortedKeys(d.Removals.Reasons) {
		count := d.Removals.Reasons[reason]
		removed += count
		if count > 0 && !m.mayRemoveFor(reason, d) {
			m.addViolation(Obligation, "%s counted %d removals as %s at %v, without a cause", d.Queue, count, reason, d.From)
		}
	}
	if r := d.Removals; r.Enqueued != r.Present+removed || r.Enqueued > len(m.staysByQueue[d.Queue]) {
		m.addViolation(Obligation, "%s counted %d enqueued, %d present and %d removed messages at %v, and received at most %d",
			d.Queue, r.Enqueued, r.Present, removed, d.From, len(m.staysByQueue[d.Queue]))
	}
	certain, possible := m.countAcknowledgements(d)
	if count := d.Removals.Reasons["acknowledged"]; count < certain || count > possible {
		m.addViolation(Obligation, "%s counted %d acknowledgements at %v, and had %d to %d", d.Queue, count, d.From, certain, possible)
	}
}

// checkExpiredAreKept checks that the trash has the messages that have expired when their queue no longer had a TTL.
func (m *model) checkExpiredAreKept(d history.Depth) {
	if d.KeptExpired == nil {
		return
	}

	forGood := 0
	for _, s := range m.staysByQueue[d.Queue] {
		mayApply := s.content.ttl > 0 || s.restored || m.mayHaveSetting(d.Queue, since(s.earliestExpiry), hasArgument("x-message-ttl"))
		if s.earliestExpiry <= d.To && mayApply {
			forGood++
		}
	}

	if expired := d.Removals.Reasons["expired"]; expired > forGood+*d.KeptExpired {
		m.addViolation(Conservation, "%s counted %d expired messages, but a TTL applied to at most %d, and the trash has %d", d.Queue, expired, forGood, *d.KeptExpired)
	}
}

// checkLosses checks that the timeline and find_message name only reasons that a queue may have had. Unlike its
// counters, they also cover earlier queues of the same name.
func (m *model) checkLosses(d history.Depth) {
	for _, l := range m.Losses {
		_, isRemoval := d.Removals.Reasons[l.Reason]
		if l.Queue == d.Queue && isRemoval && l.Reason != "queue_deleted" && !m.mayRemoveFor(l.Reason, d) {
			m.addViolation(Obligation, "%s shows a loss of %s as %s, without a cause", l.Command, l.Queue, l.Reason)
		}
	}
}

// countAcknowledgements bounds the acknowledgements that a queue has counted. A deletion resets the count. The
// broker itself acknowledges what it writes to a settled AMQP 1.0 link, even if the client never reads it.
func (m *model) countAcknowledgements(depth history.Depth) (certain, possible int) {
	if slices.ContainsFunc(m.consumers[depth.Queue], func(c *history.Consumer) bool {
		return c.Start.NoAck && c.Start.Channel.AMQP10 != "" && c.Ending > history.Closed
	}) {
		possible = len(m.staysByQueue[depth.Queue])
	}
	for p, deliveries := range m.deliveries {
		for _, d := range deliveries {
			if p.name != depth.Queue || d.Settlement != ops.Ack || d.Request.NoAck && d.channel.AMQP10 == "" || d.SettledAt > depth.To {
				continue
			}
			possible++
			if d.removesMessage() && d.settlementDeadline < depth.From && m.queues[p.name].mustExist(span{From: d.Request.From, To: depth.To}) {
				certain++
			}
		}
	}
	return certain, possible
}

// mayRemoveFor reports whether a queue may have removed a message for a reason by the time of a report.
func (m *model) mayRemoveFor(reason string, d history.Depth) bool {
	past := span{From: -never, To: d.To}
	mayHave := func(test func(setting) bool) bool { return m.mayHaveSetting(d.Queue, past, test) }
	requested := func(test func(*history.Request) bool, kinds ...ops.Op) bool {
		return slices.ContainsFunc(m.requestsDuring(past, kinds...), func(r *history.Request) bool { return r.Queue == d.Queue && test(r) })
	}
	switch reason {
	case "delivered_without_ack":
		return requested(func(r *history.Request) bool { return r.NoAck }, ops.Get, ops.Consume)
	case "expired":
		return slices.ContainsFunc(m.staysByQueue[d.Queue], func(s *stay) bool { return s.earliestExpiry <= d.To })
	case "max_length":
		return mayHave(hasArgument("x-max-length")) || mayHave(hasArgument("x-max-length-bytes"))
	case "delivery_limit":
		return mayHave(func(x setting) bool { _, ok := x.deliveryLimit(); return ok })
	case "duplicate":
		return slices.ContainsFunc(m.staysByQueue[d.Queue], func(s *stay) bool { return s.message.DedupKey != "" })
	case "purged":
		return m.mayPurgeToEvacuate(d.Queue, past) || m.mayHoldDeadLetters[d.Queue] && len(m.requestsDuring(past, ops.DropWaiting)) > 0 ||
			requested(func(r *history.Request) bool { return r.Op != ops.MoveMessages || r.Discard }, ops.Purge, ops.ForcePurge, ops.MoveMessages)
	case "moved":
		return requested(func(r *history.Request) bool { return !r.Copy }, ops.MoveMessages)
	case "dead_lettered", "dead_letter_unroutable":
		return mayHave(hasArgument("x-dead-letter-exchange"))
	case "dead_letter_destination_full":
		return m.mayHoldDeadLetters[d.Queue] && d.To >= m.broker.DeadLetterWait
	}
	return reason == "acknowledged" || reason == "rejected"
}
