package model

import (
	"slices"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// checkAnnotations checks the marks with which AMQP 1.0 clients annotate the messages that they return or reject.
func (m *model) checkAnnotations() {
	for p, deliveries := range m.deliveries {
		for _, d := range deliveries {
			m.checkMarkOrigin(p, d)
		}

		if !m.skippedMessages[p.message] && m.hasSingleCopy(p) {
			m.checkMarksOfReturns(p, deliveries)
			m.checkMarkOfRejection(p, deliveries[0])
		}
	}
}

// hasAnnotated reports whether the client has sent the delivery's mark.
func hasAnnotated(d *history.Delivery) bool {
	return d.Mark != 0 && d.Settlement != ops.Hold && d.Settlement != ops.Ack
}

func (m *model) checkMarkOrigin(p location, d *delivery) {
	if d.SeenMark == nil || *d.SeenMark == 0 {
		return
	}

	explains := func(other *history.Delivery) bool {
		return other.Mark == *d.SeenMark && other.Message == d.Message && hasAnnotated(other) && other.SettledAt <= d.At
	}
	if !slices.ContainsFunc(m.Deliveries, explains) {
		m.addViolation(Origin, "%v had the annotation %d at %v, which no client had given it", p, *d.SeenMark, d.At)
	}
}

// checkMarksOfReturns requires that a message keeps the mark of a return until a later return replaces it.
func (m *model) checkMarksOfReturns(p location, deliveries []*delivery) {
	for i, returned := range deliveries {
		if !hasAnnotated(returned.Delivery) || returned.Settlement == ops.Reject || !returned.settlementCertain {
			continue
		}

		// The leader may deliver the message again before its annotations are replicated.
		untilReplicated := span{From: m.dispatchSpan(returned).From, To: returned.settlementDeadline + m.broker.Latency}
		if !m.faults.undisturbed(untilReplicated) {
			continue
		}

		for _, d := range deliveries[i+1:] {
			if d.SeenMark != nil && *d.SeenMark < returned.Mark {
				m.addViolation(Obligation, "%v was returned with the annotation %d, but had %d at %v", p, returned.Mark, *d.SeenMark, d.At)
				return
			}
		}
	}
}

// checkMarkOfRejection requires a mark on a dead letter if each rejection that can have caused it had one.
func (m *model) checkMarkOfRejection(p location, d *delivery) {
	if d.SeenMark == nil || len(d.Deaths) == 0 || d.Deaths[0].Reason != reasonRejected {
		return
	}

	var marks []int
	for _, other := range m.Deliveries {
		if other.Message == d.Message && other.Settlement == ops.Reject && other.Request.Queue == d.Deaths[0].Queue {
			marks = append(marks, other.Mark)
		}
	}

	if len(marks) > 0 && *d.SeenMark < slices.Min(marks) {
		m.addViolation(Obligation, "%v was rejected with one of the annotations %v, but had %d at %v", p, marks, *d.SeenMark, d.At)
	}
}
