package driver

import (
	"cmp"
	"slices"

	"warren/amqp/wire"
	"warren/test/harness/amqp10"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// unlimitedWindow stands for a prefetch count of 0.
const unlimitedWindow = 1 << 20

// markAnnotation carries history.Delivery.Mark.
const markAnnotation = "x-opt-mark"

// amqp10Consumer is the consuming side of an AMQP 1.0 connection.
type amqp10Consumer struct {
	receivers            []*receivingLink
	unsettledByID        map[uint32]*history.Delivery // the deliveries whose outcome the broker has to confirm
	settledInTransaction []*history.Delivery
}

// receivingLink is a consumer. Its credit is its window less its unsettled deliveries, so it acts like a
// prefetch count.
type receivingLink struct {
	*amqp10.Link
	*consumer
	window, unsettled uint32
	draining          bool
	stopped           bool // it gets no credit until the final drain
}

func (c *amqp10Protocol) findReceiver(matches func(*receivingLink) bool) *receivingLink {
	if at := slices.IndexFunc(c.receivers, matches); at >= 0 {
		return c.receivers[at]
	}
	return nil
}

func (c *amqp10Protocol) receiverOf(link *amqp10.Link) *receivingLink {
	return c.findReceiver(func(l *receivingLink) bool { return l.Link == link })
}

// attachConsumer attaches the link of the channel's newest consumer. A detach requeues deliveries as the end of
// a channel does, so a link that may be detached is a channel of its own in the history.
func (c *amqp10Protocol) attachConsumer(m wire.BasicConsume) {
	ch, r := c.channel, c.channel.pendingCall.request
	if !ch.record.Transactional {
		r.Channel = c.recordChannel(false)
		ch.linkRecords = append(ch.linkRecords, r.Channel)
	}
	senderMode, receiverMode, properties := amqp10.Unsettled, amqp10.First, amqp10.Map{}
	if r.NoAck {
		senderMode = amqp10.Settled
	} else if r.Second {
		receiverMode = amqp10.Second
	}
	if priority, ok := r.Args.Int("x-priority"); ok {
		properties = amqp10.Map{amqp10.Symbol("rabbitmq:priority"), int32(priority)}
	}
	link := c.session.AttachReceiver(amqp10.Composite(amqp10.Source, amqp10.Address("", m.Queue)), senderMode, receiverMode, properties)
	c.receivers = append(c.receivers, &receivingLink{Link: link, consumer: ch.consumers[len(ch.consumers)-1], window: uint32(cmp.Or(ch.prefetch, unlimitedWindow))})
}

// controlLink performs a Detach or a Drain step.
func (c *amqp10Protocol) controlLink(ch *channel, s ops.Step) {
	c.driver.mu.Lock()
	l := c.findReceiver(func(l *receivingLink) bool { return !l.stopped })
	c.driver.mu.Unlock()
	if l != nil {
		s.Queue = l.record.Start.Queue
		ch.call(s, wire.BasicCancel{ConsumerTag: l.tag}, nil)
	}
}

func (c *amqp10Protocol) detachOrDrain(tag string) {
	ch, r := c.channel, c.channel.pendingCall.request
	l := c.findReceiver(func(l *receivingLink) bool { return l.tag == tag })
	if l == nil { // the broker has just detached it
		ch.completeCall(history.Refused)
		return
	}
	r.Channel = l.record.Start.Channel
	if r.Op == ops.Detach {
		l.record.End.From, r.Channel.End.From = r.From, r.From
		l.Detach()
		return
	}
	if l.stopped = r.Stop && !c.driver.draining; l.stopped {
		l.record.Prefetch = -1
	}
	if l.draining = true; l.Credit() > 0 {
		l.Grant(l.Credit(), true)
	}
	c.trackCredit(l)
}

// renewCredit restores the credit that a link's window permits.
func (c *amqp10Protocol) renewCredit(l *receivingLink) {
	credit := l.window - l.unsettled
	if l.HasPartialDelivery() && !l.record.Start.NoAck && credit > 0 {
		credit--
	}
	if l.draining || l.stopped || credit <= l.Credit() || l.Credit() > unlimitedWindow/2 {
		return
	}
	if l.Credit() == 0 {
		l.record.Credited = append(l.record.Credited, history.Span{From: c.driver.now(), To: history.Never})
	}
	l.Grant(credit, false)
}

// trackCredit records that a link has used up its credit, which completes its drain.
func (c *amqp10Protocol) trackCredit(l *receivingLink) {
	if l.Credit() > 0 {
		return
	}
	if n := len(l.record.Credited); n > 0 && l.record.Credited[n-1].To == history.Never {
		l.record.Credited[n-1].To = c.driver.now()
	}
	if l.draining {
		l.draining = false
		c.channel.completeCall(history.Done)
		c.renewCredit(l)
	}
}

// releaseCredit renews the credit of settled deliveries.
func (c *amqp10Protocol) releaseCredit(settled ...*history.Delivery) {
	for _, l := range c.receivers {
		before := l.unsettled
		for _, d := range settled {
			if d.Consumer == l.record {
				l.unsettled--
			}
		}
		if l.unsettled < before {
			c.renewCredit(l)
		}
	}
}

// resumeLinks gives credit to the stopped consumers.
func (c *amqp10Protocol) resumeLinks() {
	for _, l := range c.receivers {
		if l.stopped {
			l.stopped = false
			c.renewCredit(l)
		}
	}
	c.flush()
}

func (c *amqp10Protocol) handleOnReceiver(l *receivingLink, f *amqp10.Frame) error {
	switch f.Code {
	case amqp10.Attach:
		if l.Attached {
			c.channel.completeCall(history.Done)
			c.renewCredit(l)
		}
	case amqp10.Flow:
		if l.draining && l.Credit() == 0 {
			c.channel.pendingCall.request.UnusedCredit = true
		}
		c.trackCredit(l)
	case amqp10.Transfer:
		if f.Message != nil {
			return c.handleTransfer(l, f)
		}
	case amqp10.Detach:
		return c.handleReceiverDetach(l, f.Error())
	}
	return nil
}

func (c *amqp10Protocol) handleTransfer(l *receivingLink, f *amqp10.Frame) error {
	m, err := amqp10.ParseMessage(f.Message)
	if err != nil {
		return c.protocolError("%v", err)
	}
	if !l.record.Start.NoAck {
		l.unsettled++
	}
	if c.trackCredit(l); l.record.Start.NoAck {
		c.renewCredit(l)
	}
	deliver := &wire.BasicDeliver{ConsumerTag: l.tag, DeliveryTag: uint64(f.DeliveryID), Redelivered: !amqp10.Field(m.Header, 3).IsTrue()}
	count := amqp10.Field(m.Header, 4).Uint64()
	return c.channel.handleMessage(&incomingMessage{method: deliver, properties: c.driver.propertiesOfAMQP10(m), body: m.Body, headerCount: &count})
}

func (c *amqp10Protocol) handleReceiverDetach(l *receivingLink, e amqp10.Error) error {
	ch, start, now := c.channel, l.record.Start, c.driver.now()
	requested := l.record.End.From != history.Never
	if l.Attached && e.Condition != "" || l.Attached && !requested {
		c.recordDetach("", start.Queue, start.From, e)
	}
	if replyCodeOf(e) == 0 && (e.Condition != "" || !requested) || l.Attached && ch.record.Transactional {
		return c.abandon(e)
	}
	ending, end := history.Closed, history.Span{From: min(l.record.End.From, now), To: now}
	switch {
	case !l.Attached:
		start.Code, start.Error, end.From = replyCodeOf(e), e.Error(), start.From
		ch.completeCall(history.Refused)
	case requested:
		ch.completeCall(history.Done)
	case l.draining:
		ch.completeCall(history.Refused)
	}
	if l.Attached && e.Condition != "" {
		end.From = min(end.From, now-closeNoticeDelayMax)
	}
	ch.endConsumer(l.tag, ending, end)
	if start.Channel != ch.record {
		start.Channel.Ending, start.Channel.End = ending, end
	}
	c.receivers = slices.DeleteFunc(c.receivers, func(other *receivingLink) bool { return other == l })
	ch.unsettled = slices.DeleteFunc(ch.unsettled, func(h unsettledDelivery) bool { return h.record.Consumer == l.record })
	return nil
}

// outcomeOf returns the outcome for a settlement. Every second message uses its equivalent of the type modified.
func outcomeOf(h unsettledDelivery) amqp10.Described {
	switch s := h.settlement; {
	case s == ops.Ack:
		return amqp10.Composite(amqp10.Accepted)
	case h.record.Mark != 0:
		return amqp10.Composite(amqp10.Modified, s != ops.Requeue, s == ops.Reject, amqp10.Map{amqp10.Symbol(markAnnotation), int64(h.record.Mark)})
	case s == ops.Fail || h.record.Message%2 == 1:
		return amqp10.Composite(amqp10.Modified, s != ops.Requeue, s == ops.Reject)
	case s == ops.Requeue:
		return amqp10.Composite(amqp10.Released)
	}
	return amqp10.Composite(amqp10.Rejected)
}

// appendSettlements sends one disposition for consecutive deliveries that a link accepts.
func (c *amqp10Protocol) appendSettlements(frames []byte, deliveries []unsettledDelivery) []byte {
	var settled []*history.Delivery
	first := 0
	for i, h := range deliveries {
		if settled = append(settled, h.record); h.record.Request.Second {
			c.unsettledByID[uint32(h.tag)] = h.record
		}
		if i+1 < len(deliveries) && h.settlement == ops.Ack {
			if next := deliveries[i+1]; next.settlement == ops.Ack && next.tag == h.tag+1 && next.record.Consumer == h.record.Consumer {
				continue
			}
		}
		from, to := uint32(deliveries[first].tag), uint32(h.tag)
		if first = i + 1; c.channel.record.Transactional {
			c.enqueue(func() {
				c.session.Dispose(from, to, false, amqp10.Composite(amqp10.Transactional, c.transaction, outcomeOf(h)))
			})
		} else {
			c.session.Dispose(from, to, !h.record.Request.Second, outcomeOf(h))
		}
	}
	if c.channel.record.Transactional {
		c.settledInTransaction = append(c.settledInTransaction, settled...)
	} else {
		c.releaseCredit(settled...)
	}
	return c.conn.TakeOutput(frames)
}

// handleSettled handles the broker's settlement in mode second. Only the outcome that the client has sent
// confirms that it took effect.
func (c *amqp10Protocol) handleSettled(f *amqp10.Frame) {
	if !f.Fields[3].IsTrue() { // the delivery has timed out, and the client must still settle it
		return
	}
	for id, last := f.Range(); id <= last; id++ {
		d := c.unsettledByID[id]
		if d == nil {
			continue
		}
		delete(c.unsettledByID, id)
		d.SettledByBroker = true
		if code := amqp10.CodeOf(f.Fields[4]); code != amqp10.Released && code == outcomeOf(unsettledDelivery{record: d, settlement: d.Settlement}).Code {
			d.CommittedAt = c.driver.now()
		}
	}
}
