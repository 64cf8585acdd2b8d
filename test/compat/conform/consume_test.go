package conform

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

func TestServerGeneratesConsumerTag(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.8.3.3.2")
	tag, _ := shortString(c.openRaw().call(basicConsume(c.queue("q", nil), "", 0, nil), 60, 21).body)
	if !strings.HasPrefix(tag, "amq.ctag-") {
		t.Errorf("consumer tag = %q, want prefix amq.ctag-", tag)
	}
}

func TestConsumerTagScopedToChannel(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.8.3.3.2")
	conn, q := c.dial(), c.queue("q", nil)
	c.channelOn(conn).consume(q, "tag", true, nil)
	c.channelOn(conn).consume(q, "tag", true, nil)
}

func TestConsumerTagReusableAfterCancel(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.8.3.5")
	q := c.queue("q", nil)
	r := c.openRaw()
	r.call(basicConsume(q, "tag", 0, nil), 60, 21)
	r.call(basicCancel("tag"), 60, 31)
	r.call(basicConsume(q, "tag", 0, nil), 60, 21)
}

func TestCancelUnknownTagSucceeds(t *testing.T) {
	r := newFixture(t, "AMQP 0-9-1 §1.8.3.5").openRaw()
	tag, _ := shortString(r.call(basicCancel("nobody"), 60, 31).body)
	equal(t, "tag", tag, "nobody")
}

func TestConsumeOkPrecedesFirstDelivery(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.8.3.4")
	q := c.queue("q", nil)
	c.channel().sendBodies("", q, "1", "2")
	r := c.openRaw()
	r.call(basicConsume(q, "tag", 0, nil), 60, 21)
	r.wantMethod(60, 60)
}

func TestDeliveryFields(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.8.3.8")
	x := c.exchange("x", "topic", nil)
	q := c.boundQueue("q", x, "#", nil)
	d := c.channel().consume(q, "tag", true, nil)
	c.channel().sendBodies(x, "a.key", "m")
	got := receive(t, d)
	equal(t, "consumer", got.ConsumerTag, "tag")
	equal(t, "exchange", got.Exchange, x)
	equal(t, "key", got.RoutingKey, "a.key")
	equal(t, "redelivered", got.Redelivered, false)
	equal(t, "delivery tag", got.DeliveryTag, 1)
}

func TestDeliveryTagsSharedByConsumeAndGet(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.1.1")
	a, b := c.queue("a", nil), c.queue("b", nil)
	ch := c.channel()
	ch.sendBodies("", b, "m")
	equal(t, "first", ch.awaitGet(b, false).DeliveryTag, 1)
	d := ch.consume(a, "", false, nil)
	c.channel().sendBodies("", a, "m", "m")
	equal(t, "second", receive(t, d).DeliveryTag, 2)
	equal(t, "third", receive(t, d).DeliveryTag, 3)
}

func TestConsumersRoundRobin(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §3.1.4")
	q := c.queue("q", nil)
	a := c.channel().consume(q, "", true, nil)
	b := c.channel().consume(q, "", true, nil)
	ch := c.channel()
	for i := range 10 {
		ch.sendBodies("", q, fmt.Sprint(i))
	}
	for range 5 {
		receive(t, a)
		receive(t, b)
	}
}

func TestPrefetchLimitsDeliveries(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Consumer Prefetch"`)
	q := c.queue("q", nil)
	c.channel().sendBodies("", q, "1", "2", "3")
	d := c.channel().withPrefetch(2).consume(q, "", false, nil)
	first := receive(t, d)
	receive(t, d)
	wantNothing(t, d)
	c.must(first.Ack(false))
	equal(t, "after an ack", string(receive(t, d).Body), "3")
}

func TestPrefetchIsPerConsumer(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Consumer Prefetch"`)
	a, b := c.queue("a", nil), c.queue("b", nil)
	c.channel().sendBodies("", a, "1", "2")
	c.channel().sendBodies("", b, "1", "2")
	ch := c.channel().withPrefetch(1)
	da, db := ch.consume(a, "", false, nil), ch.consume(b, "", false, nil)
	receive(t, da)
	receive(t, db)
	wantNothing(t, da)
	wantNothing(t, db)
}

func TestPrefetchChangeWithExistingConsumer(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Consumer Prefetch"`)
	q := c.queue("q", nil)
	ch := c.channel().withPrefetch(1)
	d := ch.consume(q, "", false, nil)
	ch.withPrefetch(3)
	c.channel().sendBodies("", q, "1", "2")
	receive(t, d)
	if expectedForBroker(t, false, true, "without global, consumers with ack take the new count unless a new consumer follows") {
		receive(t, d)
		return
	}
	wantNothing(t, d)
}

func TestPrefetchIgnoredWithAutoAck(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Consumer Prefetch"`)
	q := c.queue("q", nil)
	c.channel().sendBodies("", q, "1", "2", "3")
	d := c.channel().withPrefetch(1).consume(q, "", true, nil)
	for range 3 {
		receive(t, d)
	}
}

func TestPrefetchIgnoredByGet(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Consumer Prefetch"`)
	q := c.queue("q", nil)
	ch := c.channel().withPrefetch(1)
	ch.sendBodies("", q, "1", "2")
	ch.awaitGet(q, false)
	ch.awaitGet(q, false)
}

func TestGlobalPrefetch(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Consumer Prefetch"`)
	a, b := c.queue("a", nil), c.queue("b", nil)
	c.channel().sendBodies("", a, "1", "2")
	c.channel().sendBodies("", b, "1", "2")
	ch := c.channel()
	c.must(ch.Qos(3, 0, true))
	da, db := ch.consume(a, "", false, nil), ch.consume(b, "", false, nil)
	receiveFromEither := func() {
		t.Helper()
		select {
		case <-da:
		case <-db:
		case <-time.After(waitTimeout):
			t.Fatal("received no delivery")
		}
	}
	for range 3 {
		receiveFromEither()
	}
	if expectedForBroker(t, true, false, "global prefetch is enforced, not ignored") {
		receiveFromEither()
		return
	}
	wantNothing(t, da)
	wantNothing(t, db)
}

func TestConsumerPriorities(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Consumer Priorities"`)
	q := c.queue("q", nil)
	low := c.channel().consume(q, "", true, amqp.Table{"x-priority": -1})
	high := c.channel().withPrefetch(2).consume(q, "", false, amqp.Table{"x-priority": 10})
	middle := c.channel().withPrefetch(1).consume(q, "", false, nil)
	ch := c.channel()
	ch.sendBodies("", q, "1", "2", "3", "4")
	equal(t, "high", string(receive(t, high).Body)+string(receive(t, high).Body), "12")
	equal(t, "middle", string(receive(t, middle).Body), "3")
	equal(t, "low", string(receive(t, low).Body), "4")
}

func TestGetFromClassicQueueWithSingleActiveConsumer(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Consumers": single active consumer`)
	q := c.queue("q", amqp.Table{"x-single-active-consumer": true, "x-queue-type": "classic"})
	ch := c.channel()
	ch.sendBodies("", q, "1", "2")
	fetched, _, err := ch.Get(q, false)
	c.must(err)
	equal(t, "fetched body", string(fetched.Body), "1")
	equal(t, "delivered body", string(receive(t, c.channel().consume(q, "", true, nil)).Body), "2")
}

func TestSingleActiveConsumerFailover(t *testing.T) {
	for name, stopConsumer := range map[string]func(ch *testChannel) error{
		"consumer cancelled": func(ch *testChannel) error { return ch.Cancel("first", false) },
		"channel closed":     func(ch *testChannel) error { return ch.Close() },
		"connection closed":  nil,
	} {
		t.Run(name, func(t *testing.T) {
			c := newFixture(t, `RabbitMQ "Consumers": single active consumer`)
			q := c.queue("q", amqp.Table{"x-single-active-consumer": true})
			conn := c.dial()
			first := c.channelOn(conn)
			a := first.consume(q, "first", true, nil)
			b := c.channel().consume(q, "second", true, nil)
			ch := c.channel()
			ch.sendBodies("", q, "1", "2")
			receive(t, a)
			receive(t, a)
			wantNothing(t, b)
			if stopConsumer == nil {
				c.must(conn.Close())
			} else {
				c.must(stopConsumer(first))
			}
			ch.sendBodies("", q, "3")
			equal(t, "second consumer's body", string(receive(t, b).Body), "3")
		})
	}
}

func TestSingleActiveConsumerFailoverRedeliversUnacked(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Consumers": single active consumer`)
	q := c.queue("q", amqp.Table{"x-single-active-consumer": true})
	first := c.channel()
	a := first.consume(q, "", false, nil)
	b := c.channel().consume(q, "", true, nil)
	c.channel().sendBodies("", q, "1", "2")
	c.must(receive(t, a).Ack(false))
	receive(t, a)
	c.must(first.Close())
	redelivered := receive(t, b)
	equal(t, "body", string(redelivered.Body), "2")
	equal(t, "redelivered", redelivered.Redelivered, true)
}

func TestSingleActiveConsumerPreemptedAfterAck(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Quorum Queues": single active consumer`)
	q := c.queue("q", amqp.Table{"x-single-active-consumer": true, "x-queue-type": "quorum"})
	low := c.channel().consume(q, "", false, nil)
	ch := c.channel()
	ch.sendBodies("", q, "1")
	d := receive(t, low)
	high := c.channel().consume(q, "", true, amqp.Table{"x-priority": 1})
	wantNothing(t, high)
	c.must(d.Ack(false))
	c.await("a delivery to the higher-priority consumer", func() bool {
		ch.sendBodies("", q, "2")
		select {
		case <-high:
			return true
		case <-low:
			return false
		}
	})
}

func TestConsumeAfterExclusiveConsumerCancelled(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.8.3.3.5")
	q := c.queue("q", nil)
	r := c.openRaw()
	r.call(basicConsume(q, "one", exclusiveConsume, nil), 60, 21)
	r.call(basicCancel("one"), 60, 31)
	c.channel().consume(q, "", true, nil)
}

func TestGetWithExclusiveConsumer(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.8.3.3.5")
	q := c.queue("q", nil)
	r := c.openRaw()
	r.call(basicConsume(q, "one", exclusiveConsume, nil), 60, 21)
	c.openRaw().call(basicGet(q, true), 60, 72)
}

func TestCancelKeepsUnackedMessages(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.8.3.5")
	q := c.queue("q", nil)
	c.channel().sendBodies("", q, "1")
	ch := c.channel().withPrefetch(1)
	d := receive(t, ch.consume(q, "tag", false, nil))
	c.must(ch.Cancel("tag", false))
	c.channel().wantEmpty(q)
	c.must(d.Ack(false))
	c.must(ch.Close())
	c.channel().wantEmpty(q)
}

func TestQueueDeleteCancelsConsumer(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Consumer Cancel Notification"`)
	q := c.queue("q", nil)
	r := c.openRaw()
	r.call(basicConsume(q, "tag", 0, nil), 60, 21)
	_, err := c.channel().QueueDelete(q, false, false, false)
	c.must(err)
	tag, _ := shortString(r.wantMethod(60, 30).body)
	equal(t, "tag", tag, "tag")
	r.call(basicQos(0, 1, false), 60, 11)
}

func TestNoCancelNotificationWithoutCapability(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Consumer Cancel Notification"`)
	q := c.queue("q", nil)
	r := c.openRawWithCapabilities(amqp.Table{})
	r.call(basicConsume(q, "tag", 0, nil), 60, 21)
	_, err := c.channel().QueueDelete(q, false, false, false)
	c.must(err)
	r.wantNothing()
	r.call(basicCancel("tag"), 60, 31)
}

func TestConsumeNoWait(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.8.3.3.6")
	q := c.queue("q", nil)
	r := c.openRaw()
	r.send(basicConsume(q, "tag", 8, nil))
	c.channel().sendBodies("", q, "m")
	r.wantMethod(60, 60)
}

func TestNoLocalIgnored(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Specification": no-local`)
	q := c.queue("q", nil)
	r := c.openRaw()
	r.call(basicConsume(q, "tag", noLocal|noAck, nil), 60, 21)
	r.publish("", q, 0, textMessage("own"))
	r.wantMethod(60, 60)
}

func TestGetReportsMessageCount(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.8.3.11.5")
	q := c.queue("q", nil)
	ch := c.channel()
	ch.sendBodies("", q, "1", "2", "3")
	equal(t, "remaining messages", ch.getAutoAck(q).MessageCount, 2)
	equal(t, "remaining messages", ch.getAutoAck(q).MessageCount, 1)
}

func TestGetFromEmptyQueue(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.8.3.12")
	c.openRaw().call(basicGet(c.queue("q", nil), true), 60, 72)
}

// replyTo is the pseudo-queue of direct reply-to.
const replyTo = "amq.rabbitmq.reply-to"

func TestDirectReplyTo(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Direct Reply-to"`, "direct reply-to")
	q := c.queue("q", nil)
	client, server := c.channel(), c.channel()
	replies := client.consume(replyTo, "", true, nil)
	c.must(client.Publish("", q, false, false, amqp.Publishing{ReplyTo: replyTo, CorrelationId: "7", Body: []byte("question")}))
	request := server.getAutoAck(q)
	if !strings.HasPrefix(request.ReplyTo, replyTo+".") {
		t.Fatalf("reply-to is %q", request.ReplyTo)
	}
	c.must(server.Publish("", request.ReplyTo, false, false, amqp.Publishing{CorrelationId: request.CorrelationId, Body: []byte("answer")}))
	got := receive(t, replies)
	equal(t, "reply", string(got.Body)+got.CorrelationId, "answer7")
	equal(t, "exchange", got.Exchange, "")
	equal(t, "routing key", got.RoutingKey, request.ReplyTo)
}

func TestDirectReplyToPassiveDeclare(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Direct Reply-to"`, "direct reply-to")
	q := c.queue("q", nil)
	client, server := c.channel(), c.channel()
	client.consume(replyTo, "", true, nil)
	c.must(client.Publish("", q, false, false, amqp.Publishing{ReplyTo: replyTo}))
	replyTo := server.getAutoAck(q).ReplyTo
	_, err := server.QueueDeclarePassive(replyTo, false, false, false, false, nil)
	c.must(err)
	c.must(client.Close())
	c.await("the reply queue to disappear", func() bool {
		_, err := c.channel().QueueDeclarePassive(replyTo, false, false, false, false, nil)
		return err != nil
	})
}

func TestDirectReplyToDropsLateReply(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Direct Reply-to"`, "direct reply-to")
	q := c.queue("q", nil)
	client, server := c.channel(), c.channel()
	client.consume(replyTo, "", true, nil)
	c.must(client.Publish("", q, false, false, amqp.Publishing{ReplyTo: replyTo}))
	replyTo := server.getAutoAck(q).ReplyTo
	c.must(client.Close())
	c.must(server.Publish("", replyTo, true, false, textMessage("late")))
	wantNothing(t, server.returns)
}

func TestConsumerTimeoutRedelivers(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Consumers": acknowledgement timeout`, "x-consumer-timeout")
	q := c.queue("q", amqp.Table{"x-queue-type": "quorum", "x-consumer-timeout": 1000})
	c.channel().sendBodies("", q, "m")
	r := c.openRaw()
	r.call(basicConsume(q, "tag", 0, nil), 60, 21)
	r.wantMethod(60, 60)
	r.readContent()
	if expectedForBroker(t, true, false, "a slow message does not end the consumer") {
		r.wantMethod(60, 30)
		equal(t, "redelivered", c.channel().getAutoAck(q).Redelivered, true)
		return
	}
	other := c.channel()
	equal(t, "redelivered", receive(t, other.consume(q, "other", true, nil)).Redelivered, true)
	c.must(other.Cancel("other", false))
	other.sendBodies("", q, "next")
	r.send(basicAck(1, false)) // a late acknowledgement is no error
	tag, _ := shortString(r.wantMethod(60, 60).body)
	equal(t, "consumer", tag, "tag")
}
