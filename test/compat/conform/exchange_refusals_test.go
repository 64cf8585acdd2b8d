package conform

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

func TestExchangeDeclareIsRefused(t *testing.T) {
	redeclare := func(kind string, flags uint8, args amqp.Table) func(*fixture) []payload {
		return func(c *fixture) []payload {
			return []payload{exchangeDeclare(c.exchange("x", "direct", nil), kind, flags, args)}
		}
	}
	testRefusals(t, []refusal{
		{name: "reserved name prefix", source: "AMQP 0-9-1 §1.6.2.1.3",
			requests: withUniqueName(func(string) payload { return exchangeDeclare("amq.mine", "direct", durable, nil) }), want: "channel 403 40.10 ACCESS_REFUSED - exchange name 'amq.mine' contains reserved prefix 'amq.*'"},
		{name: "default exchange", source: "AMQP 0-9-1 §3.1.3.1",
			requests: withUniqueName(func(string) payload { return exchangeDeclare("", "direct", durable, nil) }), want: "channel 403 40.10 ACCESS_REFUSED - operation not permitted on the default exchange"},
		{name: "passive declare of the default exchange", source: "AMQP 0-9-1 §3.1.3.1",
			requests: withUniqueName(func(string) payload { return exchangeDeclare("", "direct", passive, nil) }), want: "channel 403 40.10 ACCESS_REFUSED - operation not permitted on the default exchange"},
		{name: "passive declare of a missing exchange", source: "AMQP 0-9-1 §1.6.2.1.5",
			requests: withUniqueName(func(x string) payload { return exchangeDeclare(x, "direct", passive, nil) }), want: "channel 404 40.10 NOT_FOUND - no exchange 'conform-x-ID' in vhost '/'"},
		{name: "unknown type", source: "AMQP 0-9-1 §1.6.2.1.4",
			requests: withUniqueName(func(x string) payload { return exchangeDeclare(x, "x-magic", durable, nil) }), want: "channel 406 40.10 PRECONDITION_FAILED - unknown exchange type 'x-magic'"},
		{name: "empty type", source: "AMQP 0-9-1 §1.6.2.1.4",
			requests: withUniqueName(func(x string) payload { return exchangeDeclare(x, "", durable, nil) }), want: "channel 406 40.10 PRECONDITION_FAILED - invalid exchange type ''"},
		{name: "redeclare as another type", source: "AMQP 0-9-1 §1.6.2.1.4", requests: redeclare("fanout", durable, nil), want: "channel 406 40.10 PRECONDITION_FAILED - inequivalent arg 'type' for exchange 'conform-x-ID' in vhost '/': received 'fanout' but current is 'direct'"},
		{name: "redeclare as transient", source: "AMQP 0-9-1 §1.6.2.1.6", requests: redeclare("direct", 0, nil), want: "channel 406 40.10 PRECONDITION_FAILED - inequivalent arg 'durable' for exchange 'conform-x-ID' in vhost '/': received 'false' but current is 'true'"},
		{name: "redeclare as auto-delete", source: `RabbitMQ "Exchanges"`, requests: redeclare("direct", durable|exchangeAutoDelete, nil), want: "channel 406 40.10 PRECONDITION_FAILED - inequivalent arg 'auto_delete' for exchange 'conform-x-ID' in vhost '/': received 'true' but current is 'false'"},
		{name: "redeclare as internal", source: `RabbitMQ "Exchanges"`, requests: redeclare("direct", durable|exchangeInternal, nil), want: "channel 406 40.10 PRECONDITION_FAILED - inequivalent arg 'internal' for exchange 'conform-x-ID' in vhost '/': received 'true' but current is 'false'"},
		{name: "redeclare with an alternate exchange", source: `RabbitMQ "Alternate Exchanges"`,
			requests: redeclare("direct", durable, amqp.Table{"alternate-exchange": "other"}), want: "channel 406 40.10 PRECONDITION_FAILED - inequivalent arg 'alternate-exchange' for exchange 'conform-x-ID' in vhost '/': received the value 'other' of type 'longstr' but current is none"},
		{name: "redeclare a predeclared exchange as another type", source: "AMQP 0-9-1 §3.1.3.1",
			requests: withUniqueName(func(string) payload { return exchangeDeclare("amq.direct", "fanout", durable, nil) }), want: "channel 406 40.10 PRECONDITION_FAILED - inequivalent arg 'type' for exchange 'amq.direct' in vhost '/': received 'fanout' but current is 'direct'"},
		{name: "numeric alternate-exchange", source: `RabbitMQ "Alternate Exchanges"`,
			requests: withUniqueName(func(x string) payload {
				return exchangeDeclare(x, "direct", durable, amqp.Table{"alternate-exchange": 1})
			}), want: "channel 406 40.10 PRECONDITION_FAILED - invalid type 'signedint' for arg 'alternate-exchange' in exchange 'conform-x-ID' in vhost '/'"},
		{name: "string x-recent-history-length", source: `RabbitMQ "Recent History Exchange"`, feature: "x-recent-history",
			requests: withUniqueName(func(x string) payload {
				return exchangeDeclare(x, "x-recent-history", durable, amqp.Table{"x-recent-history-length": "many"})
			}), want: "channel 406 40.10 PRECONDITION_FAILED - Invalid argument <<\"many\">>, 'x-recent-history-length' must be a positive integer"},
		{name: "both hash-header and hash-property", source: `RabbitMQ "Consistent Hash Exchange"`, feature: "x-consistent-hash",
			requests: withUniqueName(func(x string) payload {
				return exchangeDeclare(x, "x-consistent-hash", durable, amqp.Table{"hash-header": "h", "hash-property": "message_id"})
			}), want: "channel 406 40.10 PRECONDITION_FAILED - hash-header and hash-property are mutually exclusive"},
		{name: "unknown hash-property", source: `RabbitMQ "Consistent Hash Exchange"`, feature: "x-consistent-hash",
			requests: withUniqueName(func(x string) payload {
				return exchangeDeclare(x, "x-consistent-hash", durable, amqp.Table{"hash-property": "weather"})
			}), want: "channel 406 40.10 PRECONDITION_FAILED - Unsupported property: weather"},
	})
}

func TestExchangeDeleteIsRefused(t *testing.T) {
	testRefusals(t, []refusal{
		{name: "predeclared exchange", source: "AMQP 0-9-1 §3.1.3.1",
			requests: withUniqueName(func(string) payload { return exchangeDelete("amq.direct", 0) }), want: "channel 403 40.20 ACCESS_REFUSED - deletion of system exchange 'amq.direct' in vhost '/' not allowed"},
		{name: "default exchange", source: "AMQP 0-9-1 §3.1.3.1",
			requests: withUniqueName(func(string) payload { return exchangeDelete("", 0) }), want: "channel 403 40.20 ACCESS_REFUSED - operation not permitted on the default exchange"},
		{name: "reserved name prefix", source: "AMQP 0-9-1 §1.6.2.3",
			requests: withUniqueName(func(string) payload { return exchangeDelete("amq.none", 0) }), want: "channel 403 40.20 ACCESS_REFUSED - deletion of system exchange 'amq.none' in vhost '/' not allowed"},
		{name: "if-unused with a bound queue", source: "AMQP 0-9-1 §1.6.2.3.2", requests: func(c *fixture) []payload {
			x := c.exchange("x", "direct", nil)
			c.boundQueue("q", x, "k", nil)
			return []payload{exchangeDelete(x, ifUnused)}
		}, want: "channel 406 40.20 PRECONDITION_FAILED - exchange 'conform-x-ID' in vhost '/' in use"},
		{name: "if-unused with a bound exchange", source: "AMQP 0-9-1 §1.6.2.3.2", requests: func(c *fixture) []payload {
			x, y := c.exchange("x", "direct", nil), c.exchange("y", "direct", nil)
			return []payload{exchangeBind(y, x, "k"), exchangeDelete(x, ifUnused)}
		}, want: "channel 406 40.20 PRECONDITION_FAILED - exchange 'conform-x-ID' in vhost '/' in use"},
	})
}

func TestExchangeBindIsRefused(t *testing.T) {
	const source = `RabbitMQ "Exchange to Exchange Bindings"`
	testRefusals(t, []refusal{
		{name: "missing source", source: source, requests: func(c *fixture) []payload {
			return []payload{exchangeBind(c.exchange("x", "direct", nil), c.name("none"), "k")}
		}, want: "channel 404 40.30 NOT_FOUND - no exchange 'conform-none-ID' in vhost '/'"},
		{name: "missing destination", source: source, requests: func(c *fixture) []payload {
			return []payload{exchangeBind(c.name("none"), c.exchange("x", "direct", nil), "k")}
		}, want: "channel 404 40.30 NOT_FOUND - no exchange 'conform-none-ID' in vhost '/'"},
		{name: "missing source and destination", source: source, requests: func(c *fixture) []payload {
			return []payload{exchangeBind(c.name("none"), c.name("nor"), "k")}
		}, want: "channel 404 40.30 NOT_FOUND - no exchange 'conform-nor-ID' in vhost '/'"},
		{name: "default exchange as source", source: source, requests: func(c *fixture) []payload {
			return []payload{exchangeBind(c.exchange("x", "direct", nil), "", "k")}
		}, want: "channel 403 40.30 ACCESS_REFUSED - operation not permitted on the default exchange"},
		{name: "default exchange as destination", source: source, requests: func(c *fixture) []payload {
			return []payload{exchangeBind("", c.exchange("x", "direct", nil), "k")}
		}, want: "channel 403 40.30 ACCESS_REFUSED - operation not permitted on the default exchange"},
		{name: "unbind from the default exchange", source: source, requests: func(c *fixture) []payload {
			return []payload{exchangeUnbind(c.exchange("x", "direct", nil), "", "k")}
		}, want: "channel 403 40.40 ACCESS_REFUSED - operation not permitted on the default exchange"},
	})
}
