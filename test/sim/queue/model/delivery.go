package model

import (
	"fmt"
	"slices"
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// location identifies a copy of a message as a client observes it. Copies that took different routes differ
// in their x-death header, unless an operator has moved or restored one.
type location struct {
	message int
	name    string // of a queue, or of an exchange that stores messages
	header  string
}

func (p location) String() string {
	if p.header == "" {
		return fmt.Sprintf("message %d in %s", p.message, p.name)
	}
	return fmt.Sprintf("message %d in %s with the deaths %s", p.message, p.name, p.header)
}

// delivery is a history.Delivery with the time bounds that the model derives from it.
type delivery struct {
	*history.Delivery
	channel *history.Channel
	// earliestDispatch is the earliest time at which the broker may have dispatched it.
	earliestDispatch timestamp
	// settlementDeadline is the time by which its settlement has taken effect, if it ever does.
	settlementDeadline timestamp
	// settlementCertain is set if the settlement has certainly taken effect.
	settlementCertain bool
	// earliestRequeue is the earliest time at which the message may be ready again.
	earliestRequeue timestamp
}

func (m *model) indexDeliveries() {
	m.deliveries = map[location][]*delivery{}
	settlementTimes := map[*history.Consumer][]timestamp{}
	for _, record := range m.Deliveries {
		if record.Message < 0 {
			m.addViolation(Origin, "%s delivered a message that was not published like that, at %v", record.Request.Queue, record.At)
			continue
		}
		if record.Request.Queue == ops.ReplyQueue {
			continue
		}
		d := &delivery{Delivery: record, channel: record.Request.Channel, earliestDispatch: record.Request.From}
		mayTimeOut := m.mayHaveSetting(d.Request.Queue, allTime(), hasArgument("x-consumer-timeout"))
		if c := d.Consumer; c != nil && c.Prefetch > 0 && !d.Request.NoAck && !mayTimeOut {
			// The consumer's prefetch limit permitted this delivery only after enough earlier deliveries had
			// been settled.
			if n := len(settlementTimes[c]) - c.Prefetch; n >= 0 && m.faultsFor(d.channel, d.Request.Queue).keepsPrefetch(d.channel.Node, span{From: c.Start.From, To: d.At}) {
				d.earliestDispatch = slices.Sorted(slices.Values(settlementTimes[c]))[n]
			}
			settlementTimes[c] = append(settlementTimes[c], d.SettledAt)
		}
		if d.earliestDispatch > d.At {
			m.addViolation(Progress, "a consumer of %s received message %d beyond its prefetch count", d.Request.Queue, d.Message)
			d.earliestDispatch = d.Request.From
		}
		m.boundSettlement(d, mayTimeOut)
		p := location{d.Message, d.Request.Queue, formatDeaths(d.Deaths)}
		m.deliveries[p] = append(m.deliveries[p], d)
	}
}

// boundSettlement sets the settlementDeadline, settlementCertain and earliestRequeue fields of d.
func (m *model) boundSettlement(d *delivery, mayTimeOut bool) {
	faults, sentAt := m.faultsFor(d.channel, d.Request.Queue), d.SettledAt
	for _, message := range m.Messages { // the broker may stop reading while it waits for an earlier publish
		if message.Channel == d.channel && message.From < d.SettledAt && !d.channel.Transactional {
			sentAt = max(sentAt, message.To)
		}
	}
	d.settlementDeadline = faults.deadline(sentAt)
	if d.CommittedAt != 0 {
		d.settlementDeadline = d.CommittedAt
	}
	// The client may have read the delivery late, and a fault may have requeued the message before that.
	dispatchedAt := max(d.earliestDispatch, d.At-readDelay)
	during := span{From: dispatchedAt, To: d.settlementDeadline}
	switch closed := d.channel.Ending == history.Closed && d.SettledAt < d.channel.End.From && !m.broker.ReordersRequests; {
	case d.Settlement == ops.Hold || mayTimeOut || d.settlementDeadline == never:
	case d.CommittedAt != 0: // a fault that begins after tx.commit-ok cannot undo it
		d.settlementCertain = faults.noDisruption(span{From: dispatchedAt, To: max(dispatchedAt, d.CommittedAt-m.broker.Latency)})
	case d.Request.NoAck: // a new leader repeats the delivery unless its removal was committed
		d.settlementCertain = faults.undisturbed(span{From: dispatchedAt - rebalanceWait, To: d.settlementDeadline})
	case m.isStoredBeforeFault(d, span{From: dispatchedAt, To: sentAt}):
		d.settlementCertain, d.settlementDeadline = true, min(d.settlementDeadline, sentAt+m.ackStoreTime())
	case closed && d.settlementDeadline > d.channel.End.From:
		d.settlementCertain = faults.undisturbed(during)
	default:
		d.settlementCertain = d.settlementDeadline <= d.channel.End.From && faults.noDisruption(during)
	}
	d.earliestRequeue = never
	if d.Settlement == ops.Requeue || d.Settlement == ops.Fail {
		d.earliestRequeue = d.SettledAt
	}
	if !d.settlementCertain && d.Request.NoAck {
		d.earliestRequeue = d.earliestDispatch
	} else if !d.settlementCertain {
		d.earliestRequeue = min(d.earliestRequeue, d.channel.End.From, faults.nextDisruption(dispatchedAt))
	}
	if mayTimeOut {
		d.earliestRequeue = min(d.earliestRequeue, m.earliestTimeout(d))
	}
}

// dispatchSpan returns the span in which the broker has dispatched a delivery.
func (m *model) dispatchSpan(d *delivery) span {
	return span{From: max(d.earliestDispatch, m.Messages[d.Message].From), To: d.At}
}

// removesMessage reports whether the delivery has certainly taken the message out of its queue.
func (d *delivery) removesMessage() bool {
	return d.settlementCertain && (d.Settlement == ops.Ack || d.Settlement == ops.Reject)
}

// precedes reports whether the broker has certainly dispatched d before later.
func (d *delivery) precedes(later *delivery) bool {
	sameStream := d.Request == later.Request && d.Consumer != nil
	return d.At < later.earliestDispatch || sameStream && d.At < later.At
}

// tookEffectBefore reports whether the settlement certainly precedes a frame that a connection sent at t.
func (d *delivery) tookEffectBefore(c *history.Connection, t timestamp) bool {
	return d.settlementCertain && (d.settlementDeadline <= t || c == d.channel.Connection && d.SettledAt <= t)
}

// readDelay bounds the time from a dispatch until a healthy client reads the delivery. A client may stop
// reading for up to a second.
const readDelay = 1500 * time.Millisecond
