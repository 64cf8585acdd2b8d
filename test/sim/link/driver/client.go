package driver

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"time"

	"warren/amqp/wire"
	"warren/mq"
	"warren/mq/basic"
	"warren/test/sim/link/model"
	"warren/test/sim/link/ops"
	"warren/test/sim/remote"
	"warren/test/sim/runner"
)

// messageBody returns a body of m.Bytes bytes that is derived from the message's ID.
func messageBody(m *model.Message) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "%d;", m.ID), m.Bytes)[:m.Bytes]
}

// connect opens a session in the program's vhost, and calls the given AMQP methods on it.
func (p *program) connect(side, node int, methods ...wire.Method) (*remote.Session, error) {
	return remote.Connect(p.Clusters[side], node, p.vhost, methods...)
}

func (p *program) sendMessage(s *remote.Session, m *model.Message) {
	exchange, key := "", p.Origin().Queue
	if p.UsesExchange() {
		exchange, key = ops.Source, m.Key
	}
	properties := basic.Properties{
		Present:   basic.HasMessageID | basic.HasDeliveryMode | basic.HasPriority | basic.HasHeaders,
		MessageID: strconv.Itoa(m.ID), DeliveryMode: 2, Priority: uint8(m.Priority), Headers: mq.Table{{Key: "vhost", Value: p.vhost}},
	}
	s.Publish(exchange, key, properties, messageBody(m))
}

// publish executes a Publish step. If the step has a gap, publish waits for each confirm and then for the gap
// before it sends the next message. It stops if its connection fails.
func (p *program) publish(step ops.Step) {
	s, err := p.connect(step.Side, step.Node, wire.ConfirmSelect{})
	if err != nil {
		return
	}
	defer s.Close()
	var sent []*model.Message
	unconfirmed := map[uint64]*model.Message{}
	for range step.Count {
		m := &model.Message{Span: p.beginSpan(), Side: step.Side, Priority: step.Priority, Bytes: step.Bytes, Key: step.Key}
		sent = append(sent, m)
		unconfirmed[uint64(len(sent))] = m
		p.withHistory(func(h *model.History) {
			m.ID, h.Messages = len(h.Messages), append(h.Messages, m)
			m.ConnectionID = sent[0].ID
		})
		p.sendMessage(s, m)
		if step.GapMs > 0 && p.awaitConfirms(s, unconfirmed) != nil {
			return
		}
		time.Sleep(runner.Milliseconds(step.GapMs))
	}
	_ = p.awaitConfirms(s, unconfirmed) // after an error, the remaining messages stay unconfirmed in the history
}

func (p *program) awaitConfirms(s *remote.Session, unconfirmed map[uint64]*model.Message) error {
	return remote.AwaitConfirms(s, unconfirmed, func(m *model.Message, stored bool) {
		if stored {
			p.withHistory(func(*model.History) { m.To = p.Now() })
		}
	})
}

// consume receives messages until ctx is done or the connection ends. It acknowledges them in transactions,
// so that the model knows which acknowledgements took effect. leftover is recorded as Delivery.Leftover.
func (p *program) consume(ctx context.Context, q ops.Place, node, prefetch int, leftover bool) {
	startedAt, consume := p.Now(), wire.BasicConsume{Queue: q.Queue}
	if p.IsStream(q) {
		consume.Arguments = mq.Table{{Key: mq.StreamOffsetHeader, Value: p.nextOffset}}
	}
	s, err := p.connect(q.Side, node, wire.TxSelect{}, wire.BasicQos{PrefetchCount: uint16(prefetch)}, consume)
	if err != nil {
		return
	}
	defer s.Close()
	s.SetTimeout(time.Hour)
	defer context.AfterFunc(ctx, func() {
		s.SetTimeout(remote.ResponseWait)
		s.Send(0, wire.ConnectionClose{ReplyCode: 200})
	})()
	var unacked, committing []*model.Delivery
	var lastTag uint64
	for {
		switch m, _ := s.Next(); m := m.(type) {
		case nil:
			return
		case *wire.BasicDeliver:
			d := &model.Delivery{Place: q, Redelivered: m.Redelivered, ConsumerStart: startedAt, CommittedAt: model.Never, Leftover: leftover}
			unacked, lastTag = append(unacked, d), m.DeliveryTag
			if p.receiveDelivery(s, d) != nil {
				return
			}
		case *wire.TxCommitOk:
			p.updateDeliveries(committing, func(d *model.Delivery) { d.CommittedAt = p.Now() })
			committing = nil
		}
		if len(committing) == 0 && len(unacked) > 0 && ctx.Err() == nil {
			committing, unacked = unacked, nil
			p.updateDeliveries(committing, func(d *model.Delivery) { d.Acked = true })
			s.WriteFrames(wire.AppendMethod(wire.AppendAck(nil, 1, lastTag, true), 1, wire.TxCommit{}))
		}
	}
}

func (p *program) updateDeliveries(deliveries []*model.Delivery, update func(*model.Delivery)) {
	p.withHistory(func(*model.History) {
		for _, d := range deliveries {
			update(d)
		}
	})
}

// receiveDelivery reads the content of a delivery, and records the delivery.
func (p *program) receiveDelivery(s *remote.Session, d *model.Delivery) error {
	properties, body, err := s.ReadContent()
	if err != nil {
		return err
	}
	if offset, _ := properties.Headers.Int(mq.StreamOffsetHeader); p.IsStream(d.Place) {
		p.nextOffset = offset + 1
	}
	header, _ := properties.Headers.Get("x-received-from")
	hops, _ := header.([]any)
	vhost, _ := properties.Headers.String("vhost")
	id, err := strconv.Atoi(properties.MessageID)
	p.withHistory(func(h *model.History) {
		if err != nil || vhost != p.vhost || id < 0 || id >= len(h.Messages) ||
			int(properties.Priority) != h.Messages[id].Priority || !bytes.Equal(body, messageBody(h.Messages[id])) {
			id = -1
		}
		d.ID, d.At, d.Hops, h.Deliveries = id, p.Now(), len(hops), append(h.Deliveries, d)
	})
	return nil
}

func (p *program) callMethods(side, node int, methods ...wire.Method) error {
	return remote.CallOnce(p.Clusters[side], node, p.vhost, methods...)
}

func (p *program) queueArguments(q ops.Place) (args mq.Table) {
	addIf := func(present bool, key string, value any) {
		if present {
			args = append(args, mq.Field{Key: key, Value: value})
		}
	}
	length := map[ops.Place]int{p.Origin(): p.FromLength, p.Destination(): p.ToLength}[q]
	addIf(p.IsStream(q), "x-queue-type", "stream")
	addIf(length > 0, "x-max-length", int64(length))
	addIf(length > 0, "x-overflow", "reject-publish")
	addIf(p.Priorities, "x-max-priority", int64(2))
	addIf(p.DeliveryLimit > 0 && q == p.Origin(), "x-delivery-limit", int64(p.DeliveryLimit))
	return args
}

// declareMethods returns the AMQP methods that declare q and, if the program needs them, its exchange and
// initial binding.
func (p *program) declareMethods(q ops.Place) []wire.Method {
	methods := []wire.Method{wire.QueueDeclare{Queue: q.Queue, Durable: true, Arguments: p.queueArguments(q)}}
	exchange := wire.ExchangeDeclare{Exchange: ops.Source, Type: "direct", Durable: true}
	switch {
	case p.ToExchange && q.Queue != ops.In:
		exchange.Exchange, exchange.Type = ops.Target, "fanout"
	case p.Kind != ops.ExchangeFederation:
		return methods
	}
	return append(methods, exchange, wire.QueueBind{Queue: q.Queue, Exchange: exchange.Exchange, RoutingKey: ops.FirstKey})
}
