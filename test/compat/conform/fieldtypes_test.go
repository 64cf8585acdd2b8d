package conform

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// fieldTypes returns a value of each table field type, keyed by RabbitMQ's name for the type ("AMQP 0-9-1
// Errata").
func fieldTypes() map[string]any {
	return map[string]any{
		"byte": int8(-5), "unsignedbyte": uint8(200), "short": int16(-300), "unsignedshort": uint16(60000),
		"signedint": int32(-70000), "unsignedint": uint32(4_000_000_000), "long": int64(-1) << 60,
		"float": float32(-2.25), "double": 1.5, "decimal": amqp.Decimal{Scale: 2, Value: -5}, "timestamp": time.Unix(1<<33, 0),
		"bool": true, "void": nil, "longstr": "ü€", "binary": []byte{0, 255}, "array": []any{int8(1), "two"}, "table": amqp.Table{"a": int16(1)},
	}
}

// readHeaders reads the next message and returns its encoded headers.
func (r *rawClient) readHeaders(class, method uint16) string {
	r.c.Helper()
	r.wantMethod(class, method)
	head := r.next()
	if head.kind != frameHeader || binary.BigEndian.Uint16(head.body[12:])&(1<<13) == 0 {
		r.c.Fatalf("got %v, want a content header with headers", head)
	}
	table := head.body[14:]
	table = table[4 : 4+binary.BigEndian.Uint32(table)]
	r.next() // the body
	return string(table)
}

func TestHeaderTypesRoundTrip(t *testing.T) {
	for name, v := range fieldTypes() {
		t.Run(name, func(t *testing.T) {
			c := newFixture(t, `RabbitMQ "AMQP 0-9-1 Errata": field types`)
			r, q := c.openRaw(), c.queue("q", nil)
			for _, headers := range []amqp.Table{{"h": v}, {"h": amqp.Table{"h": []any{v}}}} {
				r.call(confirmSelect(), 85, 11)
				r.publish("", q, 0, amqp.Publishing{Headers: headers, Body: []byte("m")})
				r.wantMethod(60, 80)
				r.send(basicGet(q, true))
				equal(t, "headers", fmt.Sprintf("%x", r.readHeaders(60, 71)), fmt.Sprintf("%x", payload(nil).table(headers)[4:]))
			}
		})
	}
}

func TestDeadLetterPreservesHeaderTypes(t *testing.T) {
	for name, v := range fieldTypes() {
		t.Run(name, func(t *testing.T) {
			c := newFixture(t, dlxSource)
			dead := c.queue("dead", nil)
			q := c.queue("q", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead, "x-max-length": 0})
			r := c.openRaw()
			r.call(basicConsume(dead, "", noAck, nil), 60, 21)
			r.publish("", q, 0, amqp.Publishing{Headers: amqp.Table{"a-first": v}, Body: []byte("m")})
			sent := string(payload(nil).table(amqp.Table{"a-first": v})[4:])
			if got := r.readHeaders(60, 60); got[:min(len(got), len(sent))] != sent {
				t.Errorf("got %x, want it to begin with %x", got, sent)
			}
		})
	}
}

func TestIntegerArgumentTypes(t *testing.T) {
	for name, v := range map[string]any{
		"byte": int8(5), "unsignedbyte": uint8(5), "short": int16(5), "unsignedshort": uint16(5),
		"signedint": int32(5), "unsignedint": uint32(5), "long": int64(5),
	} {
		t.Run(name, func(t *testing.T) {
			c := newFixture(t, `RabbitMQ "Queues": optional arguments`)
			args := amqp.Table{"x-message-ttl": v, "x-expires": v, "x-max-length": v, "x-max-length-bytes": v, "x-max-priority": v}
			args["x-expires"] = int64(60_000) // long enough to outlast the test
			r, q := c.openRaw(), c.name("q")
			r.call(queueDeclare(q, durable, args), 50, 11)
			c.queues = append(c.queues, q)
			for key := range args {
				if key != "x-expires" {
					args[key] = int64(5)
				}
			}
			r.call(queueDeclare(q, durable, args), 50, 11) // equivalent
			args["x-message-ttl"] = int64(6)
			r.sendAndWantRefusal("channel 406 50.10 PRECONDITION_FAILED - inequivalent arg 'x-message-ttl' for queue 'conform-q-ID' in vhost '/': received '6' but current is '5'",
				queueDeclare(q, durable, args))
		})
	}
	for name, v := range fieldTypes() {
		switch v.(type) {
		case int8, uint8, int16, uint16, int32, uint32, int64:
			continue
		}
		t.Run(name, func(t *testing.T) {
			c := newFixture(t, `RabbitMQ "Queues": optional arguments`)
			for _, key := range []string{"x-message-ttl", "x-expires", "x-max-length", "x-max-length-bytes", "x-max-priority"} {
				c.openRaw().sendAndWantRefusal(fmt.Sprintf("channel 406 50.10 PRECONDITION_FAILED - invalid arg '%s' for queue 'conform-q-ID' in vhost '/': \"expected integer, got %s\"", key, name),
					queueDeclare(c.name("q"), durable, amqp.Table{key: v}))
			}
		})
	}
}

// headerMatches reports whether a headers exchange routes a message with the header value sent to a binding
// with the value bound.
func (c *fixture) headerMatches(bound, sent any) bool {
	c.Helper()
	x := c.exchange("x", "headers", nil)
	q := c.queue("q", nil)
	r := c.openRaw()
	r.call(method(50, 20).short(0).str(q).str(x).str("").octet(0).table(amqp.Table{"h": bound}), 50, 21)
	r.call(confirmSelect(), 85, 11)
	r.publish(x, "", mandatory, amqp.Publishing{Headers: amqp.Table{"h": sent}, Body: []byte("m")})
	f := r.next()
	return f.is(60, 80)
}

func TestHeadersMatchAcrossTypes(t *testing.T) {
	const why = "RabbitMQ compares one value in seconds with the other in milliseconds"
	for _, f := range []struct {
		name        string
		bound, sent any
		want        bool
	}{
		{"a float of another width", 1.5, float32(1.5), true},
		{"integer and float", int32(5), 5.0, false},
		{"float and integer", 5.0, int64(5), false},
		{"unsigned and signed", uint8(5), int64(5), true},
		{"bytes and string", []byte("z"), "z", true},
		{"integer and numeric string", int32(5), "5", false},
		{"bool and integer", true, int32(1), false},
		{"decimals", amqp.Decimal{Scale: 1, Value: 15}, amqp.Decimal{Scale: 1, Value: 15}, true},
		{"a decimal and a float", amqp.Decimal{Scale: 1, Value: 15}, 1.5, false},
		{"void and string", nil, "z", true},
		{"string and void", "z", nil, false},
	} {
		t.Run(f.name, func(t *testing.T) {
			equal(t, "routed", newFixture(t, `RabbitMQ "Exchanges": headers`).headerMatches(f.bound, f.sent), f.want)
		})
	}
	t.Run("timestamps", func(t *testing.T) {
		c := newFixture(t, `RabbitMQ "Exchanges": headers`)
		equal(t, "routed", c.headerMatches(time.Unix(77, 0), time.Unix(77, 0)), expectedForBroker(t, false, true, why))
	})
	t.Run("a timestamp and a number", func(t *testing.T) {
		c := newFixture(t, `RabbitMQ "Exchanges": headers`)
		equal(t, "routed", c.headerMatches(time.Unix(77, 0), int64(77)), expectedForBroker(t, true, false, why))
	})
}
