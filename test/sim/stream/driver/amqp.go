package driver

import (
	"context"
	"errors"
	"time"

	"warren/amqp/wire"
	"warren/mq"
	"warren/mq/basic"
	"warren/test/sim/remote"
	"warren/test/sim/runner"
	"warren/test/sim/stream/model"
	"warren/test/sim/stream/ops"
)

// publishAMQP executes a Publish step over AMQP. If the step has a gap, it pauses after each batch. It stops
// if its connection fails.
func (p *program) publishAMQP(step ops.Step) error {
	var mode wire.Method = wire.ConfirmSelect{}
	if step.Transaction {
		mode = wire.TxSelect{}
	}
	s, err := remote.Connect(p.cluster, step.Node, p.vhost, mode)
	if err != nil {
		return err
	}
	defer s.Close()
	var first *model.Message
	unconfirmed := map[uint64]*model.Message{}
	for sent := 1; sent <= step.Count && err == nil; sent++ {
		m := p.newMessage(step, first)
		unconfirmed[uint64(sent)] = m
		if first == nil {
			first = m
		}
		sendMessage(s, m)
		if sent%step.Batch != 0 && sent < step.Count {
			continue
		}
		if step.Transaction {
			err = p.endTransaction(s, unconfirmed, sent/step.Batch%3 == 2)
		} else if step.GapMs > 0 && len(unconfirmed) > step.Ahead || sent == step.Count {
			err = p.awaitConfirms(s, unconfirmed)
		}
		time.Sleep(runner.Milliseconds(step.GapMs))
	}
	return err
}

func sendMessage(s *remote.Session, m *model.Message) {
	exchange, key := "", streamName
	if m.Route == ops.Fanout {
		exchange = exchangeName
	} else if m.Route == ops.DeadLetter {
		key = expiringName
	}
	properties := basic.Properties{Present: basic.HasDeliveryMode, DeliveryMode: 2}
	if m.Filter != "" {
		properties.Present |= basic.HasHeaders
		properties.Headers = mq.Table{{Key: "x-stream-filter-value", Value: m.Filter}}
	}
	s.Publish(exchange, key, properties, messageBody(m))
}

func (p *program) awaitConfirms(s *remote.Session, unconfirmed map[uint64]*model.Message) (nackErr error) {
	err := remote.AwaitConfirms(s, unconfirmed, func(m *model.Message, stored bool) {
		if stored {
			p.recordConfirms(m)
		} else {
			nackErr = errors.New("a message was nacked")
		}
	})
	return errors.Join(err, nackErr)
}

func (p *program) endTransaction(s *remote.Session, messages map[uint64]*model.Message, rollBack bool) error {
	defer clear(messages)
	s.SetTimeout(remote.ResponseWait)
	if rollBack {
		for _, m := range messages {
			p.withHistory(func(*model.History) { m.RolledBack = true })
		}
		return s.Call(wire.TxRollback{})
	}
	if err := s.Call(wire.TxCommit{}); err != nil {
		return err
	}
	for _, m := range messages {
		p.recordConfirms(m)
	}
	return nil
}

func (p *program) consumeArguments(r *model.Reading) mq.Table {
	args := mq.Table{{Key: "x-stream-offset", Value: string(r.Step.Start)}}
	switch r.Step.Start {
	case ops.Offset:
		args[0].Value = int64(r.Step.Offset)
	case ops.Time:
		args[0].Value = p.Epoch.Add(r.StartTimestamp)
	case ops.Tracked:
		args[0].Value = "first"
		if r.Step.OrNext {
			args[0].Value = "next"
		}
		args = append(args, mq.Field{Key: "x-stream-automatic-offset-tracking", Value: true})
	}
	if r.Step.Filter != "" {
		args = append(args, mq.Field{Key: "x-stream-filter", Value: r.Step.Filter}, mq.Field{Key: "x-stream-match-unfiltered", Value: r.Step.Unfiltered})
	}
	return args
}

func (p *program) readAMQP(ctx context.Context, r *model.Reading) error {
	consume := wire.BasicConsume{Queue: streamName, ConsumerTag: r.Step.Name, Arguments: p.consumeArguments(r)}
	s, err := remote.Connect(p.cluster, r.Step.Node, p.vhost, wire.BasicQos{PrefetchCount: uint16(r.Step.Credit)}, consume)
	if err != nil {
		return err
	}
	defer s.Close()
	p.recordSubscribed(r)
	s.SetTimeout(time.Hour)
	defer context.AfterFunc(ctx, func() {
		s.SetTimeout(remote.ResponseWait)
		p.withHistory(func(*model.History) { s.Send(0, wire.ConnectionClose{ReplyCode: 200}) })
	})()
	for {
		method, err := s.Next()
		delivery, ok := method.(*wire.BasicDeliver)
		if !ok {
			return errors.Join(errors.New("the consumer has ended"), err)
		}
		properties, body, err := s.ReadContent()
		if err != nil {
			return err
		}
		header, _ := properties.Headers.Get("x-stream-offset")
		offset, ok := header.(int64)
		if !ok {
			body = nil // recorded as corrupt
		}
		if delivery.Redelivered {
			p.finishRedelivery(ctx, r, int(offset), body, func() { respond(s, delivery.DeliveryTag, ops.Ack) })
			continue
		}
		p.recordDelivery(r, int(offset), body)
		p.acknowledge(ctx, r, func() { respond(s, delivery.DeliveryTag, r.Step.ResponseTo(len(r.Deliveries)-1)) })
	}
}

func respond(s *remote.Session, tag uint64, response ops.Response) {
	switch response {
	case ops.Nack, ops.NackRequeue:
		s.Send(1, wire.BasicNack{DeliveryTag: tag, Requeue: response.Requeues()})
	case ops.Reject, ops.RejectRequeue:
		s.Send(1, wire.BasicReject{DeliveryTag: tag, Requeue: response.Requeues()})
	default:
		s.WriteFrames(wire.AppendAck(nil, 1, tag, false))
	}
}

// finishRedelivery records a redelivery, and calls acknowledge unless the reader has ended or holds it.
func (p *program) finishRedelivery(ctx context.Context, r *model.Reading, offset int, body []byte, acknowledge func()) {
	p.withHistory(func(h *model.History) { // the lock orders the acknowledgement before the close
		again := model.Delivery{At: p.Now(), Offset: offset, ID: identifyMessage(h, body)}
		r.Redeliveries = append(r.Redeliveries, model.Redelivery{Delivery: again, After: len(r.Deliveries)})
		if ctx.Err() != nil || r.Step.HoldsRedeliveries {
			return
		}
		acknowledge()
		for i := range r.Deliveries {
			if r.Deliveries[i].Offset == offset {
				r.Deliveries[i].Finished = true
			}
		}
	})
}

// drainQueue empties the queue, and marks its messages as Queued.
func (p *program) drainQueue() error {
	s, err := remote.Connect(p.cluster, 0, p.vhost)
	if err != nil {
		return err
	}
	defer s.Close()
	for {
		s.SetTimeout(remote.ResponseWait)
		s.Send(1, wire.BasicGet{Queue: queueName, NoAck: true})
		method, err := s.Next()
		if _, ok := method.(*wire.BasicGetOk); !ok {
			return err
		}
		_, body, err := s.ReadContent()
		if err != nil {
			return err
		}
		p.withHistory(func(h *model.History) {
			if id := identifyMessage(h, body); id >= 0 {
				h.Messages[id].Queued = true
			}
		})
	}
}
