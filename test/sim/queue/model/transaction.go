package model

import (
	"slices"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

const preconditionFailed = 406

// atomicTransaction is a transaction that acknowledges or rejects messages of a queue with x-atomic-transactions.
type atomicTransaction struct {
	*history.Transaction
	removed []location // the messages that it acknowledges or rejects
	// outcome is that of its commit or, if that is unknown, what the deliveries of its messages show.
	outcome history.Outcome
}

// latestEnd returns the time by which the transaction's messages were in their queues.
func (t *atomicTransaction) latestEnd() timestamp {
	if t.Commit.Outcome == history.Done {
		return t.Commit.To
	}
	return never
}

func (t *atomicTransaction) settlesSeveralQueues() bool {
	return slices.ContainsFunc(t.Settled, func(d *history.Delivery) bool {
		return (d.Settlement == ops.Ack || d.Settlement == ops.Reject) && d.Request.Queue != t.removed[0].name
	})
}

// indexTransactions determines the outcomes of the atomic transactions. The other checks then require all of a
// transaction's effects, or permit none of them.
func (m *model) indexTransactions() {
	m.transactionOf, m.voidedSettlements = map[*history.Message]*atomicTransaction{}, map[*history.Delivery]bool{}
	delivered := map[int]bool{}
	for _, d := range m.Deliveries {
		delivered[d.Message] = true
	}
	for _, record := range m.Transactions {
		t := &atomicTransaction{Transaction: record, outcome: record.Commit.Outcome}
		for _, d := range record.Settled {
			if queue := d.Request.Queue; (d.Settlement == ops.Ack || d.Settlement == ops.Reject) && m.mayHaveSetting(queue, allTime(), hasArgument("x-atomic-transactions")) {
				t.removed = append(t.removed, location{d.Message, queue, formatDeaths(d.Deaths)})
			}
		}
		if len(t.removed) == 0 {
			continue
		}
		switch {
		case t.outcome != history.Unknown:
		case slices.ContainsFunc(t.Messages, func(x *history.Message) bool { return delivered[x.ID] }):
			t.outcome = history.Done
		case len(m.Undrained) == 0 && slices.ContainsFunc(t.Messages, m.mustBeRouted):
			t.outcome = history.Refused // the generated destinations drop no message
		}
		for _, message := range t.Messages {
			m.transactionOf[message] = t
		}
		for _, d := range t.Settled {
			m.voidedSettlements[d] = t.outcome == history.Refused
		}
		m.transactions = append(m.transactions, t)
	}
}

func (m *model) mustBeRouted(message *history.Message) bool {
	c := contentOf(message)
	return len(m.route(message.Exchange, c.keys(), c, since(message.From), nil).required) > 0
}

// outcomeOf returns whether a message was published.
func (m *model) outcomeOf(message *history.Message) history.Outcome {
	if t := m.transactionOf[message]; t != nil {
		return t.outcome
	}
	return message.Outcome
}

// mayBlock reports whether a request commits an atomic transaction that may wait for a full queue.
func (m *model) mayBlock(r *history.Request) bool {
	return m.anyQueueRejectsPublishes() && slices.ContainsFunc(m.transactions, func(t *atomicTransaction) bool { return t.Commit == r })
}

func (m *model) checkTransactions() {
	committedAt := map[location]timestamp{}
	for _, t := range m.transactions {
		if t.outcome == history.Done && t.settlesSeveralQueues() {
			m.addViolation(Atomicity, "the atomic commit at %v settled messages of several queues", t.Commit.From)
		}
		if t.Commit.Code == preconditionFailed && !t.settlesSeveralQueues() && !slices.ContainsFunc(t.Messages, m.mayBeTooLarge) && !m.mayConflict(t) {
			m.addViolation(Progress, "the atomic commit at %v failed without a cause: %s", t.Commit.From, t.Commit.Error)
		}
		for _, p := range t.removed {
			if t.outcome != history.Done || !m.hasSingleCopy(p) {
				continue
			}
			if other, ok := committedAt[p]; ok {
				m.addViolation(Atomicity, "%v was settled by the commits at %v and %v", p, other, t.Commit.From)
			}
			committedAt[p] = t.Commit.From
			m.checkRemovedByCommit(t, p)
			m.checkBackupsOfCommit(t, p)
		}
	}
}

// mayConflict reports whether a message of a transaction may have been requeued, or its queue may have been
// unavailable.
func (m *model) mayConflict(t *atomicTransaction) bool {
	queue, during := t.removed[0].name, span{From: t.Commit.Channel.Opened, To: t.Commit.To}
	return !m.faults.undisturbed(during) || !m.queues[queue].mustExist(during) || m.mayHaveSetting(queue, during, hasArgument("x-consumer-timeout"))
}

// checkRemovedByCommit checks that a message is not dispatched once a result of its transaction is visible.
func (m *model) checkRemovedByCommit(t *atomicTransaction, p location) {
	visibleAt := never
	if t.Commit.Outcome == history.Done {
		visibleAt = t.Commit.To
	}
	for _, d := range m.Deliveries {
		if d.Message >= 0 && m.transactionOf[m.Messages[d.Message]] == t {
			visibleAt = min(visibleAt, d.At)
		}
	}
	for _, d := range m.deliveries[p] {
		if d.earliestDispatch > visibleAt {
			m.addViolation(Atomicity, "%v was delivered at %v, although the commit at %v had taken effect", p, d.At, t.Commit.From)
		}
	}
}

// checkBackupsOfCommit checks that a backup has either a settled message or the results of its transaction.
func (m *model) checkBackupsOfCommit(t *atomicTransaction, source location) {
	for _, r := range m.Requests {
		if r.Op != ops.Backup || r.Outcome != history.Done {
			continue
		}
		hasSource := countSaved(r, source) > 0
		for p := range m.deliveries {
			if m.transactionOf[m.Messages[p.message]] != t || p.header != "" || !m.hasSingleCopy(p) {
				continue
			}
			if m.queues[p.name].mayMatch(allTime(), isInMemory) { // a backup has only durable queues
				continue
			}
			switch hasResult := countSaved(r, p) > 0; {
			case hasSource && hasResult:
				m.addViolation(Atomicity, "the backup at %v has both %v and its result, %v", r.From, source, p)
			case !hasSource && !hasResult && m.isPresentBefore(m.stays[source][0], r.Span) && m.isPresentAfter(p, r.Span):
				m.addViolation(Atomicity, "the backup at %v has neither %v nor its result, %v", r.From, source, p)
			}
		}
	}
}
