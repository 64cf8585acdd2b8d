package amqp_test

import (
	"strings"
	"testing"

	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend/frontendtest"
	"warren/mq"
	"warren/mq/basic"
)

const replyQueue = "amq.rabbitmq.reply-to"

func publishRequest(c *amqptest.Client, channel uint16, replyTo string) {
	p := basic.Properties{Present: basic.HasContentType | basic.HasCorrelationID | basic.HasReplyTo, ContentType: "text", CorrelationID: "7", ReplyTo: replyTo}
	c.Publish(channel, wire.BasicPublish{RoutingKey: []byte("rpc")}, p, "question")
}

// See "Direct Reply-To" in RabbitMQ's documentation.
func TestDirectReplyRoundTrip(t *testing.T) {
	c := amqptest.Pipe(t, frontendtest.New(), amqptest.Config{}).Open(1)
	c.Declare(1, "rpc")
	tag := consume(c, wire.BasicConsume{Queue: replyQueue, NoAck: true})
	publishRequest(c, 1, replyQueue)
	c.Send(1, &wire.BasicGet{Queue: "rpc", NoAck: true})
	_, got := amqptest.ExpectContent[wire.BasicGetOk](c)
	p := got.Properties
	if !strings.HasPrefix(p.ReplyTo, replyQueue+".") || p.CorrelationID != "7" || p.ContentType != "text" || got.Body != "question" {
		t.Fatalf("request has properties %+v and body %q, want only reply-to changed", p, got.Body)
	}
	c.Publish(1, wire.BasicPublish{RoutingKey: []byte(p.ReplyTo)}, basic.Properties{}, "answer")
	d, got := amqptest.ExpectContent[wire.BasicDeliver](c)
	if d.ConsumerTag != tag || d.Redelivered || got.Body != "answer" {
		t.Errorf("delivery = %+v, body = %q; want the reply", d, got.Body)
	}
}

func TestOrdinaryReplyToIsUnchanged(t *testing.T) {
	c := amqptest.Pipe(t, frontendtest.New(), amqptest.Config{}).Open(1)
	c.Declare(1, "rpc")
	for _, replyTo := range []string{"mine", replyQueue + "x", ""} {
		publishRequest(c, 1, replyTo)
		c.Send(1, &wire.BasicGet{Queue: "rpc", NoAck: true})
		if _, got := amqptest.ExpectContent[wire.BasicGetOk](c); got.Properties.ReplyTo != replyTo {
			t.Errorf("reply-to = %q, want %q", got.Properties.ReplyTo, replyTo)
		}
	}
}

func TestReplyConsumerRestrictions(t *testing.T) {
	c := amqptest.Pipe(t, frontendtest.New(), amqptest.Config{}).Open(3)
	expectRefused := func(channel uint16, m wire.BasicConsume, text string) {
		t.Helper()
		m.Queue = replyQueue
		c.Send(channel, &m)
		if got := c.ExpectClose(channel, mq.PreconditionFailed); got.ReplyText != "PRECONDITION_FAILED - "+text || got.ClassID != 60 || got.MethodID != 20 {
			t.Errorf("close = %+v, want %q for basic.consume", got, text)
		}
	}
	expectRefused(1, wire.BasicConsume{}, "reply consumer cannot acknowledge")
	c.Send(2, &wire.BasicConsume{Queue: replyQueue, NoAck: true, ConsumerTag: "a"})
	amqptest.Expect[wire.BasicConsumeOk](c)
	expectRefused(2, wire.BasicConsume{NoAck: true}, "reply consumer already set")
	c.Send(3, &wire.BasicConsume{Queue: replyQueue, NoAck: true, ConsumerTag: "a"})
	amqptest.Expect[wire.BasicConsumeOk](c)
	c.Send(3, &wire.BasicCancel{ConsumerTag: "a"})
	amqptest.Expect[wire.BasicCancelOk](c)
	c.Send(3, &wire.BasicConsume{Queue: replyQueue, NoAck: true, ConsumerTag: "b"})
	amqptest.Expect[wire.BasicConsumeOk](c)
	c.Send(3, &wire.BasicConsume{Queue: replyQueue, NoAck: true, ConsumerTag: "b"})
	if got := amqptest.Expect[wire.ConnectionClose](c); got.ReplyText != "NOT_ALLOWED - attempt to reuse consumer tag 'b'" {
		t.Errorf("close = %+v, want an error for the reused consumer tag", got)
	}
}

func TestDirectReplyRequiresConsumerOnSameChannel(t *testing.T) {
	c := amqptest.Pipe(t, frontendtest.New(), amqptest.Config{}).Open(2)
	c.Declare(1, "rpc")
	consume(c, wire.BasicConsume{Queue: replyQueue, NoAck: true, ConsumerTag: "a"})
	publishRequest(c, 2, replyQueue)
	if got := c.ExpectClose(2, mq.PreconditionFailed); got.ReplyText != "PRECONDITION_FAILED - fast reply consumer does not exist" || got.ClassID != 60 || got.MethodID != 40 {
		t.Errorf("close = %+v, want an error for the missing reply consumer", got)
	}
	c.Send(1, &wire.BasicCancel{ConsumerTag: "a"})
	amqptest.Expect[wire.BasicCancelOk](c)
	publishRequest(c, 1, replyQueue)
	c.ExpectClose(1, mq.PreconditionFailed)
}
