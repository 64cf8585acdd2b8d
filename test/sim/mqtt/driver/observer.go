package driver

import (
	"fmt"
	"strings"
	"time"

	amqpwire "warren/amqp/wire"
	"warren/frontend/mqtt/wire"
	"warren/mq/basic"
	"warren/test/sim/mqtt/model"
	"warren/test/sim/mqtt/ops"
	"warren/test/sim/remote"
	"warren/test/sim/runner"
	"warren/test/sim/timeline"
)

const (
	exchange   = "amq.topic"
	auditQueue = "audit"
)

// publishAMQP publishes persistent messages, one at a time.
func (p *program) publishAMQP(step ops.Step) error {
	s, err := remote.Connect(p.cluster(), step.Node, p.vhost, amqpwire.ConfirmSelect{})
	if err != nil {
		return err
	}
	defer s.Close()
	for tag := uint64(1); tag <= uint64(step.Count) && err == nil; tag++ {
		p.mu.Lock()
		m := p.addMessageLocked(model.Message{Device: model.NoDevice, Topic: step.Topic, QoS: 1}, step.Bytes)
		payload := p.payloads[m.ID]
		p.mu.Unlock()
		s.Publish(exchange, strings.ReplaceAll(m.Topic, "/", "."), basic.Properties{Present: basic.HasDeliveryMode, DeliveryMode: 2}, payload)
		err = remote.AwaitConfirms(s, map[uint64]*model.Message{tag: m}, func(m *model.Message, stored bool) {
			p.mu.Lock()
			defer p.mu.Unlock()
			if m.Refused = !stored; stored {
				m.Acked = p.Now()
			}
		})
		time.Sleep(runner.Milliseconds(step.GapMs))
	}
	return err
}

// readAudit reads the queue that is bound to all topics. It acknowledges nothing, so it can be repeated.
func (p *program) readAudit(node int) error {
	s, err := remote.Connect(p.cluster(), node, p.vhost)
	if err != nil {
		return err
	}
	defer s.Close()
	s.Send(1, amqpwire.QueueDeclare{Queue: auditQueue, Passive: true})
	response, err := s.Next()
	declared, ok := response.(*amqpwire.QueueDeclareOk)
	if !ok {
		return fmt.Errorf("declare %s: %T, %w", auditQueue, response, err)
	}
	count, audit := declared.MessageCount, []*model.Message{}
	if err := s.Call(amqpwire.BasicConsume{Queue: auditQueue}); err != nil {
		return err
	}
	for range count {
		s.SetTimeout(remote.ResponseWait)
		if _, err := s.Next(); err != nil {
			return err
		}
		_, body, err := s.ReadContent()
		if err != nil {
			return err
		}
		p.mu.Lock()
		if m := p.identifyLocked("", body); m != nil {
			audit = append(audit, m)
		}
		p.mu.Unlock()
	}
	p.history.Audit = audit
	return nil
}

// readRetained records the retained messages that a new subscriber gets. They precede a message that it sends to
// itself after it has subscribed.
func (p *program) readRetained(node int) error {
	client, err := p.dial(node, wire.V311)
	if err != nil {
		return err
	}
	defer client.Conn.Close()
	p.mu.Lock()
	p.probeCount++
	name := fmt.Sprint("probe", p.probeCount)
	p.mu.Unlock()
	if _, err := handshake(client, newConnect(p.vhost, name, wire.V311)); err != nil {
		return err
	}
	r := model.Read{Span: timeline.Span{From: p.Now()}, ByTopic: map[string]*model.Message{}}
	err = client.Send(&wire.Subscribe{ID: subscribeID, Subscriptions: []wire.Subscription{{Filter: "t/#"}, {Filter: "status/+"}, {Filter: name}}})
	for err == nil {
		var packet wire.Packet
		switch packet, err = client.Next(); packet := packet.(type) {
		case *wire.Suback:
			if isFailure(max(packet.Reasons[0], packet.Reasons[1], packet.Reasons[2])) {
				return fmt.Errorf("a subscription was refused: %v", packet.Reasons)
			}
			err = client.Send(&wire.Publish{Topic: []byte(name)})
		case *wire.Publish:
			if p.recordRetained(&r, packet, name) {
				return client.Send(&wire.Disconnect{})
			}
		}
	}
	return err
}

// recordRetained adds a message to a read, and reports whether the read is complete.
func (p *program) recordRetained(r *model.Read, packet *wire.Publish, lastTopic string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	topic := string(packet.Topic)
	if topic == lastTopic {
		r.To = p.Now()
		p.history.Reads = append(p.history.Reads, *r)
		return true
	}
	if !packet.Retain {
		return false
	}
	m := p.identifyLocked(topic, packet.Payload)
	if m == nil || !m.Retain || r.ByTopic[topic] != nil {
		p.reportLocked("retained", "a new subscriber has received %v as the retained message of %s, after %v", m, topic, r.ByTopic[topic])
	}
	r.ByTopic[topic] = m
	return false
}
