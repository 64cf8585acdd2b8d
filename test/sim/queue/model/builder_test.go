package model

import (
	"time"

	"warren/test/harness/fault"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// historyBuilder builds the history of one client. Each event begins 10 s after the one before it.
type historyBuilder struct {
	history.History
	now     timestamp
	channel *history.Channel
}

func newHistoryBuilder() *historyBuilder {
	open := span{From: never, To: never}
	b := &historyBuilder{channel: &history.Channel{Connection: &history.Connection{End: open}, End: open}}
	b.Channels = append(b.Channels, b.channel)
	return b
}

func (b *historyBuilder) nextSpan() span {
	b.now += 10 * time.Second
	return span{From: b.now, To: b.now + time.Millisecond}
}

func (b *historyBuilder) addRequest(step ops.Step) *history.Request {
	r := &history.Request{Step: step, Span: b.nextSpan(), Outcome: history.Done, Channel: b.channel}
	b.Requests = append(b.Requests, r)
	return r
}

func (b *historyBuilder) declare(queue string, args ops.Table) {
	b.addRequest(ops.Step{Op: ops.DeclareQueue, Queue: queue, Args: args})
}

// declareWithDeadLetters declares q, whose dead letters go to the queue named dead.
func (b *historyBuilder) declareWithDeadLetters() {
	b.declare("q", ops.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	b.declare("dead", nil)
}

func (b *historyBuilder) publish(queue string) *history.Message {
	m := &history.Message{Span: b.nextSpan(), ID: len(b.Messages), Key: queue, Outcome: history.Done, Channel: b.channel}
	b.Messages = append(b.Messages, m)
	return m
}

func (b *historyBuilder) get(queue string, message int, settlement ops.Settlement, deaths ...history.Death) *history.Delivery {
	r := b.addRequest(ops.Step{Op: ops.Get, Queue: queue})
	d := &history.Delivery{Message: message, Deaths: deaths, At: r.To, Request: r, Settlement: settlement, SettledAt: r.To + 1}
	b.Deliveries = append(b.Deliveries, d)
	return d
}

func (b *historyBuilder) getEmpty(queue string) {
	b.addRequest(ops.Step{Op: ops.Get, Queue: queue}).Empty = true
}

// addFault adds a fault that begins during the previous event.
func (b *historyBuilder) addFault(kind fault.Kind) {
	b.Faults = append(b.Faults, history.Fault{Fault: fault.Fault{Kind: kind}, Span: span{From: b.now, To: b.now + time.Second}})
}

func (b *historyBuilder) violations() (properties []Property) {
	for _, v := range Check(&b.History, Broker{Latency: 100 * time.Millisecond, WaitingDeadLettersMax: 512, LookAhead: 100}) {
		properties = append(properties, v.Property)
	}
	return properties
}

// publishDelayed declares a queue behind a delayed exchange, publishes a message to it, and returns the
// message's ID.
func (b *historyBuilder) publishDelayed(queue string, delayMs int64) int {
	b.declare(queue, nil)
	b.addRequest(ops.Step{Op: ops.DeclareExchange, Exchange: "delay", Type: delayedExchange, Args: ops.Table{"x-delayed-type": "fanout"}})
	b.addRequest(ops.Step{Op: ops.Bind, Exchange: "delay", ToQueue: queue})
	m := b.publish("")
	m.Exchange, m.DelayMs = "delay", delayMs
	return m.ID
}
