package amqp_test

import (
	"fmt"
	"strings"
	"testing"

	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend/frontendtest"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/basic"
)

func consume(c *amqptest.Client, m wire.BasicConsume) string {
	c.Send(1, &m)
	return amqptest.Expect[wire.BasicConsumeOk](c).ConsumerTag
}

// The broker may deliver before Consume returns, but the client must receive consume-ok first (§1.8.3.3).
func TestConsumeOkPrecedesFirstDelivery(t *testing.T) {
	b := frontendtest.New()
	c := amqptest.Pipe(t, b, amqptest.Config{}).Open(1)
	c.Declare(1, "q")
	publish(c, "q", "early")
	tag := consume(c, wire.BasicConsume{}) // an empty name refers to the last declared queue
	if !strings.HasPrefix(tag, "amq.ctag-") {
		t.Errorf("consumer tag = %q, want the prefix amq.ctag-", tag)
	}
	d, got := amqptest.ExpectContent[wire.BasicDeliver](c)
	if d.ConsumerTag != tag || d.DeliveryTag != 1 || d.Redelivered || got.Body != "early" {
		t.Errorf("delivery = %+v, body = %q; want a first delivery with tag 1", d, got.Body)
	}
	testwait.For(t, "the link credit to be returned", func() bool { return b.Undrained() == 0 })
}

func TestMultiFrameBody(t *testing.T) {
	c := amqptest.Serve(t, frontendtest.New(), amqptest.Config{}).Dial(t).Open(1)
	c.Declare(1, "q")
	consume(c, wire.BasicConsume{NoAck: true})
	body := strings.Repeat("0123456789", 400_000)
	publish(c, "q", body)
	if _, got := amqptest.ExpectContent[wire.BasicDeliver](c); got.Body != body {
		t.Errorf("delivered body of %d bytes differs from the published one", len(got.Body))
	}
}

// §1.8.3.13: an ack covers one delivery, all up to its tag (multiple), or all of them (multiple with tag 0).
func TestAckSingleAndMultiple(t *testing.T) {
	b := frontendtest.New()
	c := amqptest.Pipe(t, b, amqptest.Config{}).Open(1)
	c.Declare(1, "q")
	consume(c, wire.BasicConsume{})
	for n := range 6 {
		publish(c, "q", fmt.Sprint(n))
		amqptest.Expect[wire.BasicDeliver](c)
	}
	c.Send(1, &wire.BasicAck{DeliveryTag: 2})
	c.Send(1, &wire.BasicReject{DeliveryTag: 1})
	c.Send(1, &wire.BasicAck{DeliveryTag: 4, Multiple: true})
	c.ExpectNothing(1)
	if got, want := fmt.Sprint(b.Settled()), fmt.Sprint([]mq.Verdict{mq.Ack, mq.Discard, mq.Ack, mq.Ack}); got != want {
		t.Errorf("verdicts = %v, want %v", got, want)
	}
	c.Send(1, &wire.BasicAck{Multiple: true})
	c.Send(1, &wire.BasicAck{Multiple: true}) // nothing is outstanding, which is not an error in RabbitMQ either
	c.ExpectNothing(1)
	if got := b.Settled(); len(got) != 6 {
		t.Errorf("verdicts = %v, want 6", got)
	}
	c.Send(1, &wire.BasicAck{DeliveryTag: 5}) // already acknowledged
	c.ExpectClose(1, mq.PreconditionFailed)
}

// Settling a delivery that the broker revoked is not an error and does not settle its redelivery.
func TestSettlementOfRevokedDeliveryIgnored(t *testing.T) {
	for _, tt := range []struct {
		name string
		send wire.Method
	}{
		{"ack", &wire.BasicAck{DeliveryTag: 1}},
		{"reject", &wire.BasicReject{DeliveryTag: 2}},
		{"nack with requeue", &wire.BasicNack{DeliveryTag: 2, Requeue: true}},
		{"multiple", &wire.BasicAck{DeliveryTag: 2, Multiple: true}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := frontendtest.New()
			c := amqptest.Pipe(t, b, amqptest.Config{}).Open(1)
			c.Declare(1, "q")
			consume(c, wire.BasicConsume{})
			for n := range 2 {
				publish(c, "q", fmt.Sprint(n))
				amqptest.Expect[wire.BasicDeliver](c)
			}
			b.Revoke("q")
			for tag := uint64(3); tag <= 4; tag++ {
				if d := amqptest.Expect[wire.BasicDeliver](c); d.DeliveryTag != tag || !d.Redelivered {
					t.Fatalf("delivery = %+v, want a redelivery with tag %d", d, tag)
				}
			}
			c.Send(1, tt.send)
			c.ExpectNothing(1)
			if got := b.Settled(); len(got) != 0 {
				t.Errorf("settled = %v, want none: the redeliveries are still unacknowledged", got)
			}
			c.Send(1, &wire.BasicAck{DeliveryTag: 4, Multiple: true})
			c.ExpectNothing(1)
			if n := len(b.Settled()); n != 2 {
				t.Errorf("settled = %d after acking the redeliveries, want 2", n)
			}
			c.Send(1, &wire.BasicAck{DeliveryTag: 5})
			c.ExpectClose(1, mq.PreconditionFailed)
		})
	}
}

func TestRevokeFreesChannelPrefetch(t *testing.T) {
	b := frontendtest.New()
	c := newLimitedClient(t, b, 1)
	for _, q := range []string{"q", "r"} {
		c.Declare(1, q)
		consume(c, wire.BasicConsume{})
	}
	publish(c, "q", "q")
	publish(c, "r", "r")
	if _, got := amqptest.ExpectContent[wire.BasicDeliver](c); got.Body != "q" {
		t.Errorf("got %q, want the first message", got.Body)
	}
	c.Declare(1, "r") // a round trip, after which the broker has "r"
	b.Revoke("r")     // revoked before the client receives it
	b.Revoke("q")
	for _, want := range []string{"r", "q"} {
		d, got := amqptest.ExpectContent[wire.BasicDeliver](c)
		if got.Body != want {
			t.Errorf("got %q, want %q", got.Body, want)
		}
		c.Send(1, &wire.BasicAck{DeliveryTag: d.DeliveryTag})
	}
	c.ExpectNothing(1)
	testwait.For(t, "the link credit of every delivery to be returned", func() bool { return b.Undrained() == 0 })
}

// See §1.8.3.16.
func TestRecoverRedelivers(t *testing.T) {
	c := amqptest.Pipe(t, frontendtest.New(), amqptest.Config{}).Open(1)
	c.Declare(1, "q")
	consume(c, wire.BasicConsume{})
	publish(c, "q", "x")
	amqptest.Expect[wire.BasicDeliver](c)
	c.Send(1, &wire.BasicRecoverAsync{Requeue: true})
	if d := amqptest.Expect[wire.BasicDeliver](c); d.DeliveryTag != 2 || !d.Redelivered {
		t.Errorf("delivery = %+v, want a redelivery with tag 2", d)
	}
}

// §1.8.3.1: prefetch with global applies to the whole channel. RabbitMQ does not count no-ack consumers.
func TestGlobalQosLimitsTheChannel(t *testing.T) {
	b := frontendtest.New()
	c := amqptest.Pipe(t, b, amqptest.Config{}).Open(2)
	c.Send(1, &wire.BasicQos{PrefetchCount: 2, Global: true})
	amqptest.Expect[wire.BasicQosOk](c)
	c.Declare(1, "q")
	c.Declare(1, "r")
	consume(c, wire.BasicConsume{Queue: "q", ConsumerTag: "q"})
	consume(c, wire.BasicConsume{Queue: "r", ConsumerTag: "r"})
	for n := range 6 {
		publish(c, []string{"q", "r"}[n%2], fmt.Sprint(n))
	}
	for range 2 {
		amqptest.Expect[wire.BasicDeliver](c)
	}
	c.ExpectNothing(2)
	c.Send(1, &wire.BasicAck{DeliveryTag: 1})
	amqptest.Expect[wire.BasicDeliver](c)
	c.ExpectNothing(2)
	c.Send(1, &wire.BasicQos{PrefetchCount: 3, Global: true}) // takes effect immediately
	if _, got := c.Next(); got.Body != "3" {
		t.Errorf("got %+v, want the delivery of message 3", got)
	}
	amqptest.Expect[wire.BasicQosOk](c)
	c.Send(1, &wire.BasicCancel{ConsumerTag: "q"}) // requeues the delivery that the limit held back
	amqptest.Expect[wire.BasicCancelOk](c)
	if n := b.Ready("q"); n != 1 {
		t.Errorf("ready = %d, want 1", n)
	}
}

func TestChannelCloseRequeuesUnacked(t *testing.T) {
	b := frontendtest.New()
	s := amqptest.Serve(t, b, amqptest.Config{})
	c := s.Dial(t).Open(2)
	c.Declare(1, "q")
	consume(c, wire.BasicConsume{})
	for n := range 3 {
		publish(c, "q", fmt.Sprint(n))
		amqptest.Expect[wire.BasicDeliver](c)
	}
	c.Send(1, &wire.BasicAck{DeliveryTag: 1})
	c.Send(1, &wire.ChannelClose{})
	c.Send(1, &wire.ChannelOpen{}) // without waiting for close-ok
	amqptest.Expect[wire.ChannelCloseOk](c)
	amqptest.Expect[wire.ChannelOpenOk](c)
	if n := b.Ready("q"); n != 2 {
		t.Errorf("ready = %d, want 2", n)
	}
	c.Send(1, &wire.BasicGet{Queue: "q", NoAck: true})
	m, got := amqptest.ExpectContent[wire.BasicGetOk](c)
	if m.DeliveryTag != 1 || !m.Redelivered || m.MessageCount != 1 || got.Body != "1" {
		t.Errorf("get-ok = %+v, body = %q; want message 1, redelivered", m, got.Body)
	}
	if st := s.Stats(); st.Consumers != 0 || st.Channels != 2 {
		t.Errorf("stats = %+v, want 0 consumers and 2 channels", st)
	}
	c.Close()
	testwait.For(t, "the connection to close", func() bool { return s.Stats().Connections == 0 })
}

// This is RabbitMQ's consumer_cancel_notify extension.
func TestQueueDeleteCancelsConsumers(t *testing.T) {
	s := amqptest.Serve(t, frontendtest.New(), amqptest.Config{})
	c, other := s.Dial(t).Open(1), s.Dial(t).Open(1)
	c.Declare(1, "q")
	consume(c, wire.BasicConsume{ConsumerTag: "t"})
	other.Send(1, &wire.QueueDelete{Queue: "q"})
	amqptest.Expect[wire.QueueDeleteOk](other)
	if m := amqptest.Expect[wire.BasicCancel](c); m.ConsumerTag != "t" || !m.NoWait {
		t.Errorf("basic.cancel = %+v, want tag t with no-wait", m)
	}
	c.Send(1, &wire.BasicCancel{ConsumerTag: "t"}) // simultaneous with the server's cancel, and still acknowledged
	amqptest.Expect[wire.BasicCancelOk](c)
}

// Empty names follow §1.7.2.3, and CR and LF are removed as in RabbitMQ.
func TestQueueNameHandling(t *testing.T) {
	c := amqptest.Pipe(t, frontendtest.New(), amqptest.Config{}).Open(1)
	c.Send(1, &wire.QueueDeclare{Queue: "a\r\nb"})
	if ok := amqptest.Expect[wire.QueueDeclareOk](c); ok.Queue != "ab" {
		t.Errorf("queue name = %q, want ab", ok.Queue)
	}
	c.Send(1, &wire.QueueDeclare{})
	generated := amqptest.Expect[wire.QueueDeclareOk](c).Queue
	c.Send(1, &wire.QueueBind{Exchange: "amq.direct"}) // defaults to the last declared queue, with its name as the key
	amqptest.Expect[wire.QueueBindOk](c)
	c.Publish(1, wire.BasicPublish{Exchange: []byte("amq.direct"), RoutingKey: []byte(generated)}, basic.Properties{}, "x")
	c.Send(1, &wire.BasicGet{NoAck: true})
	amqptest.Expect[wire.BasicGetOk](c)
	c.Send(1, &wire.BasicGet{NoAck: true})
	amqptest.Expect[wire.BasicGetEmpty](c)
	c.Send(1, &wire.AccessRequest{})
	if ok := amqptest.Expect[wire.AccessRequestOk](c); ok.Ticket != 1 {
		t.Errorf("access.request-ok = %+v, want ticket 1", ok)
	}
}

// §1.4.2.9: exclusive queues are deleted before the client receives close-ok.
func TestSessionEndsBeforeCloseOk(t *testing.T) {
	b := frontendtest.New()
	s := amqptest.Serve(t, b, amqptest.Config{})
	c, other := s.Dial(t).Open(1), s.Dial(t).Open(1)
	c.Send(1, &wire.QueueDeclare{Queue: "mine", Exclusive: true})
	amqptest.Expect[wire.QueueDeclareOk](c)
	other.Send(1, &wire.QueueDeclare{Queue: "mine", Passive: true})
	other.ExpectClose(1, mq.ResourceLocked)
	c.Close()
	if n := b.Sessions(); n != 1 {
		t.Errorf("sessions = %d, want 1", n)
	}
}

// Celery relies on basic.qos changing the prefetch count of existing consumers.
func TestQosResizesLiveConsumers(t *testing.T) { withFakeClock(t, testQosResizesLiveConsumers) }

func testQosResizesLiveConsumers(t *testing.T) {
	b := frontendtest.New()
	c := amqptest.Pipe(t, b, amqptest.Config{}).Open(1)
	c.Send(1, &wire.BasicQos{PrefetchCount: 1})
	amqptest.Expect[wire.BasicQosOk](c)
	c.Declare(1, "q")
	consume(c, wire.BasicConsume{})
	for n := range 4 {
		publish(c, "q", fmt.Sprint(n))
	}
	amqptest.Expect[wire.BasicDeliver](c)
	c.ExpectNothing(1)
	c.Send(1, &wire.BasicQos{PrefetchCount: 2})
	amqptest.Expect[wire.BasicQosOk](c)
	amqptest.Expect[wire.BasicDeliver](c)
	c.Send(1, &wire.BasicQos{PrefetchCount: 3})
	amqptest.Expect[wire.BasicDeliver](c) // before qos-ok, because only the first raise waits for a new consumer
	amqptest.Expect[wire.BasicQosOk](c)
	c.ExpectNothing(1)
	c.Send(1, &wire.BasicQos{PrefetchCount: 1})
	amqptest.Expect[wire.BasicQosOk](c)
	c.Send(1, &wire.BasicAck{DeliveryTag: 2, Multiple: true})
	c.ExpectNothing(1)
	c.Send(1, &wire.BasicAck{DeliveryTag: 3})
	amqptest.Expect[wire.BasicDeliver](c)
}

// A reject and a channel close count as a failed delivery; a nack and a recover do not (RabbitMQ, "Quorum
// Queues").
func TestRequeueVerdicts(t *testing.T) {
	b := frontendtest.New()
	c := amqptest.Pipe(t, b, amqptest.Config{}).Open(1)
	c.Declare(1, "q")
	for n := range 4 {
		publish(c, "q", fmt.Sprint(n))
	}
	get := func() uint64 {
		c.Send(1, &wire.BasicGet{Queue: "q"})
		return amqptest.Expect[wire.BasicGetOk](c).DeliveryTag
	}
	c.Send(1, &wire.BasicNack{DeliveryTag: get(), Requeue: true})
	c.Send(1, &wire.BasicReject{DeliveryTag: get(), Requeue: true})
	get()
	c.Send(1, &wire.BasicRecover{Requeue: true})
	amqptest.Expect[wire.BasicRecoverOk](c)
	get()
	c.Send(1, &wire.ChannelClose{})
	amqptest.Expect[wire.ChannelCloseOk](c)
	if got, want := fmt.Sprint(b.Settled()), fmt.Sprint([]mq.Verdict{mq.Requeue, mq.Fail, mq.Requeue, mq.Fail}); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}
