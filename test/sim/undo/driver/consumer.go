package driver

import (
	"time"

	"warren/amqp/wire"
	"warren/test/sim/remote"
	"warren/test/sim/runner"
	"warren/test/sim/undo/model"
	"warren/test/sim/undo/ops"
)

// consumer settles its messages in transactions, so that the model knows which settlements took effect.
type consumer struct {
	*program
	step    ops.Step
	session *remote.Session
	span    *model.Consumer

	received           []*model.Delivery // the index is one less than the delivery tag
	settled, committed int               // how many of those
}

// consume executes a Consume step, and returns how many messages it has received. It holds those beyond Count, and
// leaves once it has waited for LastsMs.
func (p *program) consume(step ops.Step) (received int) {
	c := &consumer{program: p, step: step, span: &model.Consumer{Span: span(p.Now(), model.Never), Queue: step.Queue}}
	p.record(func(h *model.History) { h.Consumers = append(h.Consumers, c.span) })
	defer p.record(func(*model.History) { c.span.To = p.Now() })

	var err error
	c.session, err = remote.Connect(p.Clusters[0], step.Node, p.vhost,
		wire.TxSelect{}, wire.BasicQos{PrefetchCount: uint16(step.Prefetch)}, wire.BasicConsume{Queue: step.Queue})
	if err != nil {
		return 0
	}
	defer c.session.Close()

	for c.readNext() {
		c.settle()
	}
	return len(c.received)
}

func (c *consumer) readNext() bool {
	timeout := runner.Milliseconds(c.step.LastsMs)
	if c.committed < c.settled {
		timeout = remote.ResponseWait
	}
	c.session.SetTimeout(timeout)

	switch method, _ := c.session.Next(); method := method.(type) {
	case nil:
		return false
	case *wire.BasicDeliver:
		c.session.SetTimeout(remote.ResponseWait)
		return c.receive(method.Redelivered)
	case *wire.TxCommitOk:
		c.update(c.committed, c.settled, func(d *model.Delivery, now time.Duration) { d.Settled.To = now })
		c.committed = c.settled
	}
	return true
}

func (c *consumer) receive(redelivered bool) bool {
	m, isCopy, err := c.readMessage(c.session)
	if err != nil {
		return false
	}

	d := &model.Delivery{Message: m, Consumer: c.span, At: c.Now(), IsCopy: isCopy, Redelivered: redelivered, Settled: span(model.Never, model.Never)}
	c.received = append(c.received, d)
	c.record(func(h *model.History) { h.Deliveries = append(h.Deliveries, d) })
	return true
}

// settle commits the settlement of what has arrived, unless a commit is pending.
func (c *consumer) settle() {
	last := min(len(c.received), c.step.Count)
	if c.step.Settlement == "" || c.committed < c.settled || last == c.settled {
		return
	}

	c.update(c.settled, last, func(d *model.Delivery, now time.Duration) { d.Settlement, d.Settled.From = c.step.Settlement, now })
	c.settled = last

	var method wire.Method = wire.BasicAck{DeliveryTag: uint64(last), Multiple: true}
	if c.step.Settlement == ops.Reject {
		method = wire.BasicNack{DeliveryTag: uint64(last), Multiple: true}
	}
	c.session.WriteFrames(wire.AppendMethod(wire.AppendMethod(nil, 1, method), 1, wire.TxCommit{}))
}

func (c *consumer) update(from, to int, change func(d *model.Delivery, now time.Duration)) {
	c.record(func(*model.History) {
		for _, d := range c.received[from:to] {
			change(d, c.Now())
		}
	})
}
