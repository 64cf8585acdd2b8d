package conform

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

func TestQueueRedeclareReturnsCounts(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.2")
	q := c.queue("q", nil)
	ch := c.channel()
	ch.sendBodies("", q, "1", "2")
	redeclared, err := ch.QueueDeclare(q, true, false, false, false, nil)
	c.must(err)
	equal(t, "messages", redeclared.Messages, 2)
	equal(t, "consumers", redeclared.Consumers, 0)
	c.channel().withPrefetch(1).consume(q, "", false, nil)
	c.await("1 ready message and 1 consumer", func() bool {
		redeclared, err := ch.QueueDeclarePassive(q, true, false, false, false, nil)
		c.must(err)
		return redeclared.Messages == 1 && redeclared.Consumers == 1
	})
}

func TestPassiveDeclareIgnoresArguments(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.1.3")
	q := c.queue("q", nil)
	_, err := c.channel().QueueDeclarePassive(q, false, true, true, false, amqp.Table{"x-max-length": 5})
	c.must(err)
}

func TestQueueRedeclareEquivalentArguments(t *testing.T) {
	for _, f := range []struct {
		name          string
		first, second amqp.Table
	}{
		{"identical arguments", amqp.Table{"x-max-length": 5, "x-message-ttl": 60000}, amqp.Table{"x-max-length": 5, "x-message-ttl": 60000}},
		{"different integer width", amqp.Table{"x-max-length": int32(5)}, amqp.Table{"x-max-length": int64(5)}},
		{"different unknown arguments", amqp.Table{"x-mine": 1}, amqp.Table{"x-yours": "2"}},
		{"classic type, then no type", amqp.Table{"x-queue-type": "classic"}, nil},
		{"no type, then classic type", nil, amqp.Table{"x-queue-type": "classic"}},
		{"argument without the x- prefix", amqp.Table{"mine": 1}, nil},
	} {
		t.Run(f.name, func(t *testing.T) {
			c := newFixture(t, "AMQP 0-9-1 §1.7.2.1")
			q := c.queue("q", f.first)
			_, err := c.channel().QueueDeclare(q, true, false, false, false, f.second)
			c.must(err)
		})
	}
}

func TestRedeclareQuorumAsClassic(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Quorum Queues"`)
	q := c.queue("q", amqp.Table{"x-queue-type": "quorum"})
	_, err := c.channel().QueueDeclare(q, true, false, false, false, amqp.Table{"x-queue-type": "classic"})
	if expectedForBroker(t, true, false, "classic and quorum queues share one engine") {
		wantErrorCode(t, err, 406)
		return
	}
	c.must(err)
}

func TestQueueArgumentBoundaries(t *testing.T) {
	for _, f := range []struct {
		name, feature string
		args          amqp.Table
	}{
		{"zero TTL", "", amqp.Table{"x-message-ttl": 0}},
		{"ten-year TTL", "", amqp.Table{"x-message-ttl": int64(315360000000)}},
		{"zero x-max-length", "", amqp.Table{"x-max-length": 0}},
		{"1 TiB x-max-length-bytes", "", amqp.Table{"x-max-length-bytes": int64(1) << 40}},
		{"default overflow", "", amqp.Table{"x-overflow": "drop-head"}},
		{"missing dead-letter exchange", "", amqp.Table{"x-dead-letter-exchange": "nowhere"}},
		{"default exchange as dead-letter exchange", "", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"}},
		{"unknown x-queue-mode", "", amqp.Table{"x-queue-mode": "eager"}},
		{"x-max-priority 0", "x-max-priority", amqp.Table{"x-max-priority": 0}},
		{"x-max-priority 255", "x-max-priority", amqp.Table{"x-max-priority": 255}},
	} {
		t.Run(f.name, func(t *testing.T) {
			var features []string
			if f.feature != "" {
				features = append(features, f.feature)
			}
			newFixture(t, `RabbitMQ "Queues": optional arguments`, features...).queue("q", f.args)
		})
	}
}

func TestServerNamedQueue(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.1.2")
	ch := c.channel()
	a, err := ch.QueueDeclare("", false, false, true, false, nil)
	c.must(err)
	b, err := ch.QueueDeclare("", false, false, true, false, nil)
	c.must(err)
	if !strings.HasPrefix(a.Name, "amq.gen-") || a.Name == b.Name {
		t.Errorf("names = %q and %q, want distinct names with prefix amq.gen-", a.Name, b.Name)
	}
}

func TestServerNamedQueuePassiveDeclare(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.1.2")
	ch := c.channel()
	q, err := ch.QueueDeclare("", false, false, true, false, nil)
	c.must(err)
	_, err = ch.QueueDeclarePassive(q.Name, false, false, true, false, nil)
	c.must(err)
}

func TestEmptyQueueNameUsesLastQueue(t *testing.T) {
	const source = "AMQP 0-9-1 §1.7.2.3.1"
	for name, f := range map[string]func(r *rawClient, q string){
		"bind":    func(r *rawClient, q string) { r.call(queueBind("", "amq.direct", q, nil), 50, 21) },
		"unbind":  func(r *rawClient, q string) { r.call(queueUnbind("", "amq.direct", q, nil), 50, 51) },
		"purge":   func(r *rawClient, q string) { r.call(queuePurge(""), 50, 31) },
		"get":     func(r *rawClient, q string) { r.call(basicGet("", true), 60, 72) },
		"consume": func(r *rawClient, q string) { r.call(basicConsume("", "", 0, nil), 60, 21) },
		"delete": func(r *rawClient, q string) {
			r.call(queueDelete("", 0), 50, 41)
			r.sendAndWantRefusal("channel 404 50.10 NOT_FOUND - no queue 'conform-q-ID' in vhost '/'", queueDeclare(q, passive, nil))
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newFixture(t, source)
			r, q := c.openRaw(), c.name("q")
			r.call(queueDeclare(q, exclusive, nil), 50, 11)
			f(r, q)
		})
	}
}

func TestBindWithEmptyNameAndKey(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.3.3")
	ch, q, x := c.channel(), c.name("q"), c.exchange("x", "direct", nil)
	_, err := ch.QueueDeclare(q, false, false, true, false, nil)
	c.must(err)
	c.must(ch.QueueBind("", "", x, false, nil))
	c.channel().sendBodies(x, q, "m")
	equal(t, "routed message", string(ch.getAutoAck(q).Body), "m")
}

func TestPassiveDeclareSetsLastQueue(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.3.1")
	r, q := c.openRaw(), c.queue("q", nil)
	r.call(queueDeclare(q, passive, nil), 50, 11)
	r.call(queuePurge(""), 50, 31)
}

func TestQueueNameStripsNewlines(t *testing.T) {
	c := newFixture(t, "RabbitMQ: rabbit_channel strip_cr_lf")
	q := c.queue("q", nil)
	got, err := c.channel().QueueDeclarePassive(q[:5]+"\r\n"+q[5:], true, false, false, false, nil)
	c.must(err)
	equal(t, "name", got.Name, q)
}

func TestMaxQueueNameLength(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §4.2.5.3")
	name := c.name("q")
	c.declare(name+strings.Repeat("ü", (255-len(name))/2), nil)
}

func TestTransientQueueVisibleToOtherConnections(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.1.4")
	q := c.name("q")
	_, err := c.channel().QueueDeclare(q, false, false, false, false, nil)
	c.must(err)
	c.queues = append(c.queues, q)
	c.channel().sendBodies("", q, "m")
	equal(t, "body", string(c.channel().getAutoAck(q).Body), "m")
}

func TestExclusiveQueueDeletedWithConnection(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.1.5")
	conn, q := c.dial(), c.name("q")
	_, err := c.channelOn(conn).QueueDeclare(q, false, false, true, false, nil)
	c.must(err)
	c.must(conn.Close())
	c.awaitDeleted(q)
}

func TestExclusiveQueueSharedAcrossChannels(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.1.5")
	conn, q := c.dial(), c.name("q")
	_, err := c.channelOn(conn).QueueDeclare(q, false, false, true, false, nil)
	c.must(err)
	ch := c.channelOn(conn)
	_, err = ch.QueueDeclare(q, false, false, true, false, nil)
	c.must(err)
	ch.consume(q, "", true, nil)
}

func TestExclusiveQueueAcceptsAnyPublisher(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.1.5")
	ch, q := c.channel(), c.name("q")
	_, err := ch.QueueDeclare(q, false, false, true, false, nil)
	c.must(err)
	c.channel().sendBodies("", q, "m")
	equal(t, "body", string(ch.getAutoAck(q).Body), "m")
}

func TestAutoDeleteQueueDeletedOnLastCancel(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.1.6")
	ch, q := c.channel(), c.name("q")
	_, err := ch.QueueDeclare(q, true, true, false, false, nil)
	c.must(err)
	ch.consume(q, "one", true, nil)
	other := c.channel()
	other.consume(q, "two", true, nil)
	c.must(ch.Cancel("one", false))
	_, err = ch.QueueDeclarePassive(q, true, true, false, false, nil)
	c.must(err)
	c.must(other.Cancel("two", false))
	c.awaitDeleted(q)
}

func TestAutoDeleteQueueDeletedOnChannelClose(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.1.6")
	ch, q := c.channel(), c.name("q")
	_, err := ch.QueueDeclare(q, true, true, false, false, nil)
	c.must(err)
	ch.consume(q, "one", true, nil)
	c.must(ch.Close())
	c.awaitDeleted(q)
}

func TestAutoDeleteQueueKeptIfNeverConsumed(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.1.6")
	ch, q := c.channel(), c.name("q")
	_, err := ch.QueueDeclare(q, true, true, false, false, nil)
	c.must(err)
	c.queues = append(c.queues, q)
	ch.sendBodies("", q, "m")
	ch.getAutoAck(q)
	equal(t, "messages", ch.readyCount(q), 0)
}

func TestPurgeKeepsUnacked(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.7")
	q := c.queue("q", nil)
	ch := c.channel()
	ch.sendBodies("", q, "1", "2", "3")
	held := ch.awaitGet(q, false)
	n, err := ch.QueuePurge(q, false)
	c.must(err)
	equal(t, "purged", n, 2)
	c.must(held.Nack(false, true))
	equal(t, "remaining messages", string(ch.getAutoAck(q).Body), "1")
	ch.wantEmpty(q)
}

func TestQueueDeleteReturnsMessageCount(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.10")
	q := c.queue("q", nil)
	ch := c.channel()
	ch.sendBodies("", q, "1", "2", "3")
	n, err := ch.QueueDelete(q, false, false, false)
	c.must(err)
	equal(t, "deleted", n, 3)
}

func TestDeleteMissingQueue(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Specification": queue.delete`)
	n, err := c.channel().QueueDelete(c.name("q"), true, true, false)
	c.must(err)
	equal(t, "deleted", n, 0)
}

func TestQueueDeleteIfUnusedAndEmpty(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.9")
	_, err := c.channel().QueueDelete(c.queue("q", nil), true, true, false)
	c.must(err)
}

func TestQueueDeleteIfEmptyIgnoresUnacked(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.9.3")
	q := c.queue("q", nil)
	ch := c.channel()
	ch.sendBodies("", q, "m")
	ch.awaitGet(q, false)
	_, err := ch.QueueDelete(q, false, true, false)
	c.must(err)
}

func TestQueueDeleteRemovesBindings(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.9")
	x := c.exchange("x", "fanout", nil)
	q := c.boundQueue("q", x, "", nil)
	ch := c.channel()
	_, err := ch.QueueDelete(q, false, false, false)
	c.must(err)
	c.declare(q, nil)
	ch.sendBodies(x, "", "m")
	ch.wantEmpty(q)
}

func TestQueueDeclareNoWait(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.1.7")
	r, q := c.openRaw(), c.name("q")
	r.send(queueDeclare(q, durable|noWait, nil), queueDeclare(q, passive, nil))
	r.wantMethod(50, 11)
	c.queues = append(c.queues, q)
	r.wantNothing()
}

func TestUnusedQueueExpires(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Time-to-Live"`, "x-expires")
	q := c.queue("q", amqp.Table{"x-expires": 300})
	c.awaitDeleted(q)
}

func TestConsumerPreventsQueueExpiry(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Time-to-Live"`, "x-expires")
	q := c.queue("q", amqp.Table{"x-expires": 5000})
	ch := c.channel()
	ch.consume(q, "", true, nil)
	c.awaitDeleted(c.queue("marker", amqp.Table{"x-expires": 5000}))
	ch.readyCount(q)
}

func TestGetPreventsQueueExpiry(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Time-to-Live"`, "x-expires")
	q := c.queue("q", amqp.Table{"x-expires": 5000})
	marker := c.queue("marker", amqp.Table{"x-message-ttl": 7500})
	ch := c.channel()
	ch.sendBodies("", marker, "m")
	c.await("the expiry time to pass", func() bool {
		ch.wantEmpty(q)
		return ch.readyCount(marker) == 0
	})
}

func (c *fixture) awaitDeleted(queue string) {
	c.Helper()
	ch := c.channel()
	c.await("the deletion of "+queue, func() bool { return !ch.queueExists(queue) })
}
