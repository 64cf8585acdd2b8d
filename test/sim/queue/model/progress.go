package model

import (
	"slices"
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

const (
	notFound = 404
	// responseTimeout is how long a healthy cluster may take to respond to a pending request.
	responseTimeout = 10 * time.Second
)

// checkProgress finds stalls, and connections, queues and consumers that end without a cause. A consumer that
// receives nothing is reported as a conservation violation.
func (m *model) checkProgress() {
	for _, text := range m.ProtocolErrors {
		m.addViolation(Progress, "%s", text)
	}
	for _, r := range m.Requests {
		m.checkResponse(r)
	}
	for _, message := range m.Messages {
		if message.To == never && !message.Channel.Transactional {
			m.addViolation(Progress, "message %d was neither confirmed nor refused", message.ID)
		}
	}
	for _, c := range m.Consumers {
		if during := (span{From: c.Start.From, To: c.End.To}); c.Ending == history.Revoked && m.queues[c.Start.Queue].mustExist(during) && !m.faults.precedesDataLoss(during.From) {
			m.addViolation(Progress, "the broker cancelled a consumer of %s at %v, although the queue exists", c.Start.Queue, c.End.To)
		}
	}
	for _, ch := range m.Channels {
		if ch.Ending == history.Lost && m.faults.undisturbed(ch.End) && !m.mayBeClosedByOperator(ch) && !(m.broker.FailsAtDeletions && m.hasDeletionDuring(ch.End)) {
			m.addViolation(Progress, "the broker closed %v at %v without a cause", ch, ch.End.To)
		}
	}
}

// mayBeClosedByOperator reports whether a command may have ended the connection of a channel.
func (m *model) mayBeClosedByOperator(ch *history.Channel) bool {
	return len(m.requestsDuring(ch.End, ops.CloseAllConnections, ops.CloseUserConnections, ops.DeleteUser, ops.DeleteVHost)) > 0
}

func (m *model) hasDeletionDuring(during span) bool {
	for _, registers := range []map[string]register{m.queues, m.exchanges} {
		for _, r := range registers {
			if r.hasDeletionDuring(during) {
				return true
			}
		}
	}
	return false
}

func (m *model) checkResponse(r *history.Request) {
	queue := m.queues[r.Queue]
	switch {
	case r.Queue == ops.ReplyQueue && r.Error != history.NoResponse:
	case r.Error == history.NoResponse && m.mayBlock(r):
	case r.Error == history.NoResponse && m.faults.mayBlock(span{From: r.To - responseTimeout, To: r.To}) && m.unconfirmedBytes(r.Channel.Connection, r.Span) > 0:
	case r.Error == history.NoResponse && m.faults.undisturbed(span{From: r.To - responseTimeout, To: r.To}):
		m.addViolation(Progress, "%s at %v got no response", r.Op, r.From)
	case r.Op == ops.Get || r.Op == ops.Consume || r.Op == ops.Purge:
		if r.Code == notFound && queue.mustExist(r.Span) {
			m.addViolation(Progress, "%s at %v did not find %s, which exists", r.Op, r.From, r.Queue)
		}
		if r.Outcome == history.Done && !queue.mayExist(r.Span) {
			m.addViolation(Origin, "%s at %v found %s, which does not exist", r.Op, r.From, r.Queue)
		}
	case r.Op == ops.DeclareQueue && r.Outcome == history.Done && !r.Channel.STOMP && r.Consumers < m.minConsumerCount(r):
		m.addViolation(Progress, "%s had at least %d consumers at %v, and reported %d", r.Queue, m.minConsumerCount(r), r.From, r.Consumers)
	case r.IfUnused && r.Queue != "" && r.Outcome == history.Done && m.minConsumerCount(r) > 0:
		m.addViolation(Conservation, "%s was deleted as unused at %v, although it had a consumer", r.Queue, r.From)
	case r.IfEmpty && r.Outcome == history.Done:
		m.checkRacingPublishes(r)
	}
}

// checkRacingPublishes checks that a plain queue that was deleted as empty had accepted no message. A mandatory
// message that it did not accept is returned.
func (m *model) checkRacingPublishes(r *history.Request) {
	others := slices.DeleteFunc(slices.Clone(m.Requests), func(x *history.Request) bool { return x == r || x.Queue != r.Queue || x.Outcome == history.Refused })
	if len(others) != 1 || others[0].From > r.From || len(m.queues[r.Queue].deletions()) > 1 || !m.faults.undisturbed(r.Span) || m.broker.ReordersRequests ||
		m.mayHaveSetting(r.Queue, allTime(), func(x setting) bool { return len(x.Table) > 0 }) {
		return
	}
	for _, x := range m.Messages {
		if x.Key == r.Queue && x.Exchange+x.CC+x.BCC == "" && x.Mandatory && !x.Channel.STOMP && x.TTLMs == 0 && x.Outcome == history.Done && !x.Returned && x.Overlaps(r.Span) {
			m.addViolation(Conservation, "%s was deleted as empty at %v, although it had accepted message %d", r.Queue, r.From, x.ID)
		}
	}
}

// minConsumerCount counts the consumers that a request has certainly found on its queue.
func (m *model) minConsumerCount(r *history.Request) (n int) {
	otherDeletions := slices.DeleteFunc(m.queues[r.Queue].deletions(), func(w write) bool { return w.From == r.From })
	for _, c := range m.consumers[r.Queue] {
		subscribed := m.certainSubscriptionSpan(c)
		if c.Ending == history.Revoked && c.End.To > r.From { // this request cancelled the consumer, unless there is another deletion
			subscribed.To = m.faults.nextDisruption(c.Start.From)
		}
		lifetime := span{From: c.Start.From, To: r.To}
		if subscribed.From < r.From && subscribed.To > r.To && !slices.ContainsFunc(otherDeletions, func(w write) bool { return w.Overlaps(lifetime) }) {
			n++
		}
	}
	return n
}
