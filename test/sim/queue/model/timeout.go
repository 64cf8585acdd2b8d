package model

import (
	"slices"
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

const timeoutArgument = "x-consumer-timeout"

// earliestTimeout returns the earliest time at which a delivery may time out.
func (m *model) earliestTimeout(d *delivery) timestamp {
	shortest := never
	for _, x := range m.settings[d.Request.Queue] {
		timeout, ok := x.duration(timeoutArgument)
		if ok {
			shortest = min(shortest, timeout)
		}
	}
	return min(never, max(d.earliestDispatch, m.Messages[d.Message].From)+shortest)
}

// latestTimeout returns the time by which a delivery has timed out, and its node knows that. It returns never
// unless the client held the delivery until then.
func (m *model) latestTimeout(d *delivery) timestamp {
	if d.Consumer == nil || d.Request.NoAck || d.channel.Transactional {
		return never
	}
	var longest time.Duration
	if m.mayHaveSetting(d.Request.Queue, since(d.Request.From), func(x setting) bool {
		timeout, ok := x.duration(timeoutArgument)
		longest = max(longest, timeout)
		return !ok
	}) {
		return never
	}
	at := m.faults.deadlineAfter(d.At+longest+longest/10, enforcementTime)
	held := span{From: d.Request.From, To: at}
	if at >= min(d.SettledAt, d.channel.End.From) || !m.faults.noDisruption(held) || !m.isSameQueue(d.Request.Queue, held) {
		return never
	}
	return at
}

// mayHaveTimedOut reports whether a timeout may have stopped the deliveries to a consumer by t.
func (m *model) mayHaveTimedOut(c *history.Consumer, t timestamp) bool {
	life := span{From: c.Start.From, To: t}
	if !m.mayHaveSetting(c.Start.Queue, allTime(), hasArgument(timeoutArgument)) {
		return false
	}
	if !m.removesPromptly(life) || m.mayDelayDeliveries(c) {
		return true
	}
	for _, deliveries := range m.deliveries {
		if slices.ContainsFunc(deliveries, func(d *delivery) bool { return d.Consumer == c && m.earliestTimeout(d) < min(t, d.settlementDeadline) }) {
			return true
		}
	}
	return false
}

// mayDelayDeliveries reports whether deliveries to a consumer may wait on its node.
func (m *model) mayDelayDeliveries(c *history.Consumer) bool {
	return c.GlobalPrefetch || len(m.requestsDuring(allTime(), ops.StopReading)) > 0
}

// voidLateSettlements requires a message to be delivered again if an AMQP 1.0 client settles it too late.
func (m *model) voidLateSettlements() {
	for _, deliveries := range m.deliveries {
		for _, d := range deliveries {
			if d.channel.AMQP10 != "" && m.latestTimeout(d) != never {
				m.voidedSettlements[d.Delivery] = true
			}
		}
	}
}

// checkTimeouts checks that the work of a consumer that has timed out goes to others.
func (m *model) checkTimeouts() {
	for _, c := range m.Consumers {
		m.checkOverduePlaces(c)
	}

	for p, deliveries := range m.deliveries {
		d := deliveries[0] // during a later delivery, the settlement of an earlier one may remove the message
		timedOutAt := m.latestTimeout(d)
		if timedOutAt == never || !m.hasSingleCopy(p) {
			continue
		}
		m.checkDeliveriesStop(d, timedOutAt)
		if len(deliveries) > 1 {
			m.checkTakeover(p, d.Consumer, span{From: timedOutAt, To: deliveries[1].At})
		}
	}
}

// forgottenAfter is the number of timeouts after which an overdue delivery may lose its prefetch place.
const forgottenAfter = 10

// checkOverduePlaces checks that a consumer's prefetch count includes its deliveries that have timed out.
func (m *model) checkOverduePlaces(c *history.Consumer) {
	ch := c.Start.Channel
	if c.Prefetch <= 0 || c.Start.NoAck || ch.Transactional || ch.AMQP10 != "" || m.mayDelayDeliveries(c) {
		return
	}

	timeout := never
	mayLackTimeout := m.mayHaveSetting(c.Start.Queue, since(c.Start.From), func(x setting) bool {
		d, ok := x.duration(timeoutArgument)
		timeout = min(timeout, d)
		return !ok
	})
	if mayLackTimeout || timeout == never {
		return
	}

	var unsettled []*history.Delivery
	for _, d := range m.Deliveries {
		if d.Consumer != c {
			continue
		}
		mayBeForgotten := func(earlier *history.Delivery) bool {
			return min(earlier.SettledAt, d.At)-earlier.At >= forgottenAfter*timeout-m.broker.Latency
		}
		if slices.ContainsFunc(unsettled, mayBeForgotten) || !m.faults.noDisruption(span{From: c.Start.From, To: d.At}) {
			return
		}

		unsettled = slices.DeleteFunc(unsettled, func(earlier *history.Delivery) bool { return earlier.SettledAt < d.At })
		if len(unsettled) >= c.Prefetch {
			m.addViolation(Progress, "a consumer of %s received message %d beyond its prefetch count, after a timeout", d.Request.Queue, d.Message)
			return
		}
		unsettled = append(unsettled, d)
	}
}

// checkDeliveriesStop checks that the consumer of a delivery that has timed out gets almost nothing while it is
// silent, if other consumers take each message at once. It may get a probe when those wait for their link credit.
func (m *model) checkDeliveriesStop(held *delivery, timedOutAt timestamp) {
	if held.channel.AMQP10 != "" || m.mayDelayDeliveries(held.Consumer) { // the history lacks their responses
		return
	}
	silent := span{From: timedOutAt, To: m.faults.nextDisruption(timedOutAt)}
	for _, d := range m.Deliveries {
		if d.Request.Channel == held.channel && m.faults.deadline(d.SettledAt) > held.At {
			silent.To = min(silent.To, d.SettledAt)
		}
	}
	const probesMax = 2
	probes := 0
	for _, d := range m.Deliveries {
		if d.Consumer == held.Consumer && silent.From < d.At && d.At < silent.To {
			sinceTimeout := span{From: m.earliestTimeout(held), To: d.At}
			if m.faults.undisturbed(sinceTimeout) && m.othersAreIdle(held.Consumer, sinceTimeout) {
				probes++
			}
		}
		if probes > probesMax {
			m.addViolation(Obligation, "a consumer of %s timed out by %v, and got message %d at %v without having responded", d.Request.Queue, timedOutAt, d.Message, d.At)
			return
		}
	}
}

// checkTakeover checks that a message that a consumer has left does not stay ready, if all other consumers
// acknowledge at once.
func (m *model) checkTakeover(p location, left *history.Consumer, ready span) {
	due := m.faults.deadlineAfter(ready.From, enforcementTime)
	mayWait := func(x setting) bool { return x.Table[rateArgument] != nil || x.Table["x-delayed-retry-min"] != nil }
	if due >= ready.To || m.mayBePaused(p.name, allTime()) || m.mayHaveSetting(p.name, allTime(), mayWait) ||
		len(m.requestsDuring(allTime(), ops.MoveMessages)) > 0 || !m.isSameQueue(p.name, span{From: left.Start.From, To: ready.To}) {
		return
	}
	if m.othersAreIdle(left, span{From: ready.From, To: due}) {
		m.addViolation(Progress, "%v waited from %v until %v, although another consumer could take it over", p, ready.From, ready.To)
	}
}

// othersAreIdle reports whether the queue of a consumer has other consumers, and all of them acknowledge at once.
func (m *model) othersAreIdle(except *history.Consumer, during span) bool {
	others := slices.DeleteFunc(slices.Clone(m.consumers[except.Start.Queue]), func(c *history.Consumer) bool { return c == except || c.Start.From > during.To })
	mayBeBusy := func(c *history.Consumer) bool {
		subscribed := m.certainSubscriptionSpan(c)
		return c.Prefetch != 0 || c.Start.Channel.Transactional || m.mayDelayDeliveries(c) || !slices.Equal(c.Start.Settlements, []ops.Settlement{ops.Ack}) ||
			subscribed.From > during.From || subscribed.To < during.To
	}
	return len(others) > 0 && !slices.ContainsFunc(others, mayBeBusy)
}

// rejectSpan returns when a reject may take effect. A late one waits while another consumer has the message.
func (m *model) rejectSpan(d *delivery) span {
	if m.earliestTimeout(d) < d.settlementDeadline {
		return since(d.SettledAt)
	}
	return span{From: d.SettledAt, To: d.settlementDeadline}
}
