package conform

import (
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	ttlSource      = `RabbitMQ "Time-to-Live"`
	limitSource    = `RabbitMQ "Queue Length Limit"`
	prioritySource = `RabbitMQ "Priority Queues"`
)

// expiringMessage returns a message with a TTL in milliseconds.
func expiringMessage(body, ms string) amqp.Publishing {
	p := textMessage(body)
	p.Expiration = ms
	return p
}

func (c *fixture) awaitEmpty(queue string) {
	c.Helper()
	ch := c.channel()
	c.await("an empty queue "+queue, func() bool { return ch.readyCount(queue) == 0 })
	ch.wantEmpty(queue)
}

func TestQueueTTL(t *testing.T) {
	c := newFixture(t, ttlSource)
	q := c.queue("q", amqp.Table{"x-message-ttl": 100})
	c.channel().sendBodies("", q, "1", "2")
	c.awaitEmpty(q)
}

func TestMessageTTL(t *testing.T) {
	c := newFixture(t, ttlSource)
	q := c.queue("q", nil)
	c.channel().send("", q, expiringMessage("m", "100"))
	c.awaitEmpty(q)
}

func TestShorterQueueTTLWins(t *testing.T) {
	c := newFixture(t, ttlSource)
	q := c.queue("q", amqp.Table{"x-message-ttl": 100})
	c.channel().send("", q, expiringMessage("m", "600000"))
	c.awaitEmpty(q)
}

func TestShorterMessageTTLWins(t *testing.T) {
	c := newFixture(t, ttlSource)
	q := c.queue("q", amqp.Table{"x-message-ttl": 600000})
	c.channel().send("", q, expiringMessage("m", "100"))
	c.awaitEmpty(q)
}

func TestTTLDoesNotExpireUnacked(t *testing.T) {
	c := newFixture(t, ttlSource)
	q := c.queue("q", amqp.Table{"x-message-ttl": 5000})
	marker := c.queue("marker", amqp.Table{"x-message-ttl": 5500})
	ch := c.channel()
	ch.sendBodies("", q, "m")
	d := ch.awaitGet(q, false)
	ch.sendBodies("", marker, "m")
	c.awaitEmpty(marker)
	c.must(d.Ack(false))
	c.must(ch.Close())
	c.channel().wantEmpty(q)
}

func TestTTLExpiresOnRequeue(t *testing.T) {
	c := newFixture(t, ttlSource)
	q := c.queue("q", amqp.Table{"x-message-ttl": 5000})
	marker := c.queue("marker", amqp.Table{"x-message-ttl": 5500})
	ch := c.channel()
	ch.sendBodies("", q, "m")
	d := ch.awaitGet(q, false)
	ch.sendBodies("", marker, "m")
	c.awaitEmpty(marker)
	c.must(d.Nack(false, true))
	c.awaitEmpty(q)
}

func TestZeroTTLDeliversToWaitingConsumer(t *testing.T) {
	c := newFixture(t, ttlSource)
	q := c.queue("q", amqp.Table{"x-message-ttl": 0})
	d := c.channel().consume(q, "", true, nil)
	c.channel().sendBodies("", q, "m")
	equal(t, "body", string(receive(t, d).Body), "m")
}

func TestZeroQueueTTLDropsWithoutConsumer(t *testing.T) {
	c := newFixture(t, ttlSource)
	q := c.queue("q", amqp.Table{"x-message-ttl": 0})
	c.channel().sendBodies("", q, "m")
	c.awaitEmpty(q)
}

func TestZeroMessageTTLDropsWithoutConsumer(t *testing.T) {
	c := newFixture(t, ttlSource)
	q := c.queue("q", nil)
	c.channel().send("", q, expiringMessage("m", "0"))
	c.awaitEmpty(q)
}

func TestTTLBehindAMessageThatLivesLonger(t *testing.T) {
	c := newFixture(t, ttlSource)
	q, marker := c.queue("q", nil), c.queue("marker", nil)
	ch := c.channel()
	ch.sendBodies("", q, "forever")
	ch.send("", q, expiringMessage("short", "50"))
	ch.send("", marker, expiringMessage("m", "300"))
	c.awaitEmpty(marker)
	equal(t, "queue depth", ch.readyCount(q), expectedForBroker(t, 2, 1, "a message expires on time, and not only at the head"))
	equal(t, "first", string(ch.getAutoAck(q).Body), "forever")
	c.awaitEmpty(q)
}

func TestExpirationPropertyPreserved(t *testing.T) {
	c := newFixture(t, ttlSource)
	q := c.queue("q", nil)
	ch := c.channel()
	ch.send("", q, expiringMessage("m", "600000"))
	equal(t, "expiration", ch.getAutoAck(q).Expiration, "600000")
}

func TestMaxLengthDropsHead(t *testing.T) {
	c := newFixture(t, limitSource)
	q := c.queue("q", amqp.Table{"x-max-length": 2})
	ch := c.channel()
	ch.sendBodies("", q, "1", "2", "3", "4")
	equal(t, "remaining messages", fmt.Sprint(ch.getBodies(q, 2)), "[3 4]")
	ch.wantEmpty(q)
}

func TestMaxLengthBytesCountsOnlyBodies(t *testing.T) {
	c := newFixture(t, limitSource)
	q := c.queue("q", amqp.Table{"x-max-length-bytes": 20})
	ch := c.channel()
	p := textMessage(strings.Repeat("a", 10))
	p.Headers = amqp.Table{"long": strings.Repeat("x", 100)}
	ch.send("", q, p, p)
	equal(t, "depth within the limit", ch.readyCount(q), 2)
	ch.sendBodies("", q, "b")
	equal(t, "depth after overflow", ch.readyCount(q), 2)
}

func TestMaxLengthAndBytesBothApply(t *testing.T) {
	c := newFixture(t, limitSource)
	q := c.queue("q", amqp.Table{"x-max-length": 10, "x-max-length-bytes": 5})
	ch := c.channel()
	ch.sendBodies("", q, "aaa", "bbb")
	equal(t, "remaining messages", ch.readyCount(q), 1)
}

func TestZeroMaxLengthDropsAll(t *testing.T) {
	c := newFixture(t, limitSource)
	q := c.queue("q", amqp.Table{"x-max-length": 0})
	ch := c.channel()
	ch.sendBodies("", q, "m")
	c.await("an empty queue", func() bool { return ch.readyCount(q) == 0 })
}

func TestZeroMaxLengthDeliversToWaitingConsumer(t *testing.T) {
	c := newFixture(t, limitSource)
	q := c.queue("q", amqp.Table{"x-max-length": 0})
	d := c.channel().consume(q, "", true, nil)
	c.channel().sendBodies("", q, "m")
	equal(t, "body", string(receive(t, d).Body), "m")
}

func TestMaxLengthExcludesUnacked(t *testing.T) {
	c := newFixture(t, limitSource)
	q := c.queue("q", amqp.Table{"x-max-length": 1})
	ch := c.channel()
	ch.sendBodies("", q, "1")
	ch.awaitGet(q, false)
	ch.sendBodies("", q, "2")
	equal(t, "body", string(ch.getAutoAck(q).Body), "2")
}

func TestMaxLengthEnforcedOnRequeue(t *testing.T) {
	c := newFixture(t, limitSource)
	q := c.queue("q", amqp.Table{"x-max-length": 1})
	ch := c.channel()
	ch.sendBodies("", q, "1")
	d := ch.awaitGet(q, false)
	ch.sendBodies("", q, "2")
	c.must(d.Nack(false, true))
	c.await("one message", func() bool { return ch.readyCount(q) == 1 })
	equal(t, "remaining messages", string(ch.getAutoAck(q).Body), "2")
}

func TestMaxLengthDeadLettersDropped(t *testing.T) {
	c := newFixture(t, limitSource)
	dead := c.queue("dead", nil)
	q := c.queue("q", amqp.Table{"x-max-length": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead})
	ch := c.channel()
	ch.sendBodies("", q, "1", "2")
	d := ch.getAutoAck(dead)
	equal(t, "dropped", string(d.Body), "1")
	equal[any](t, "reason", d.Headers["x-first-death-reason"], "maxlen")
}

func TestRejectPublish(t *testing.T) {
	c := newFixture(t, limitSource, "reject-publish")
	q := c.queue("q", amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
	ch := c.channel()
	equal(t, "first", ch.trySend("", q, textMessage("1")), true)
	equal(t, "second", ch.trySend("", q, textMessage("2")), false)
	equal(t, "remaining messages", string(ch.getAutoAck(q).Body), "1")
	equal(t, "third", ch.trySend("", q, textMessage("3")), true)
}

func TestRejectPublishWithoutConfirms(t *testing.T) {
	c := newFixture(t, limitSource, "reject-publish")
	q := c.queue("q", amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
	c.channel().sendBodies("", q, "1")
	r := c.openRaw()
	r.publish("", q, 0, textMessage("2"))
	r.wantNothing()
	equal(t, "depth", c.channel().readyCount(q), 1)
}

func TestRejectPublishWithOneFullQueue(t *testing.T) {
	c := newFixture(t, limitSource, "reject-publish")
	x := c.exchange("x", "fanout", nil)
	full := c.queue("full", amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
	c.channel().sendBodies("", full, "1")
	c.bind(full, x, "", nil)
	unlimited := c.boundQueue("roomy", x, "", nil)
	ch := c.channel()
	equal(t, "confirmed", ch.trySend(x, "", textMessage("2")), false)
	equal(t, "message in the other queue", string(ch.getAutoAck(unlimited).Body), "2")
}

func TestRejectPublishDLX(t *testing.T) {
	c := newFixture(t, limitSource, "reject-publish-dlx")
	dead := c.queue("dead", nil)
	q := c.queue("q", amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish-dlx",
		"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead})
	ch := c.channel()
	equal(t, "first", ch.trySend("", q, textMessage("1")), true)
	equal(t, "second", ch.trySend("", q, textMessage("2")), false)
	d := ch.getAutoAck(dead)
	equal(t, "dead letter", string(d.Body), "2")
	equal[any](t, "reason", d.Headers["x-first-death-reason"], "maxlen")
}

// deliveryOrder publishes messages with the given priorities and returns their indexes in delivery order.
func deliveryOrder(c *fixture, queue string, priorities ...uint8) string {
	c.Helper()
	ch := c.channel()
	for i, p := range priorities {
		m := textMessage(fmt.Sprint(i))
		m.Priority = p
		ch.send("", queue, m)
	}
	return fmt.Sprint(ch.getBodies(queue, len(priorities)))
}

func TestPriorityOrder(t *testing.T) {
	c := newFixture(t, prioritySource, "x-max-priority")
	equal(t, "delivery order", deliveryOrder(c, c.queue("q", amqp.Table{"x-max-priority": 5}), 0, 1, 5, 3), "[2 3 1 0]")
}

func TestEqualPrioritiesAreFIFO(t *testing.T) {
	c := newFixture(t, prioritySource, "x-max-priority")
	equal(t, "delivery order", deliveryOrder(c, c.queue("q", amqp.Table{"x-max-priority": 5}), 1, 2, 1, 2), "[1 3 0 2]")
}

func TestPriorityCappedAtMaximum(t *testing.T) {
	c := newFixture(t, prioritySource, "x-max-priority")
	equal(t, "delivery order", deliveryOrder(c, c.queue("q", amqp.Table{"x-max-priority": 2}), 2, 9, 2), "[0 1 2]")
}

func TestPriorityIgnoredWithoutMaxPriority(t *testing.T) {
	c := newFixture(t, prioritySource)
	equal(t, "delivery order", deliveryOrder(c, c.queue("q", nil), 0, 9, 5), "[0 1 2]")
}

func TestRequeueKeepsPriority(t *testing.T) {
	c := newFixture(t, prioritySource, "x-max-priority")
	q := c.queue("q", amqp.Table{"x-max-priority": 5})
	ch := c.channel()
	high := textMessage("high")
	high.Priority = 5
	ch.sendBodies("", q, "low")
	ch.send("", q, high)
	c.must(ch.awaitGet(q, false).Nack(false, true))
	equal(t, "delivery order", fmt.Sprint(ch.getBodies(q, 2)), "[high low]")
}

func TestMaxLengthDropsHighestPriority(t *testing.T) {
	c := newFixture(t, prioritySource, "x-max-priority")
	q := c.queue("q", amqp.Table{"x-max-priority": 5, "x-max-length": 1})
	ch := c.channel()
	high := textMessage("high")
	high.Priority = 5
	ch.send("", q, high)
	ch.sendBodies("", q, "low")
	equal(t, "remaining messages", string(ch.getAutoAck(q).Body), "low")
}
