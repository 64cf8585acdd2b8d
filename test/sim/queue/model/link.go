package model

import (
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// creditUseTime is how long a cluster without faults may leave a message ready, while a consumer sees unused credit.
const creditUseTime = readDelay + 500*time.Millisecond

// checkLinks checks what AMQP 1.0 adds to the guarantees of consumers and publishers. The driver itself notices
// a delivery without credit, and a message whose bare bytes have changed.
func (m *model) checkLinks() {
	for _, d := range m.Detaches {
		if !m.mayDetach(d) {
			m.addViolation(Progress, "node%d detached a link of %q at %v without a cause: %s", d.Node, d.Exchange+d.Queue, d.To, d.Error)
		}
	}
	for _, d := range m.Deliveries {
		if d.Request.Second && d.Settlement != ops.Hold && !d.SettledByBroker && d.Consumer.Ending == history.Open {
			m.addViolation(Progress, "the broker never settled message %d, whose outcome was sent at %v", d.Message, d.SettledAt)
		}
	}
}

// mayDetach reports whether a link may have lost its permission, its queue or its exchange. No fault is a reason
// to detach a link.
func (m *model) mayDetach(d history.Detach) bool {
	switch {
	case d.Condition == "amqp:unauthorized-access":
		return d.Restricted || len(m.requestsDuring(d.Span, ops.DeleteVHost)) > 0
	case d.Condition != "amqp:resource-deleted" && d.Condition != "amqp:not-found":
		return false
	case d.Exchange != "":
		return !m.exchanges[d.Exchange].mustExist(d.Span) || m.faults.precedesDataLoss(d.From)
	}
	return d.Queue != "" && (!m.queues[d.Queue].mustExist(d.Span) || m.faults.precedesDataLoss(d.From))
}

// mayWithholdFromConsumer reports whether a queue may deny a ready message to a consumer that has credit.
func (m *model) mayWithholdFromConsumer(queue string, during span) bool {
	return m.mayBeKeyed(queue) || m.mayBePaused(queue, during) || m.mayHaveSetting(queue, allTime(), hasArgument(rateArgument)) ||
		m.mayHaveSetting(queue, span{From: during.From - m.broker.Latency, To: during.To}, hasArgument(ops.SingleActive))
}

// drainsEmptyQueue reports whether a drain has given up credit, which shows that no message was ready.
func (m *model) drainsEmptyQueue(r *history.Request) bool {
	return r.UnusedCredit && m.faults.undisturbed(r.Span) && !m.mayWithholdFromConsumer(r.Queue, r.Span)
}

// checkCredit checks that no message stays ready while a consumer has credit. A new leader must therefore know
// the credit that its predecessor had.
func (m *model) checkCredit(queue string, delivered []*stay) {
	for _, c := range m.consumers[queue] {
		for _, credited := range c.Credited {
			if credited = credited.Intersect(m.certainSubscriptionSpan(c)); credited.To-credited.From < creditUseTime {
				continue
			}
			for _, s := range delivered {
				w := readyPeriod{s, nil, m.deliveries[s.location][0]}
				waiting := credited.Intersect(span{From: w.arrival.To, To: w.next.earliestDispatch})
				if w.isFirstDispatch() && m.faults.deadlineAfter(waiting.From, creditUseTime) < waiting.To && !m.mayWithholdFromConsumer(queue, waiting) &&
					!m.mayBeHeldByPrefetch(w) && !m.mayBeRequeuedUnsent(w, waiting.To) && !m.mayBeMoving(w, waiting) {
					m.addViolation(Obligation, "%v was ready until %v, although %v had credit from %v", w.location, w.next.At, c.Start.Channel, credited.From)
					return
				}
			}
		}
	}
}
