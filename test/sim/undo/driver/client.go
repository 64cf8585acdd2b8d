package driver

import (
	"bytes"
	"fmt"
	"strconv"
	"time"

	"warren/amqp/wire"
	"warren/mq"
	"warren/mq/basic"
	"warren/test/sim/remote"
	"warren/test/sim/runner"
	"warren/test/sim/timeline"
	"warren/test/sim/undo/model"
	"warren/test/sim/undo/ops"
)

const (
	frameMax   = 8192
	classBasic = 60
)

func span(from, to time.Duration) timeline.Span { return timeline.Span{From: from, To: to} }

func bodyOf(m *model.Message) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "%d;", m.ID), m.Bytes)[:m.Bytes]
}

// publish executes a Publish step. With a gap, it awaits each confirm before it sends the next message.
func (p *program) publish(step ops.Step) {
	s, err := remote.Connect(p.Clusters[0], step.Node, p.vhost, wire.ConfirmSelect{})
	if err != nil {
		return
	}
	defer s.Close()

	var sent []*model.Message
	unconfirmed := map[uint64]*model.Message{}
	for i := range step.Count {
		m := &model.Message{Span: span(p.Now(), model.Never), Queue: step.Queue, Bytes: step.Bytes, Delay: runner.Milliseconds(step.DelayMs)}
		sent = append(sent, m)
		unconfirmed[uint64(i+1)] = m
		p.record(func(h *model.History) {
			m.ID, m.First, h.Messages = len(h.Messages), sent[0], append(h.Messages, m)
			if h.Program.Priorities {
				m.Priority = m.ID * m.ID % 7 % (priorityMax + 1)
			}
		})

		send(s, m)
		if step.GapMs == 0 && i+1 < step.Count {
			continue
		}
		if p.awaitConfirms(s, unconfirmed) != nil {
			return
		}
		time.Sleep(runner.Milliseconds(step.GapMs))
	}
}

// send publishes a mandatory message, so that a missing queue is noticed. A delayed exchange would return each of those.
func send(s *remote.Session, m *model.Message) {
	method := wire.BasicPublish{RoutingKey: []byte(m.Queue), Mandatory: true}
	properties := basic.Properties{
		Present:      basic.HasMessageID | basic.HasDeliveryMode | basic.HasPriority | basic.HasHeaders,
		MessageID:    strconv.Itoa(m.ID),
		DeliveryMode: 2,
		Priority:     uint8(m.Priority),
		Headers:      mq.Table{{Key: keyHeader, Value: int64(m.Priority)}},
	}
	if m.Queue == ops.Delayed {
		method = wire.BasicPublish{Exchange: []byte(ops.Delayed)}
		properties.Headers = append(properties.Headers, mq.Field{Key: "x-delay", Value: m.Delay.Milliseconds()})
	}

	frames := wire.AppendMethod(nil, 1, method)
	frames = wire.AppendHeader(frames, 1, classBasic, uint64(m.Bytes), basic.Append(nil, properties))
	s.WriteFrames(wire.AppendBody(frames, 1, bodyOf(m), frameMax))
}

func (p *program) awaitConfirms(s *remote.Session, unconfirmed map[uint64]*model.Message) error {
	resolve := func(tag uint64, multiple, isStored bool) {
		for t, m := range unconfirmed {
			if t != tag && (!multiple || t > tag) {
				continue
			}
			delete(unconfirmed, t)
			if isStored {
				p.record(func(*model.History) { m.To = p.Now() })
			}
		}
	}

	for len(unconfirmed) > 0 {
		s.SetTimeout(remote.ResponseWait)
		switch method, err := s.Next(); method := method.(type) {
		case nil:
			return err
		case *wire.BasicAck:
			resolve(method.DeliveryTag, method.Multiple, true)
		case *wire.BasicNack:
			resolve(method.DeliveryTag, method.Multiple, false)
		case *wire.BasicReturn:
			m, _, err := p.readMessage(s)
			if err != nil {
				return err
			}
			p.record(func(*model.History) { m.IsReturned = true })
		}
	}
	return nil
}

// readMessage reads the content that follows a method, and checks it against the published one.
func (p *program) readMessage(s *remote.Session) (m *model.Message, isCopy bool, _ error) {
	properties, body, err := s.ReadContent()
	if err != nil {
		return nil, false, err
	}

	id, err := strconv.Atoi(properties.MessageID)
	p.record(func(h *model.History) {
		if err == nil && id >= 0 && id < len(h.Messages) {
			m = h.Messages[id]
		}
	})
	if m == nil || int(properties.Priority) != m.Priority || !bytes.Equal(body, bodyOf(m)) {
		p.report(model.Origin, "message %q has arrived with priority %d and the body %.20q", properties.MessageID, properties.Priority, body)
		return nil, false, fmt.Errorf("message %q is corrupt", properties.MessageID)
	}

	source, isCopy := properties.Headers.String("x-replayed-from")
	if isCopy && !ops.IsWorkQueue(source) {
		p.report(model.Origin, "a copy of m%d names the source %q", m.ID, source)
	}
	return m, isCopy, nil
}
