package conform

import (
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

func TestPredeclaredExchanges(t *testing.T) {
	for name, kind := range map[string]string{
		"amq.direct": "direct", "amq.fanout": "fanout", "amq.topic": "topic",
		"amq.headers": "headers", "amq.match": "headers",
	} {
		t.Run(name, func(t *testing.T) {
			c := newFixture(t, "AMQP 0-9-1 §3.1.3")
			c.must(c.channel().ExchangeDeclare(name, kind, true, false, false, false, nil))
		})
	}
}

func TestExchangeRedeclareEquivalent(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.6.2.1")
	x := c.exchange("x", "topic", nil)
	c.must(c.channel().ExchangeDeclare(x, "topic", true, false, false, false, nil))
	c.must(c.channel().ExchangeDeclarePassive(x, "topic", true, false, false, false, nil))
}

func TestExchangeRedeclareIgnoresUnknownArguments(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Exchanges"`)
	x := c.exchange("x", "direct", amqp.Table{"x-mine": 1})
	c.must(c.channel().ExchangeDeclare(x, "direct", true, false, false, false, amqp.Table{"x-yours": 2}))
}

func TestDeleteMissingExchange(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Specification": exchange.delete`)
	c.must(c.channel().ExchangeDelete(c.name("x"), false, false))
}

func TestExchangeDeleteIfUnused(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.6.2.3.2")
	c.must(c.channel().ExchangeDelete(c.exchange("x", "direct", nil), true, false))
}

func TestExchangeDeleteRemovesBindings(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.6.2.3")
	x := c.exchange("x", "fanout", nil)
	q := c.boundQueue("q", x, "", nil)
	c.must(c.channel().ExchangeDelete(x, false, false))
	c.must(c.channel().ExchangeDeclare(x, "fanout", true, false, false, false, nil))
	ch := c.channel()
	ch.sendBodies(x, "", "nobody hears this")
	ch.wantEmpty(q)
}

func TestExchangeNameStripsNewlines(t *testing.T) {
	c := newFixture(t, "RabbitMQ: rabbit_channel strip_cr_lf")
	x := c.exchange("x", "direct", nil)
	c.must(c.channel().ExchangeDeclarePassive(x[:5]+"\r\n"+x[5:], "direct", true, false, false, false, nil))
}

func TestAutoDeleteExchangeDeletedOnLastUnbind(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Exchanges"`)
	ch, x, q := c.channel(), c.name("x"), c.queue("q", nil)
	c.must(ch.ExchangeDeclare(x, "direct", true, true, false, false, nil))
	c.bind(q, x, "1", nil)
	c.bind(q, x, "2", nil)
	c.must(ch.QueueUnbind(q, "1", x, nil))
	c.must(ch.ExchangeDeclarePassive(x, "direct", true, true, false, false, nil))
	c.must(ch.QueueUnbind(q, "2", x, nil))
	wantErrorCode(t, c.channel().ExchangeDeclarePassive(x, "direct", true, true, false, false, nil), 404)
}

func TestAutoDeleteExchangeDeletedWithLastQueue(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Exchanges"`)
	ch, x, q := c.channel(), c.name("x"), c.queue("q", nil)
	c.must(ch.ExchangeDeclare(x, "direct", true, true, false, false, nil))
	c.bind(q, x, "1", nil)
	if _, err := ch.QueueDelete(q, false, false, false); err != nil {
		t.Fatal(err)
	}
	wantErrorCode(t, ch.ExchangeDeclarePassive(x, "direct", true, true, false, false, nil), 404)
}

func TestAutoDeleteExchangeKeptIfNeverBound(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Exchanges"`)
	ch, x := c.channel(), c.name("x")
	c.must(ch.ExchangeDeclare(x, "direct", true, true, false, false, nil))
	c.exchanges = append(c.exchanges, x)
	c.must(ch.QueueUnbind(c.queue("q", nil), "k", x, nil))
	c.must(ch.ExchangeDeclarePassive(x, "direct", true, true, false, false, nil))
}

func TestDefaultExchangeRouting(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §3.1.3.1")
	q := c.queue("q", nil)
	c.channel().sendBodies("", q, "m")
	d := c.channel().getAutoAck(q)
	equal(t, "exchange", d.Exchange, "")
	equal(t, "routing key", d.RoutingKey, q)
}

func TestDirectExchangeRouting(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §3.1.3.1")
	x := c.exchange("x", "direct", nil)
	q := c.boundQueue("q", x, "a.b", nil)
	ch := c.channel()
	for _, key := range []string{"a", "a.b", "a.*", "#", "A.B", "a.b.c"} {
		ch.sendBodies(x, key, key)
	}
	equal(t, "routed message", string(ch.getAutoAck(q).Body), "a.b")
	ch.wantEmpty(q)
}

func TestFanoutExchangeRouting(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §3.1.3.2")
	x := c.exchange("x", "fanout", nil)
	a, b := c.boundQueue("a", x, "one", nil), c.boundQueue("b", x, "two", nil)
	ch := c.channel()
	ch.sendBodies(x, "three", "m")
	equal(t, "message in queue a", string(ch.getAutoAck(a).Body), "m")
	equal(t, "message in queue b", string(ch.getAutoAck(b).Body), "m")
}

func TestMultipleBindingsDeliverOnce(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.3")
	x := c.exchange("x", "topic", nil)
	q := c.boundQueue("q", x, "a.*", nil)
	c.bind(q, x, "*.b", nil)
	ch := c.channel()
	ch.sendBodies(x, "a.b", "m")
	ch.getAutoAck(q)
	ch.wantEmpty(q)
}

func TestBindIsIdempotent(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.3")
	x := c.exchange("x", "direct", nil)
	q := c.boundQueue("q", x, "k", nil)
	c.bind(q, x, "k", nil)
	ch := c.channel()
	c.must(ch.QueueUnbind(q, "k", x, nil))
	ch.sendBodies(x, "k", "m")
	ch.wantEmpty(q)
}

func TestBindingsDistinguishedByArguments(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §1.7.2.5")
	x := c.exchange("x", "direct", nil)
	q := c.boundQueue("q", x, "k", amqp.Table{"n": 1})
	c.bind(q, x, "k", amqp.Table{"n": 2})
	ch := c.channel()
	c.must(ch.QueueUnbind(q, "k", x, amqp.Table{"n": 1}))
	ch.sendBodies(x, "k", "m")
	equal(t, "routed after unbind", string(ch.getAutoAck(q).Body), "m")
}

func TestUnbindMissingBinding(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Specification": queue.unbind`)
	c.must(c.channel().QueueUnbind(c.queue("q", nil), "k", c.exchange("x", "direct", nil), nil))
}

func TestTopicPatterns(t *testing.T) {
	for _, f := range []struct{ pattern, matching, nonMatching string }{
		{"a.b", "a.b", "a a.b.c b.a a.B"},
		{"*", "a b", "a.b a. -"},
		{"#", "a a.b a.b.c .. -", ""},
		{"a.*", "a.b a.", "a a.b.c b.a"},
		{"*.b", "a.b .b", "b a.b.c"},
		{"a.#", "a a.b a.b.c", "b.a ab"},
		{"#.b", "b a.b a.a.b", "b.a a.bb"},
		{"a.*.c", "a.b.c a..c", "a.c a.b.b.c"},
		{"a.#.c", "a.c a.b.c a.b.b.c", "a c a.b"},
		{"*.#", "a a.b", "-"},
		{"#.a.#", "a b.a a.b b.a.b", "b b.b"},
		{"*.*", "a.b .", "a a.b.c"},
		{"", "-", "a"},
		{"a.**", "a.**", "a.b a"},
		{"a.b#", "a.b#", "a.b a.bc"},
	} {
		t.Run(f.pattern, func(t *testing.T) {
			c := newFixture(t, "AMQP 0-9-1 §3.1.3.3")
			x := c.exchange("x", "topic", nil)
			q := c.boundQueue("q", x, f.pattern, nil)
			ch := c.channel()
			for _, key := range append(strings.Fields(f.nonMatching), strings.Fields(f.matching)...) {
				ch.sendBodies(x, strings.TrimSuffix(key, "-"), key)
			}
			equal(t, "routed message", fmt.Sprint(ch.getBodies(q, len(strings.Fields(f.matching)))), fmt.Sprint(strings.Fields(f.matching)))
			ch.wantEmpty(q)
		})
	}
}

func TestHeadersMatch(t *testing.T) {
	type tables []amqp.Table
	for _, f := range []struct {
		name                  string
		binding               amqp.Table
		matching, nonMatching tables
	}{
		{"all is the default", amqp.Table{"a": 1, "b": "x"},
			tables{{"a": 1, "b": "x"}, {"a": 1, "b": "x", "c": true}}, tables{{"a": 1}, {"b": "x"}, {"a": 2, "b": "x"}, {}}},
		{"all requires every header", amqp.Table{"x-match": "all", "a": 1, "b": 2}, tables{{"a": 1, "b": 2}}, tables{{"a": 1}, {}}},
		{"any requires one header", amqp.Table{"x-match": "any", "a": 1, "b": 2}, tables{{"a": 1}, {"b": 2, "a": 9}}, tables{{"a": 2}, {"c": 1}, {}}},
		{"empty all matches everything", amqp.Table{"x-match": "all"}, tables{{}, {"a": 1}}, nil},
		{"empty any matches nothing", amqp.Table{"x-match": "any"}, nil, tables{{}, {"a": 1}}},
		{"no arguments match everything", nil, tables{{}, {"a": 1}}, nil},
		{"x- keys do not count for all", amqp.Table{"x-match": "all", "x-a": 1, "b": 2}, tables{{"b": 2}, {"x-a": 9, "b": 2}}, tables{{"x-a": 1}}},
		{"x- keys do not count for any", amqp.Table{"x-match": "any", "x-a": 1, "b": 2}, tables{{"b": 2}}, tables{{"x-a": 1}}},
		{"x- keys count for all-with-x", amqp.Table{"x-match": "all-with-x", "x-a": 1, "b": 2}, tables{{"x-a": 1, "b": 2}}, tables{{"b": 2}, {"x-a": 1}}},
		{"x- keys count for any-with-x", amqp.Table{"x-match": "any-with-x", "x-a": 1, "b": 2}, tables{{"x-a": 1}, {"b": 2}}, tables{{"x-a": 2}}},
		{"void tests for presence", amqp.Table{"a": nil}, tables{{"a": 1}, {"a": "x"}, {"a": true}}, tables{{"b": 1}, {}}},
		{"string does not match number", amqp.Table{"a": "1"}, tables{{"a": "1"}}, tables{{"a": int32(1)}, {"a": int64(1)}}},
		{"bool does not match number", amqp.Table{"a": true}, tables{{"a": true}}, tables{{"a": 1}, {"a": "true"}, {"a": false}}},
		{"matching is case-sensitive", amqp.Table{"a": "x"}, tables{{"a": "x"}}, tables{{"a": "X"}, {"A": "x"}}},
	} {
		t.Run(f.name, func(t *testing.T) {
			c := newFixture(t, "AMQP 0-9-1 §3.1.3.4")
			x := c.exchange("x", "headers", nil)
			q := c.boundQueue("q", x, "key that says nothing", f.binding)
			ch := c.channel()
			send := func(prefix string, all tables) (sent []string) {
				for i, headers := range all {
					p := textMessage(fmt.Sprint(prefix, i))
					p.Headers = headers
					ch.send(x, "k", p)
					sent = append(sent, string(p.Body))
				}
				return sent
			}
			send("no ", f.nonMatching)
			want := send("yes ", f.matching)
			equal(t, "routed message", fmt.Sprint(ch.getBodies(q, len(want))), fmt.Sprint(want))
			ch.wantEmpty(q)
		})
	}
}

func TestHeadersMatchIgnoresIntegerWidth(t *testing.T) {
	for name, header := range map[string]any{"int8": int8(1), "int16": int16(1), "int64": int64(1)} {
		t.Run(name, func(t *testing.T) {
			c := newFixture(t, "AMQP 0-9-1 §3.1.3.4")
			x := c.exchange("x", "headers", nil)
			q := c.boundQueue("q", x, "", amqp.Table{"a": int32(1)})
			ch := c.channel()
			p := textMessage("m")
			p.Headers = amqp.Table{"a": header}
			ch.send(x, "", p)
			equal(t, "routed message", string(ch.getAutoAck(q).Body), "m")
		})
	}
}
