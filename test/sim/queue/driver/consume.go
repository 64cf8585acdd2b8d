package driver

import (
	"errors"
	"fmt"
	"slices"

	"warren/amqp/wire"
	"warren/mq/basic"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// rejectionsMax is how often consumers reject or requeue one message before they acknowledge it. It bounds
// redelivery cycles.
const rejectionsMax = 4

// consumeState is the consuming side of a channel.
type consumeState struct {
	consumers           []*consumer
	prefetch            int
	hasGlobalPrefetch   bool
	incoming            incomingMessage
	getCount            int // messages that the current Get step has received
	unsettled           []unsettledDelivery
	txSettlements       []unsettledDelivery // settled in the open transaction
	deferredSettlements []unsettledDelivery // to be settled after the commit that is in flight
	commitQueued        bool
}

type consumer struct {
	tag           string
	record        *history.Consumer
	deliveryCount int
}

type unsettledDelivery struct {
	tag        uint64
	record     *history.Delivery
	settlement ops.Settlement
}

// incomingMessage is a message whose frames are arriving.
type incomingMessage struct {
	method     wire.Method
	properties basic.Properties
	size       uint64
	body       []byte

	headerCount *uint64 // see history.Delivery
}

func (ch *channel) consume(s ops.Step) *history.Request {
	tag := fmt.Sprint("consumer-", ch.nextConsumerNumber())
	m := wire.BasicConsume{Queue: ch.driver.withBrokerNames(s).Queue, ConsumerTag: tag, NoAck: s.NoAck, Exclusive: s.Exclusive, Arguments: toTable(s.Args)}
	return ch.call(s, m, func(r *history.Request) func() {
		c := &history.Consumer{Start: r, Prefetch: ch.prefetch, End: history.Span{From: history.Never, To: history.Never}}
		if ch.hasGlobalPrefetch {
			c.Prefetch, c.GlobalPrefetch = -1, true
		}
		ch.driver.history.Consumers = append(ch.driver.history.Consumers, c)
		ch.consumers = append(ch.consumers, &consumer{tag: tag, record: c})
		return nil
	})
}

func (ch *channel) nextConsumerNumber() int {
	ch.driver.mu.Lock()
	defer ch.driver.mu.Unlock()
	return len(ch.driver.history.Consumers)
}

func (ch *channel) cancel(s ops.Step) {
	ch.driver.mu.Lock()
	oldest := slices.Clone(ch.consumers[:min(1, len(ch.consumers))])
	ch.driver.mu.Unlock()
	for _, c := range oldest {
		s.Queue = c.record.Start.Queue
		ch.call(s, wire.BasicCancel{ConsumerTag: c.tag}, func(r *history.Request) func() {
			c.record.End.From = min(c.record.End.From, r.From)
			return func() { ch.endConsumer(c.tag, history.Cancelled, r.Span) }
		})
	}
}

func (ch *channel) endConsumer(tag string, ending history.Ending, end history.Span) {
	if at := slices.IndexFunc(ch.consumers, func(c *consumer) bool { return c.tag == tag }); at >= 0 {
		r := ch.consumers[at].record
		r.Ending, r.End = ending, history.Span{From: min(r.End.From, end.From), To: end.To}
		ch.consumers = slices.Delete(ch.consumers, at, at+1)
	}
}

func (ch *channel) setPrefetch(s ops.Step) {
	ch.call(s, wire.BasicQos{PrefetchCount: uint16(s.Count), Global: s.Global}, func(*history.Request) func() {
		for _, c := range ch.consumers {
			if s.Global || c.record.Prefetch != s.Count {
				c.record.Prefetch, c.record.GlobalPrefetch = -1, c.record.GlobalPrefetch || s.Global
			}
		}
		ch.prefetch, ch.hasGlobalPrefetch = s.Count, ch.hasGlobalPrefetch || s.Global
		return nil
	})
}

func (ch *channel) get(s ops.Step) {
	for i := range max(s.Count, 1) {
		r := ch.call(s, wire.BasicGet{Queue: ch.driver.withBrokerNames(s).Queue, NoAck: s.NoAck}, func(*history.Request) func() {
			ch.getCount = i
			if ch.client.Unconfirmed {
				return func() { ch.confirm(ch.lastConfirmTag, true, history.Done) }
			}
			return nil
		})
		if r.Outcome != history.Done || r.Empty {
			return
		}
	}
}

// recoverUnsettled requeues all unsettled deliveries with basic.recover. A delivery that arrives before the
// response may or may not have been requeued, so the client could not settle it safely. For that reason the
// method is sent only on a channel without consumers.
func (ch *channel) recoverUnsettled(s ops.Step) {
	ch.driver.mu.Lock()
	unsafe := len(ch.consumers) > 0 || ch.record.Transactional
	ch.driver.mu.Unlock()
	if unsafe {
		return
	}
	ch.call(s, wire.BasicRecover{Requeue: true}, func(r *history.Request) func() {
		for _, h := range ch.unsettled {
			h.record.Settlement, h.record.SettledAt = ops.Requeue, r.From
		}
		ch.unsettled = nil
		return nil
	})
}

func (ch *channel) handleContent(f wire.Frame) error {
	in := &ch.incoming
	switch {
	case in.method == nil:
		return errors.New("content without a method")
	case f.Type == wire.FrameBody:
		in.body = append(in.body, f.Payload...)
	default:
		_, size, properties, err := wire.ParseHeader(f.Payload)
		if err != nil {
			return err
		}
		in.size = size
		if in.properties, err = basic.Parse(properties); err != nil {
			return err
		}
	}
	if uint64(len(in.body)) < in.size {
		return nil
	}
	defer func() { *in = incomingMessage{} }()
	return ch.handleMessage(in)
}

func (ch *channel) handleMessage(in *incomingMessage) error {
	h := &ch.driver.history
	d := &history.Delivery{
		Message: identifyMessage(h.Messages, &in.properties, in.body), Deaths: parseDeaths(&in.properties),
		At: ch.driver.now(), Settlement: ops.Hold, SettledAt: history.Never, HeaderCount: in.headerCount,
	}
	d.DeliveryCount, _ = in.properties.Headers.Int("x-delivery-count")
	_, d.HasCounts = in.properties.Headers.Get("x-acquired-count")
	if ch.client.STOMP == "" {
		mark, _ := in.properties.Headers.Int(markAnnotation)
		d.SeenMark = new(int(mark))
	}
	if ch.client.Annotates {
		d.Mark = len(h.Deliveries) + 1
	}
	switch m := in.method.(type) {
	case *wire.BasicReturn:
		if d.Message >= 0 {
			h.Messages[d.Message].Returned = true
		} else {
			ch.setReplyAddress(ops.ReplyQueue, in.properties.ReplyTo)
		}
	case *wire.BasicGetOk:
		if ch.pendingCall == nil {
			return errors.New("basic.get-ok without a request")
		}
		d.Redelivered, d.Request = m.Redelivered, ch.pendingCall.request
		ch.completeCall(history.Done)
		ch.handleDelivery(d, m.DeliveryTag, ch.getCount)
	case *wire.BasicDeliver:
		at := slices.IndexFunc(ch.consumers, func(c *consumer) bool { return c.tag == m.ConsumerTag })
		if at < 0 {
			h.ProtocolErrors = append(h.ProtocolErrors, fmt.Sprintf("%v: message %d was delivered after its consumer's end", ch.record, d.Message))
			return errors.New("delivery for an unknown consumer")
		}
		c := ch.consumers[at]
		d.Redelivered, d.Request, d.Consumer = m.Redelivered, c.record.Start, c.record
		ch.handleDelivery(d, m.DeliveryTag, c.deliveryCount)
		c.deliveryCount++
	}
	return nil
}

// handleDelivery records the n-th delivery of a step, and applies the step's settlement.
func (ch *channel) handleDelivery(d *history.Delivery, tag uint64, n int) {
	driver := ch.driver
	driver.history.Deliveries = append(driver.history.Deliveries, d)
	if d.Request.NoAck {
		d.Settlement, d.SettledAt = ops.Ack, d.At
		return
	}
	s := ops.Ack
	if settlements := d.Request.Settlements; len(settlements) > 0 && !driver.draining && driver.rejectionCounts[d.Message] < rejectionsMax {
		s = settlements[n%len(settlements)]
	}
	if s == ops.Hold || ch.closing || isDetaching(d) {
		ch.unsettled = append(ch.unsettled, unsettledDelivery{tag: tag, record: d})
		return
	}
	ch.sendSettlements(append(ch.takeCumulativeDeliveries(d.Consumer, s), unsettledDelivery{tag, d, s})...)
}

// isDetaching reports whether the client has begun to detach the AMQP 1.0 link of a delivery.
func isDetaching(d *history.Delivery) bool { return d.Request.Channel.End.From != history.Never }

// takeCumulativeDeliveries removes and returns the unsettled deliveries of c that a cumulative settlement of
// its latest delivery covers.
func (ch *channel) takeCumulativeDeliveries(c *history.Consumer, s ops.Settlement) (covered []unsettledDelivery) {
	ch.unsettled = slices.DeleteFunc(ch.unsettled, func(h unsettledDelivery) bool {
		included := h.record.Consumer == c && h.record.Request.Cumulative
		if included {
			covered = append(covered, unsettledDelivery{h.tag, h.record, s})
		}
		return included
	})
	return covered
}

// settle settles the n oldest unsettled deliveries, or all if n is 0.
func (ch *channel) settle(n int, s ops.Settlement) {
	if ch.closing || ch.record.Ending != history.Open || len(ch.unsettled) == 0 {
		return
	}
	ch.unsettled = slices.DeleteFunc(ch.unsettled, func(h unsettledDelivery) bool { return isDetaching(h.record) })
	if n == 0 || n > len(ch.unsettled) {
		n = len(ch.unsettled)
	}
	batch := ch.unsettled[:n]
	ch.unsettled = ch.unsettled[n:]
	for i := range batch {
		batch[i].settlement = s
	}
	ch.sendSettlements(batch...)
}

// sendSettlements sends settlements, or defers them until the pending commit ends: RabbitMQ closes a
// connection that settles during a commit.
func (ch *channel) sendSettlements(deliveries ...unsettledDelivery) {
	if ch.pendingCall != nil && ch.pendingCall.request.Op == ops.Commit {
		ch.deferredSettlements = append(ch.deferredSettlements, deliveries...)
		return
	}
	for _, h := range deliveries {
		ch.recordSettlement(h)
	}
	ch.write(ch.appendSettlements(nil, deliveries))
	if ch.driver.draining && len(deliveries) > 0 {
		ch.enqueueCommit()
	}
}

func (ch *channel) recordSettlement(h unsettledDelivery) {
	if ch.record.Transactional {
		ch.txSettlements = append(ch.txSettlements, h)
	} else {
		h.record.Settlement, h.record.SettledAt = h.settlement, ch.driver.now()
	}
	if h.settlement != ops.Ack {
		ch.driver.rejectionCounts[h.record.Message]++
	}
}
