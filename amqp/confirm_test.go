package amqp_test

import (
	"context"
	"fmt"
	"testing"

	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend/frontendtest"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/basic"
)

// newConfirmClient returns a client with channel 1 in confirm mode, and declares the queue "q".
func newConfirmClient(t *testing.T, b *frontendtest.Broker) *amqptest.Client {
	c := amqptest.Pipe(t, b, amqptest.Config{}).Open(2)
	c.Declare(1, "q")
	c.Send(1, &wire.ConfirmSelect{})
	amqptest.Expect[wire.ConfirmSelectOk](c)
	return c
}

func publish(c *amqptest.Client, key, body string) {
	c.Publish(1, wire.BasicPublish{RoutingKey: []byte(key)}, basic.Properties{}, body)
}

// As in RabbitMQ, tags start at 1 and consecutive outcomes are sent with "multiple". Out-of-order outcomes
// are sent individually when the writer is idle.
func TestConfirmsAreCoalescedInTagOrder(t *testing.T) {
	b := frontendtest.New()
	b.HoldConfirms()
	c := newConfirmClient(t, b)
	for n := range 5 {
		publish(c, "q", fmt.Sprint(n))
	}
	testwait.For(t, "five publishes to reach the broker", func() bool { return b.HeldConfirmCount() == 5 })
	b.Decide(3, mq.Confirmed)
	if m := amqptest.Expect[wire.BasicAck](c); *m != (wire.BasicAck{DeliveryTag: 3}) {
		t.Errorf("got %+v, want a single ack of tag 3", m)
	}
	b.Decide(1, mq.Confirmed)
	if m := amqptest.Expect[wire.BasicAck](c); *m != (wire.BasicAck{DeliveryTag: 1}) {
		t.Errorf("got %+v, want a single ack of tag 1", m)
	}
	b.Decide(5, mq.Rejected)
	if m := amqptest.Expect[wire.BasicNack](c); m.DeliveryTag != 5 || m.Multiple {
		t.Errorf("got %+v, want a single nack of tag 5", m)
	}
	b.Decide(4, mq.Confirmed)
	if m := amqptest.Expect[wire.BasicAck](c); *m != (wire.BasicAck{DeliveryTag: 4}) {
		t.Errorf("got %+v, want a single ack of tag 4", m)
	}
	b.Decide(2, mq.Confirmed)
	if m := amqptest.Expect[wire.BasicAck](c); *m != (wire.BasicAck{DeliveryTag: 2}) {
		t.Errorf("got %+v, want a single ack of tag 2", m)
	}
	c.ExpectNothing(2)
}

// See §1.8.3.9 and RabbitMQ's confirms extension.
func TestReturnPrecedesAck(t *testing.T) {
	b := frontendtest.New()
	c := newConfirmClient(t, b)
	props := basic.Properties{Present: basic.HasMessageID, MessageID: "m1"}
	c.Publish(1, wire.BasicPublish{RoutingKey: []byte("nowhere"), Mandatory: true}, props, "body")
	m, got := amqptest.ExpectContent[wire.BasicReturn](c)
	if m.ReplyCode != mq.NoRoute || m.ReplyText != "NO_ROUTE" || string(m.RoutingKey) != "nowhere" || got.Body != "body" || got.Properties.MessageID != "m1" {
		t.Errorf("return = %+v, content = %+v; want NO_ROUTE with the published message", m, got)
	}
	if ack := amqptest.Expect[wire.BasicAck](c); ack.DeliveryTag != 1 {
		t.Errorf("got %+v, want an ack of tag 1", ack)
	}
	publish(c, "nowhere", "") // a message without the mandatory flag is only acked
	if ack := amqptest.Expect[wire.BasicAck](c); ack.DeliveryTag != 2 {
		t.Errorf("got %+v, want an ack of tag 2", ack)
	}
}

func TestNoConfirmsAfterChannelClose(t *testing.T) {
	b := frontendtest.New()
	b.HoldConfirms()
	c := newConfirmClient(t, b)
	publish(c, "q", "1")
	c.Publish(1, wire.BasicPublish{Exchange: []byte("missing")}, basic.Properties{}, "")
	c.ExpectClose(1, mq.NotFound)
	b.Decide(1, mq.Confirmed)
	c.ExpectNothing(2)
}

func TestRefusedPublishIsNacked(t *testing.T) {
	b := frontendtest.New()
	b.HoldConfirms()
	c := newConfirmClient(t, b)
	publish(c, "q", "a")
	testwait.For(t, "the publish to reach the broker", func() bool { return b.HeldConfirmCount() == 1 })
	b.Decide(1, mq.Refused)
	if m := amqptest.Expect[wire.BasicNack](c); m.DeliveryTag != 1 || m.Multiple {
		t.Errorf("got %+v, want a single nack of tag 1", m)
	}
}

func TestInternalErrorHidesDetails(t *testing.T) {
	b := frontendtest.New()
	b.BeforeCall = func(context.Context, string) error { return fmt.Errorf("secret detail") }
	c := amqptest.Pipe(t, b, amqptest.Config{}).Open(2)
	c.Send(1, &wire.QueueDeclare{Queue: "q"})
	closed := c.ExpectClose(1, mq.InternalError)
	if closed.ReplyText != "INTERNAL_ERROR - operation queue.declare failed, see the broker's log" {
		t.Errorf("reply text = %q, want no details of the error", closed.ReplyText)
	}
	c.ExpectNothing(2)
}
