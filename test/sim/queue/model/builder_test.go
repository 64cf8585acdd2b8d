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
	s := &historyBuilder{channel: &history.Channel{Connection: &history.Connection{End: open}, End: open}}
	s.Channels = append(s.Channels, s.channel)
	return s
}

func (s *historyBuilder) nextSpan() span {
	s.now += 10 * time.Second
	return span{From: s.now, To: s.now + time.Millisecond}
}

func (s *historyBuilder) addRequest(step ops.Step) *history.Request {
	r := &history.Request{Step: step, Span: s.nextSpan(), Outcome: history.Done, Channel: s.channel}
	s.Requests = append(s.Requests, r)
	return r
}

func (s *historyBuilder) declare(queue string, args ops.Table) {
	s.addRequest(ops.Step{Op: ops.DeclareQueue, Queue: queue, Args: args})
}

// declareWithDeadLetters declares q, whose dead letters go to the queue named dead.
func (s *historyBuilder) declareWithDeadLetters() {
	s.declare("q", ops.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	s.declare("dead", nil)
}

func (s *historyBuilder) publish(queue string) *history.Message {
	m := &history.Message{Span: s.nextSpan(), ID: len(s.Messages), Key: queue, Outcome: history.Done, Channel: s.channel}
	s.Messages = append(s.Messages, m)
	return m
}

func (s *historyBuilder) get(queue string, message int, settlement ops.Settlement, deaths ...history.Death) *history.Delivery {
	r := s.addRequest(ops.Step{Op: ops.Get, Queue: queue})
	d := &history.Delivery{Message: message, Deaths: deaths, At: r.To, Request: r, Settlement: settlement, SettledAt: r.To + 1}
	s.Deliveries = append(s.Deliveries, d)
	return d
}

func (s *historyBuilder) getEmpty(queue string) {
	s.addRequest(ops.Step{Op: ops.Get, Queue: queue}).Empty = true
}

// addFault adds a fault that begins during the previous event.
func (s *historyBuilder) addFault(kind fault.Kind) {
	s.Faults = append(s.Faults, history.Fault{Fault: fault.Fault{Kind: kind}, Span: span{From: s.now, To: s.now + time.Second}})
}

func (s *historyBuilder) violations() (properties []Property) {
	for _, v := range Check(&s.History, Broker{Latency: 100 * time.Millisecond, WaitingDeadLettersMax: 512}) {
		properties = append(properties, v.Property)
	}
	return properties
}
