package conform

import (
	"bytes"
	"crypto/rand"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

// largeBytes spans many frames but is below the default message size limit. It is slightly less than the 8
// MiB of unread direct replies that Warren buffers, so a small reply still fits in the buffer after a large
// one.
const largeBytes = 8<<20 - 12345

func randomLargeBody(c *fixture) []byte {
	body := make([]byte, largeBytes)
	_, err := rand.Read(body)
	c.must(err)
	return body
}

// wantBody checks that a large body arrived intact and is not marked redelivered.
func (c *fixture) wantBody(what string, got amqp.Delivery, want []byte) {
	c.Helper()
	if !bytes.Equal(got.Body, want) {
		c.Errorf("%s: body differs: got %d bytes, want %d", what, len(got.Body), len(want))
	}
	if got.Redelivered {
		c.Errorf("%s: redelivered", what)
	}
}

func TestLargeMessageIntactOnEveryNode(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §4.2.6")
	q, body := c.queue("q", nil), randomLargeBody(c)
	publisher := c.channel()
	for range addresses() {
		ch := c.channel()
		publisher.send("", q, amqp.Publishing{Body: body, DeliveryMode: amqp.Persistent}, textMessage("behind it"))
		got := ch.awaitGet(q, false)
		c.wantBody("got", got, body)
		equal(t, "next message", ch.getBodies(q, 1)[0], "behind it")
		c.must(got.Nack(false, true))
		ds := ch.withPrefetch(1).consume(q, "", false, nil)
		delivered := receive(t, ds)
		if !delivered.Redelivered {
			t.Error("redelivered = false, want true")
		}
		delivered.Redelivered = false
		c.wantBody("delivered", delivered, body)
		c.must(delivered.Ack(false))
		publisher.send("", q, textMessage("next"))
		d := receive(t, ds)
		equal(t, "next", string(d.Body), "next")
		c.must(d.Ack(false))
		c.must(ch.Close())
	}
	publisher.wantEmpty(q)
}

func TestLargeReplyFromEveryNode(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Direct Reply-to"`, "direct reply-to")
	q, body := c.queue("q", nil), randomLargeBody(c)
	requester := c.channel()
	replies := requester.consume(replyTo, "", true, nil)
	for range addresses() {
		requester.send("", q, amqp.Publishing{ReplyTo: replyTo})
		responder := c.channel()
		replyTo := responder.getAutoAck(q).ReplyTo
		responder.send("", replyTo, amqp.Publishing{Body: body}, textMessage("behind it"))
		c.wantBody("a reply", receive(t, replies), body)
		equal(t, "the next reply", string(receive(t, replies).Body), "behind it")
	}
}
