package driver

import (
	"slices"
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
	reading   *model.Reading    // of a stream
	received  []*model.Delivery // the index is one less than the delivery tag
}

// subscription returns the methods that start the consumer of a step. It reads a stream from the start, or
// after a delivery.
func subscription(step ops.Step, after *model.Delivery) []wire.Method {
	var mode wire.Method = wire.TxSelect{}
	if step.Settlement == ops.Work || step.Settlement == ops.Read {
		mode = wire.ConfirmSelect{}
	}
	consume := wire.BasicConsume{Queue: step.Queue}
	if step.Queue == ops.Stream {
		consume.Arguments = mq.Table{{Key: mq.StreamOffsetHeader, Value: "first"}}
	}
	if after != nil {
		consume.Arguments[0].Value = after.Offset + 1
	}
	return []wire.Method{mode, wire.BasicQos{PrefetchCount: uint16(step.Prefetch)}, consume}
}

// consume executes a Consume step. The consumer holds the messages beyond Count until it disconnects.
func (w *workload) consume(step ops.Step) {
	if step.Queue == ops.Session {
		w.resumeSession(step)
		return
	}
	startedAt := w.Now()
	var after *model.Delivery
	if positions := w.streamPositions(); step.Resumes && len(positions) > 0 {
		after = positions[step.Node%len(positions)]
	}
	client, ok := w.connect(step, subscription(step, after)...)
	if !ok {
		return
	}
	defer client.session.Close()
	client.session.SetTimeout(runner.Milliseconds(step.LastsMs))
	c := consumer{client: client, step: step, startedAt: startedAt}
	if step.Queue == ops.Stream {
		c.beginReading(after, false)
	}
	c.run()
}

// streamPositions returns the stream's delivery with the highest offset on each branch.
func (w *workload) streamPositions() (positions []*model.Delivery) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, d := range w.history.Deliveries {
		i := slices.IndexFunc(positions, func(p *model.Delivery) bool { return p.Branch == d.Branch })
		switch {
		case d.Queue != ops.Stream:
		case i < 0:
			positions = append(positions, d)
		case d.Offset > positions[i].Offset:
			positions[i] = d
		}
	}
	return positions
}

func (c *consumer) beginReading(after *model.Delivery, complete bool) {
	c.reading = &model.Reading{Action: c.beginAction(), After: after, Complete: complete}
	c.record(func(h *model.History) { h.Readings = append(h.Readings, c.reading) })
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
	offset, _ := properties.Headers.Get(mq.StreamOffsetHeader)
	d.Offset, _ = offset.(int64)
	if !c.recordDelivery(d, c.startedAt, properties.MessageID, body) {
		return false
	}
	c.received = append(c.received, d)
	if c.reading != nil {
		c.record(func(*model.History) { c.reading.Deliveries = c.received })
	}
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
