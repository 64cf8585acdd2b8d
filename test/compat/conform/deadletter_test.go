package conform

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

const dlxSource = `RabbitMQ "Dead Letter Exchanges"`

// deadLetterTo returns queue arguments that route dead letters to queue.
func deadLetterTo(queue string, extraArgs ...amqp.Table) amqp.Table {
	args := amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}
	for _, m := range extraArgs {
		maps.Copy(args, m)
	}
	return args
}

// formatDeaths formats the x-death header without its timestamps, which it checks separately.
func formatDeaths(t testing.TB, d amqp.Delivery) string {
	t.Helper()
	entries, _ := d.Headers["x-death"].([]any)
	var all []string
	for _, e := range entries {
		e, _ := e.(amqp.Table)
		at, ok := e["time"].(time.Time)
		if !ok || time.Since(at).Abs() > time.Hour {
			t.Errorf("unexpected x-death time %v", e["time"])
		}
		var fields []string
		for _, key := range slices.Sorted(maps.Keys(e)) {
			if key != "time" {
				fields = append(fields, fmt.Sprintf("%s=%v(%T)", key, e[key], e[key]))
			}
		}
		all = append(all, strings.Join(fields, " "))
	}
	return strings.Join(all, "; ")
}

// formatDeath formats one entry as formatDeaths does.
func formatDeath(count int, exchange, queue, reason string, keys ...any) string {
	return fmt.Sprintf("count=%d(int64) exchange=%s(string) queue=%s(string) reason=%s(string) routing-keys=%v([]interface {})",
		count, exchange, queue, reason, keys)
}

func TestDeadLetters(t *testing.T) {
	reject := func(c *fixture, q string) { c.must(c.channel().awaitGet(q, false).Reject(false)) }
	for _, f := range []struct {
		name, reason string
		args         amqp.Table
		trigger      func(c *fixture, q string)
	}{
		{"basic.reject", "rejected", nil, reject},
		{"basic.nack", "rejected", nil, func(c *fixture, q string) { c.must(c.channel().awaitGet(q, false).Nack(false, false)) }},
		{"queue TTL", "expired", amqp.Table{"x-message-ttl": 50}, func(*fixture, string) {}},
		{"length limit", "maxlen", amqp.Table{"x-max-length": 1}, func(c *fixture, q string) { c.channel().sendBodies("", q, "next") }},
	} {
		t.Run(f.name, func(t *testing.T) {
			c := newFixture(t, dlxSource)
			dead := c.queue("dead", nil)
			q := c.queue("q", deadLetterTo(dead, f.args))
			c.channel().sendBodies("", q, "m")
			f.trigger(c, q)
			d := c.channel().getAutoAck(dead)
			equal(t, "body", string(d.Body), "m")
			equal(t, "x-death", formatDeaths(t, d), formatDeath(1, "", q, f.reason, q))
			for _, which := range []string{"first", "last"} {
				equal[any](t, which+" reason", d.Headers["x-"+which+"-death-reason"], f.reason)
				equal[any](t, which+" queue", d.Headers["x-"+which+"-death-queue"], q)
				equal[any](t, which+" exchange", d.Headers["x-"+which+"-death-exchange"], "")
			}
			equal(t, "exchange", d.Exchange, "")
			equal(t, "routing key", d.RoutingKey, dead)
			wantRedelivered := false
			if f.name == "basic.reject" {
				wantRedelivered = expectedForBroker(t, true, false, "the dead-letter queue has not delivered it before")
			}
			equal(t, "redelivered", d.Redelivered, wantRedelivered)
			equal(t, "headers", len(d.Headers), 7)
		})
	}
}

func TestDeadLetterKeepsRoutingKey(t *testing.T) {
	c := newFixture(t, dlxSource)
	dlx := c.exchange("dlx", "direct", nil)
	x := c.exchange("x", "fanout", nil)
	q := c.queue("q", amqp.Table{"x-dead-letter-exchange": dlx})
	c.bind(q, x, "", nil)
	dead := c.boundQueue("dead", dlx, "the.key", nil)
	ch := c.channel()
	ch.sendBodies(x, "the.key", "m")
	c.must(ch.awaitGet(q, false).Reject(false))
	d := ch.getAutoAck(dead)
	equal(t, "exchange", d.Exchange, dlx)
	equal(t, "routing key", d.RoutingKey, "the.key")
	equal(t, "x-death", formatDeaths(t, d), formatDeath(1, x, q, "rejected", "the.key"))
}

func TestDeadLetterRecordsOriginalExpiration(t *testing.T) {
	c := newFixture(t, dlxSource)
	dead := c.queue("dead", nil)
	q := c.queue("q", deadLetterTo(dead))
	ch := c.channel()
	ch.send("", q, expiringMessage("m", "50"))
	d := ch.getAutoAck(dead)
	equal(t, "expiration", d.Expiration, "")
	entry := strings.Replace(formatDeath(1, "", q, "expired", q), "queue=", "original-expiration=50(string) queue=", 1)
	equal(t, "x-death", formatDeaths(t, d), entry)
}

func TestDeadLetterKeepsProperties(t *testing.T) {
	c := newFixture(t, dlxSource)
	dead := c.queue("dead", nil)
	q := c.queue("q", deadLetterTo(dead))
	ch := c.channel()
	p := textMessage("m")
	p.MessageId, p.ContentType, p.Priority, p.Headers = "id", "text/plain", 3, amqp.Table{"mine": "kept"}
	ch.send("", q, p)
	c.must(ch.awaitGet(q, false).Reject(false))
	d := ch.getAutoAck(dead)
	equal(t, "properties", fmt.Sprint(d.MessageId, d.ContentType, d.Priority, d.DeliveryMode, d.Headers["mine"]), "idtext/plain3 2kept")
}

func TestClientXDeathIgnored(t *testing.T) {
	c := newFixture(t, dlxSource)
	dead := c.queue("dead", nil)
	q := c.queue("q", deadLetterTo(dead))
	ch := c.channel()
	ch.sendBodies("", q, "m")
	c.must(ch.awaitGet(q, false).Reject(false))
	d := ch.getAutoAck(dead)
	back := textMessage("m")
	back.Headers = d.Headers
	ch.send("", q, back)
	c.must(ch.awaitGet(q, false).Reject(false))
	equal(t, "x-death", formatDeaths(t, ch.getAutoAck(dead)), formatDeath(1, "", q, "rejected", q))
}

func TestXDeathListsNewestFirst(t *testing.T) {
	c := newFixture(t, dlxSource)
	dead := c.queue("dead", nil)
	second := c.queue("second", deadLetterTo(dead, amqp.Table{"x-message-ttl": 50}))
	first := c.queue("first", deadLetterTo(second))
	ch := c.channel()
	ch.sendBodies("", first, "m")
	c.must(ch.awaitGet(first, false).Reject(false))
	d := ch.getAutoAck(dead)
	equal(t, "x-death", formatDeaths(t, d), formatDeath(1, "", second, "expired", second)+"; "+formatDeath(1, "", first, "rejected", first))
	equal[any](t, "first", d.Headers["x-first-death-queue"], first)
	equal[any](t, "last", d.Headers["x-last-death-queue"], second)
	equal[any](t, "first reason", d.Headers["x-first-death-reason"], "rejected")
	equal[any](t, "last reason", d.Headers["x-last-death-reason"], "expired")
}

func TestDeadLetterCycleWithoutRejectIsDropped(t *testing.T) {
	c := newFixture(t, dlxSource)
	other := c.name("other")
	q := c.queue("q", deadLetterTo(other, amqp.Table{"x-message-ttl": 50}))
	c.declare(other, deadLetterTo(q, amqp.Table{"x-message-ttl": 50}))
	ch := c.channel()
	ch.sendBodies("", q, "m")
	emptyPolls := 0 // consecutive; the message may be in transit between the queues
	c.await("the message to be dropped", func() bool {
		if emptyPolls++; ch.readyCount(q)+ch.readyCount(other) > 0 {
			emptyPolls = 0
		}
		return emptyPolls > 10
	})
	// A slow transfer may still bring the message to the other queue once, but it must never return to q.
	returned := ch.consume(q, "", true, nil)
	wantNothing(t, returned)
	c.await("an empty queue "+other, func() bool { return ch.readyCount(other) == 0 })
	wantNothing(t, returned)
}

func TestDeadLetterCycleWithRejectContinues(t *testing.T) {
	c := newFixture(t, dlxSource)
	other := c.name("other")
	q := c.queue("q", deadLetterTo(other))
	c.declare(other, deadLetterTo(q, amqp.Table{"x-message-ttl": 20}))
	ch := c.channel()
	ch.sendBodies("", q, "m")
	for i := range 3 {
		d := ch.awaitGet(q, false)
		if i == 2 {
			equal(t, "x-death", formatDeaths(t, d), formatDeath(2, "", other, "expired", other)+"; "+formatDeath(2, "", q, "rejected", q))
		}
		c.must(d.Reject(false))
	}
}

func TestDeadLetterToSameQueue(t *testing.T) {
	c := newFixture(t, dlxSource)
	q := c.name("q")
	c.declare(q, deadLetterTo(q))
	ch := c.channel()
	ch.sendBodies("", q, "m")
	c.must(ch.awaitGet(q, false).Reject(false))
	equal(t, "x-death", formatDeaths(t, ch.getAutoAck(q)), formatDeath(1, "", q, "rejected", q))
}

func TestDeadLetterToMissingExchangeDropped(t *testing.T) {
	c := newFixture(t, dlxSource)
	q := c.queue("q", amqp.Table{"x-dead-letter-exchange": c.name("none")})
	ch := c.channel()
	ch.sendBodies("", q, "1", "2")
	c.must(ch.awaitGet(q, false).Reject(false))
	equal(t, "next message", string(ch.getAutoAck(q).Body), "2")
	ch.wantEmpty(q)
}

func TestRejectWithoutDeadLetterExchangeDrops(t *testing.T) {
	c := newFixture(t, dlxSource)
	q := c.queue("q", nil)
	ch := c.channel()
	ch.sendBodies("", q, "m")
	c.must(ch.awaitGet(q, false).Reject(false))
	ch.wantEmpty(q)
}

func TestRequeueDoesNotDeadLetter(t *testing.T) {
	c := newFixture(t, dlxSource)
	dead := c.queue("dead", nil)
	q := c.queue("q", deadLetterTo(dead))
	ch := c.channel()
	ch.sendBodies("", q, "m")
	c.must(ch.awaitGet(q, false).Reject(true))
	equal(t, "body", string(ch.getAutoAck(q).Body), "m")
	ch.wantEmpty(dead)
}

func TestPurgeAndDeleteDoNotDeadLetter(t *testing.T) {
	c := newFixture(t, dlxSource)
	dead := c.queue("dead", nil)
	q := c.queue("q", deadLetterTo(dead))
	ch := c.channel()
	ch.sendBodies("", q, "1")
	_, err := ch.QueuePurge(q, false)
	c.must(err)
	ch.sendBodies("", q, "2")
	_, err = ch.QueueDelete(q, false, false, false)
	c.must(err)
	wantNothing(t, ch.consume(dead, "", true, nil))
}

func TestDeadLetterUsesAlternateExchange(t *testing.T) {
	c := newFixture(t, dlxSource)
	ae := c.exchange("ae", "fanout", nil)
	dlx := c.exchange("dlx", "direct", amqp.Table{"alternate-exchange": ae})
	dead := c.boundQueue("dead", ae, "", nil)
	q := c.queue("q", amqp.Table{"x-dead-letter-exchange": dlx})
	ch := c.channel()
	ch.sendBodies("", q, "m")
	c.must(ch.awaitGet(q, false).Reject(false))
	equal(t, "body", string(ch.getAutoAck(dead).Body), "m")
}

func TestDeadLetterOrder(t *testing.T) {
	c := newFixture(t, dlxSource)
	dead := c.queue("dead", nil)
	q := c.queue("q", deadLetterTo(dead, amqp.Table{"x-message-ttl": 50}))
	ch := c.channel()
	var want []string
	for i := range 20 {
		want = append(want, fmt.Sprint(i))
	}
	ch.sendBodies("", q, want...)
	equal(t, "delivery order", fmt.Sprint(c.channel().getBodies(dead, 20)), fmt.Sprint(want))
}

func TestDeadLettersKeepCCButNotBCC(t *testing.T) {
	c := newFixture(t, dlxSource, "CC and BCC")
	dlx := c.exchange("dlx", "topic", nil)
	dead := c.boundQueue("dead", dlx, "cc", nil)
	x := c.exchange("x", "fanout", nil)
	q := c.queue("q", amqp.Table{"x-dead-letter-exchange": dlx})
	c.bind(q, x, "", nil)
	ch := c.channel()
	p := textMessage("m")
	p.Headers = amqp.Table{"CC": []any{"cc"}, "BCC": []any{"bcc"}}
	ch.send(x, "key", p)
	c.must(ch.awaitGet(q, false).Reject(false))
	equal(t, "x-death", formatDeaths(t, ch.getAutoAck(dead)), formatDeath(1, x, q, "rejected", "key", "cc"))
}

func TestDeadLetterAtLeastOnce(t *testing.T) {
	c := newFixture(t, dlxSource, "at-least-once")
	dead := c.queue("dead", amqp.Table{"x-queue-type": "quorum"})
	q := c.queue("q", deadLetterTo(dead, amqp.Table{"x-queue-type": "quorum", "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}))
	ch := c.channel()
	ch.sendBodies("", q, "m")
	c.must(ch.awaitGet(q, false).Reject(false))
	d := ch.getAutoAck(dead)
	equal(t, "body", string(d.Body), "m")
	equal(t, "x-death", formatDeaths(t, d), formatDeath(1, "", q, "rejected", q))
}
