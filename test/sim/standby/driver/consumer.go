package driver

import (
	"bytes"
	"strconv"
	"time"

	"warren/amqp/wire"
	"warren/mq"
	"warren/test/sim/runner"
	"warren/test/sim/standby/model"
	"warren/test/sim/standby/ops"
)

// consumer settles the messages of one queue, one at a time. Its methods report whether it can continue.
type consumer struct {
	*client
	step      ops.Step
	startedAt time.Duration
	final     bool
	received  []*model.Delivery // the index is one less than the delivery tag
}

// subscription returns the methods that start the consumer of a step.
func subscription(step ops.Step) []wire.Method {
	var mode wire.Method = wire.TxSelect{}
	if step.Settlement == ops.Work || step.Settlement == ops.Read {
		mode = wire.ConfirmSelect{}
	}
	consume := wire.BasicConsume{Queue: step.Queue}
	if step.Queue == ops.Stream {
		consume.Arguments = mq.Table{{Key: mq.StreamOffsetHeader, Value: "first"}}
	}
	return []wire.Method{mode, wire.BasicQos{PrefetchCount: uint16(step.Prefetch)}, consume}
}

// consume executes a Consume step. The consumer holds the messages beyond Count until it disconnects.
func (w *workload) consume(step ops.Step) {
	startedAt := w.Now()
	client, ok := w.connect(step, subscription(step)...)
	if !ok {
		return
	}
	defer client.session.Close()
	client.session.SetTimeout(runner.Milliseconds(step.LastsMs))
	c := consumer{client: client, step: step, startedAt: startedAt}
	c.run()
}

func (c *consumer) run() {
	for settled, ok := 0, true; ok; {
		if settled == min(len(c.received), c.step.Count) {
			ok = c.read() != nil
			continue
		}
		time.Sleep(runner.Milliseconds(c.step.GapMs))
		ok = c.settle(c.received[settled], uint64(settled+1))
		settled++
	}
}

// read returns the next method, or nil after an error. It records deliveries.
func (c *consumer) read() wire.Method {
	method, _ := c.session.Next()
	if deliver, ok := method.(*wire.BasicDeliver); ok && !c.receive(deliver.Redelivered) {
		return nil
	}
	return method
}

func (c *consumer) receive(redelivered bool) bool {
	properties, body, err := c.session.ReadContent()
	if err != nil {
		return false
	}
	d := &model.Delivery{Queue: c.step.Queue, Redelivered: redelivered, Final: c.final}
	d.Side, d.From, d.To = c.side, c.startedAt, c.Now()
	offset, _ := properties.Headers.Get(mq.StreamOffsetHeader)
	d.Offset, _ = offset.(int64)
	id, err := strconv.Atoi(properties.MessageID)
	c.record(func(h *model.History) {
		if err == nil && id < len(h.Messages) && bytes.Equal(body, bodyOf(h.Messages[id])) {
			d.Message, h.Deliveries = h.Messages[id], append(h.Deliveries, d)
		}
	})
	if d.Message == nil {
		c.fail(model.Origin, "%s delivered a corrupt message %q at %v", d.Queue, properties.MessageID, d.To)
		return false
	}
	c.received = append(c.received, d)
	return true
}

func (c *consumer) settle(d *model.Delivery, tag uint64) bool {
	settlement := c.step.Settlement
	sendOutput := func(queue string) *model.Message { return c.send(ops.Step{Queue: queue, Bytes: d.Message.Bytes}) }
	var outputs []*model.Message
	var method wire.Method = wire.BasicAck{DeliveryTag: tag}
	switch settlement {
	case ops.Reject, ops.Requeue:
		method = wire.BasicReject{DeliveryTag: tag, Requeue: settlement == ops.Requeue}
	case ops.Transact:
		outputs = append(outputs, sendOutput(ops.Output), sendOutput(ops.SecondOutput))
	case ops.Work:
		outputs = append(outputs, sendOutput(ops.Output))
		if !c.awaitConfirmation(&outputs[0].Action) {
			return false
		}
	}
	c.record(func(*model.History) { d.Settlement, d.Settled, d.Outputs = settlement, c.beginAction(), outputs })
	c.session.Send(1, method)
	if settlement == ops.Work || settlement == ops.Read {
		return true
	}
	c.session.Send(1, wire.TxCommit{})
	return c.awaitConfirmation(&d.Settled)
}

// awaitConfirmation waits for the response to a publish or a commit.
func (c *consumer) awaitConfirmation(a *model.Action) bool {
	for {
		switch c.read().(type) {
		case nil, *wire.BasicNack:
			return false
		case *wire.BasicAck, *wire.TxCommitOk:
			c.confirm(a)
			return true
		}
	}
}
