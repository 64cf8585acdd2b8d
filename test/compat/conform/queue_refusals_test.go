package conform

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

// declareWith returns a request that declares a queue with args.
func declareWith(args amqp.Table) func(*fixture) []payload {
	return withUniqueName(func(q string) payload { return queueDeclare(q, durable, args) })
}

func TestQueueDeclareIsRefused(t *testing.T) {
	testRefusals(t, []refusal{
		{name: "reserved name prefix", source: "AMQP 0-9-1 §1.7.2.1.2",
			requests: withUniqueName(func(string) payload { return queueDeclare("amq.mine", durable, nil) }), want: "channel 403 50.10 ACCESS_REFUSED - queue name 'amq.mine' contains reserved prefix 'amq.*'"},
		{name: "passive declare of a missing queue", source: "AMQP 0-9-1 §1.7.2.1.3",
			requests: withUniqueName(func(q string) payload { return queueDeclare(q, passive, nil) }), want: "channel 404 50.10 NOT_FOUND - no queue 'conform-x-ID' in vhost '/'"},
		{name: "passive declare with an empty name", source: "AMQP 0-9-1 §1.7.2.1.3",
			requests: withUniqueName(func(string) payload { return queueDeclare("", passive, nil) }), want: "channel 404 50.10 NOT_FOUND - no queue '' in vhost '/'"},
		{name: "redeclare as transient", source: "AMQP 0-9-1 §1.7.2.1.4", requests: redeclareWith(0, nil), want: "channel 406 50.10 PRECONDITION_FAILED - inequivalent arg 'durable' for queue 'conform-q-ID' in vhost '/': received 'false' but current is 'true'"},
		{name: "redeclare as exclusive", source: "AMQP 0-9-1 §1.7.2.1.5", requests: redeclareWith(durable|exclusive, nil), want: "channel 405 50.10 RESOURCE_LOCKED - cannot obtain exclusive access to locked queue 'conform-q-ID' in vhost '/'. It could be originally declared on another connection or the exclusive property value does not match that of the original declaration."},
		{name: "redeclare as auto-delete", source: "AMQP 0-9-1 §1.7.2.1.6", requests: redeclareWith(durable|autoDelete, nil), want: "channel 406 50.10 PRECONDITION_FAILED - inequivalent arg 'auto_delete' for queue 'conform-q-ID' in vhost '/': received 'true' but current is 'false'"},
		{name: "redeclare with a TTL", source: `RabbitMQ "Time-to-Live"`, requests: redeclareWith(durable, amqp.Table{"x-message-ttl": 1000}), want: "channel 406 50.10 PRECONDITION_FAILED - inequivalent arg 'x-message-ttl' for queue 'conform-q-ID' in vhost '/': received the value '1000' of type 'signedint' but current is none"},
		{name: "redeclare with an expiry", source: `RabbitMQ "Time-to-Live"`, feature: "x-expires",
			requests: redeclareWith(durable, amqp.Table{"x-expires": 100000}), want: "channel 406 50.10 PRECONDITION_FAILED - inequivalent arg 'x-expires' for queue 'conform-q-ID' in vhost '/': received the value '100000' of type 'signedint' but current is none"},
		{name: "redeclare with a length limit", source: `RabbitMQ "Queue Length Limit"`, requests: redeclareWith(durable, amqp.Table{"x-max-length": 10}), want: "channel 406 50.10 PRECONDITION_FAILED - inequivalent arg 'x-max-length' for queue 'conform-q-ID' in vhost '/': received the value '10' of type 'signedint' but current is none"},
		{name: "redeclare with a dead-letter exchange", source: `RabbitMQ "Dead Letter Exchanges"`,
			requests: redeclareWith(durable, amqp.Table{"x-dead-letter-exchange": "dlx"}), want: "channel 406 50.10 PRECONDITION_FAILED - inequivalent arg 'x-dead-letter-exchange' for queue 'conform-q-ID' in vhost '/': received the value 'dlx' of type 'longstr' but current is none"},
		{name: "redeclare with a single active consumer", source: `RabbitMQ "Consumers"`,
			requests: redeclareWith(durable, amqp.Table{"x-single-active-consumer": true}), want: "channel 406 50.10 PRECONDITION_FAILED - inequivalent arg 'x-single-active-consumer' for queue 'conform-q-ID' in vhost '/': received the value 'true' of type 'bool' but current is none"},
		{name: "redeclare with priorities", source: `RabbitMQ "Priority Queues"`, feature: "x-max-priority",
			requests: redeclareWith(durable, amqp.Table{"x-max-priority": 10}), want: "channel 406 50.10 PRECONDITION_FAILED - inequivalent arg 'x-max-priority' for queue 'conform-q-ID' in vhost '/': received the value '10' of type 'signedint' but current is none"},
		{name: "redeclare as another type", source: `RabbitMQ "Queues"`, requests: redeclareWith(durable, amqp.Table{"x-queue-type": "stream"}), want: "channel 406 50.10 PRECONDITION_FAILED - inequivalent arg 'x-queue-type' for queue 'conform-q-ID' in vhost '/': received 'stream' but current is 'classic'"},
		{name: "redeclare with another length limit", source: `RabbitMQ "Queue Length Limit"`, requests: func(c *fixture) []payload {
			q := c.queue("q", amqp.Table{"x-max-length": 10})
			return []payload{queueDeclare(q, durable, amqp.Table{"x-max-length": 11})}
		}, want: "channel 406 50.10 PRECONDITION_FAILED - inequivalent arg 'x-max-length' for queue 'conform-q-ID' in vhost '/': received '11' but current is '10'"},
		{name: "redeclare without the length limit", source: `RabbitMQ "Queue Length Limit"`, requests: func(c *fixture) []payload {
			return []payload{queueDeclare(c.queue("q", amqp.Table{"x-max-length": 10}), durable, nil)}
		}, want: "channel 406 50.10 PRECONDITION_FAILED - inequivalent arg 'x-max-length' for queue 'conform-q-ID' in vhost '/': received none but current is the value '10' of type 'signedint'"},
		{name: "redeclare with another overflow", source: `RabbitMQ "Queue Length Limit"`, feature: "reject-publish", requests: func(c *fixture) []payload {
			q := c.queue("q", amqp.Table{"x-overflow": "drop-head"})
			return []payload{queueDeclare(q, durable, amqp.Table{"x-overflow": "reject-publish"})}
		}, want: "channel 406 50.10 PRECONDITION_FAILED - inequivalent arg 'x-overflow' for queue 'conform-q-ID' in vhost '/': received 'reject-publish' but current is 'drop-head'"},
	})
}

func TestQueueArgumentsAreRefused(t *testing.T) {
	const ttl, limits, dlx = `RabbitMQ "Time-to-Live"`, `RabbitMQ "Queue Length Limit"`, `RabbitMQ "Dead Letter Exchanges"`
	testRefusals(t, []refusal{
		{name: "negative TTL", source: ttl, requests: declareWith(amqp.Table{"x-message-ttl": -1}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-message-ttl' for queue 'conform-x-ID' in vhost '/': {value_negative,-1}"},
		{name: "string TTL", source: ttl, requests: declareWith(amqp.Table{"x-message-ttl": "1000"}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-message-ttl' for queue 'conform-x-ID' in vhost '/': \"expected integer, got longstr\""},
		{name: "fractional TTL", source: ttl, requests: declareWith(amqp.Table{"x-message-ttl": 1.5}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-message-ttl' for queue 'conform-x-ID' in vhost '/': \"expected integer, got double\""},
		{name: "too large TTL", source: ttl, requests: declareWith(amqp.Table{"x-message-ttl": int64(1) << 40}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-message-ttl' for queue 'conform-x-ID' in vhost '/': {value_too_large,1099511627776}"},
		{name: "zero expiry", source: ttl, feature: "x-expires", requests: declareWith(amqp.Table{"x-expires": 0}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-expires' for queue 'conform-x-ID' in vhost '/': {value_zero,0}"},
		{name: "negative expiry", source: ttl, feature: "x-expires", requests: declareWith(amqp.Table{"x-expires": -1}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-expires' for queue 'conform-x-ID' in vhost '/': {value_negative,-1}"},
		{name: "string expiry", source: ttl, feature: "x-expires", requests: declareWith(amqp.Table{"x-expires": "soon"}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-expires' for queue 'conform-x-ID' in vhost '/': \"expected integer, got longstr\""},
		{name: "negative x-max-length", source: limits, requests: declareWith(amqp.Table{"x-max-length": -1}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-max-length' for queue 'conform-x-ID' in vhost '/': {value_negative,-1}"},
		{name: "string x-max-length", source: limits, requests: declareWith(amqp.Table{"x-max-length": "10"}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-max-length' for queue 'conform-x-ID' in vhost '/': \"expected integer, got longstr\""},
		{name: "negative x-max-length-bytes", source: limits, requests: declareWith(amqp.Table{"x-max-length-bytes": -1}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-max-length-bytes' for queue 'conform-x-ID' in vhost '/': {value_negative,-1}"},
		{name: "boolean x-max-length-bytes", source: limits, requests: declareWith(amqp.Table{"x-max-length-bytes": true}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-max-length-bytes' for queue 'conform-x-ID' in vhost '/': \"expected integer, got bool\""},
		{name: "unknown overflow", source: limits, requests: declareWith(amqp.Table{"x-overflow": "explode"}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-overflow' for queue 'conform-x-ID' in vhost '/': invalid_overflow"},
		{name: "numeric overflow", source: limits, requests: declareWith(amqp.Table{"x-overflow": 1}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-overflow' for queue 'conform-x-ID' in vhost '/': {unacceptable_type,signedint}"},
		{name: "numeric dead-letter exchange", source: dlx, requests: declareWith(amqp.Table{"x-dead-letter-exchange": 1}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid type 'signedint' for arg 'x-dead-letter-exchange' in queue 'conform-x-ID' in vhost '/'"},
		{name: "numeric dead-letter key", source: dlx,
			requests: declareWith(amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": 1}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-dead-letter-routing-key' for queue 'conform-x-ID' in vhost '/': {unacceptable_type,signedint}"},
		{name: "dead-letter key without an exchange", source: dlx, requests: declareWith(amqp.Table{"x-dead-letter-routing-key": "k"}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-dead-letter-routing-key' for queue 'conform-x-ID' in vhost '/': routing_key_but_no_dlx_defined"},
		{name: "negative priority", source: `RabbitMQ "Priority Queues"`, feature: "x-max-priority",
			requests: declareWith(amqp.Table{"x-max-priority": -1}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-max-priority' for queue 'conform-x-ID' in vhost '/': {value_negative,-1}"},
		{name: "priority above 255", source: `RabbitMQ "Priority Queues"`, feature: "x-max-priority",
			requests: declareWith(amqp.Table{"x-max-priority": 256}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-max-priority' for queue 'conform-x-ID' in vhost '/': {max_value_exceeded,256}"},
		{name: "string priority", source: `RabbitMQ "Priority Queues"`, feature: "x-max-priority",
			requests: declareWith(amqp.Table{"x-max-priority": "10"}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-max-priority' for queue 'conform-x-ID' in vhost '/': \"expected integer, got longstr\""},
		{name: "numeric single active consumer", source: `RabbitMQ "Consumers"`,
			requests: declareWith(amqp.Table{"x-single-active-consumer": 1}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-single-active-consumer' for queue 'conform-x-ID' in vhost '/': {unacceptable_type,signedint}"},
		{name: "unknown type", source: `RabbitMQ "Queues"`, requests: declareWith(amqp.Table{"x-queue-type": "heap"}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-queue-type' for queue 'conform-x-ID' in vhost '/': \"unsupported queue type 'heap'\""},
		{name: "numeric type", source: `RabbitMQ "Queues"`, requests: declareWith(amqp.Table{"x-queue-type": 1}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-queue-type' for queue 'conform-x-ID' in vhost '/': {unacceptable_type,signedint}"},
		{name: "unknown version", source: `RabbitMQ "Classic Queues"`, requests: declareWith(amqp.Table{"x-queue-version": 7}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-queue-version' for queue 'conform-x-ID' in vhost '/': \"unsupported queue version '7'\""},
		{name: "unknown locator", source: `RabbitMQ "Queues"`, requests: declareWith(amqp.Table{"x-queue-leader-locator": "north"}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-queue-leader-locator' for queue 'conform-x-ID' in vhost '/': invalid_queue_locator_arg"},
		{name: "unknown dead-letter strategy", source: dlx, feature: "at-least-once",
			requests: declareWith(amqp.Table{"x-queue-type": "quorum", "x-dead-letter-strategy": "maybe"}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-dead-letter-strategy' for queue 'conform-x-ID' in vhost '/': invalid_dlx_strategy"},
		{name: "stream-only argument", source: `RabbitMQ "Queues"`, requests: declareWith(amqp.Table{"x-max-age": "1h"}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-max-age' for queue 'conform-x-ID' in vhost '/' of queue type rabbit_classic_queue"},
		{name: "string consumer timeout", source: `RabbitMQ "Consumers"`, feature: "x-consumer-timeout",
			requests: declareWith(amqp.Table{"x-queue-type": "quorum", "x-consumer-timeout": "soon"}), want: "channel 406 50.10 PRECONDITION_FAILED - invalid arg 'x-consumer-timeout' for queue 'conform-x-ID' in vhost '/': \"expected integer, got longstr\""},
	})
}

func TestExclusiveQueueLockedForOtherConnections(t *testing.T) {
	onExclusiveQueue := func(method func(q string) payload) func(*fixture) []payload {
		return func(c *fixture) []payload {
			q := c.name("q")
			owner := c.openRaw()
			owner.call(queueDeclare(q, exclusive, nil), 50, 11)
			owner.call(queueBind(q, "amq.direct", "k", nil), 50, 21)
			return []payload{method(q)}
		}
	}
	const source = "AMQP 0-9-1 §1.7.2.1.5"
	testRefusals(t, []refusal{
		{name: "declare", source: source, requests: onExclusiveQueue(func(q string) payload { return queueDeclare(q, exclusive, nil) }), want: "channel 405 50.10 RESOURCE_LOCKED - cannot obtain exclusive access to locked queue 'conform-q-ID' in vhost '/'. It could be originally declared on another connection or the exclusive property value does not match that of the original declaration."},
		{name: "passive declare", source: source, requests: onExclusiveQueue(func(q string) payload { return queueDeclare(q, passive, nil) }), want: "channel 405 50.10 RESOURCE_LOCKED - cannot obtain exclusive access to locked queue 'conform-q-ID' in vhost '/'. It could be originally declared on another connection or the exclusive property value does not match that of the original declaration."},
		{name: "bind", source: source, requests: onExclusiveQueue(func(q string) payload { return queueBind(q, "amq.direct", "k", nil) }), want: "channel 405 50.20 RESOURCE_LOCKED - cannot obtain exclusive access to locked queue 'conform-q-ID' in vhost '/'. It could be originally declared on another connection or the exclusive property value does not match that of the original declaration."},
		{name: "unbind", source: source, requests: onExclusiveQueue(func(q string) payload { return queueUnbind(q, "amq.direct", "k", nil) }), want: "channel 405 50.50 RESOURCE_LOCKED - cannot obtain exclusive access to locked queue 'conform-q-ID' in vhost '/'. It could be originally declared on another connection or the exclusive property value does not match that of the original declaration."},
		{name: "purge", source: source, requests: onExclusiveQueue(queuePurge), want: "channel 405 50.30 RESOURCE_LOCKED - cannot obtain exclusive access to locked queue 'conform-q-ID' in vhost '/'. It could be originally declared on another connection or the exclusive property value does not match that of the original declaration."},
		{name: "delete", source: source, requests: onExclusiveQueue(func(q string) payload { return queueDelete(q, 0) }), want: "channel 405 50.40 RESOURCE_LOCKED - cannot obtain exclusive access to locked queue 'conform-q-ID' in vhost '/'. It could be originally declared on another connection or the exclusive property value does not match that of the original declaration."},
		{name: "consume", source: source, requests: onExclusiveQueue(func(q string) payload { return basicConsume(q, "", 0, nil) }), want: "channel 405 60.20 RESOURCE_LOCKED - cannot obtain exclusive access to locked queue 'conform-q-ID' in vhost '/'. It could be originally declared on another connection or the exclusive property value does not match that of the original declaration."},
		{name: "get", source: source, requests: onExclusiveQueue(func(q string) payload { return basicGet(q, true) }), want: "channel 405 60.70 RESOURCE_LOCKED - cannot obtain exclusive access to locked queue 'conform-q-ID' in vhost '/'. It could be originally declared on another connection or the exclusive property value does not match that of the original declaration."},
	})
}

func TestMissingQueueRefused(t *testing.T) {
	testRefusals(t, []refusal{
		{name: "bind", source: "AMQP 0-9-1 §1.7.2.3.1", requests: withUniqueName(func(q string) payload { return queueBind(q, "amq.direct", "k", nil) }), want: "channel 404 50.20 NOT_FOUND - no queue 'conform-x-ID' in vhost '/'"},
		{name: "purge", source: "AMQP 0-9-1 §1.7.2.7.1", requests: withUniqueName(queuePurge), want: "channel 404 50.30 NOT_FOUND - no queue 'conform-x-ID' in vhost '/'"},
		{name: "consume", source: "AMQP 0-9-1 §1.8.3.3.1", requests: withUniqueName(func(q string) payload { return basicConsume(q, "", 0, nil) }), want: "channel 404 60.20 NOT_FOUND - no queue 'conform-x-ID' in vhost '/'"},
		{name: "get", source: "AMQP 0-9-1 §1.8.3.10.1", requests: withUniqueName(func(q string) payload { return basicGet(q, true) }), want: "channel 404 60.70 NOT_FOUND - no queue 'conform-x-ID' in vhost '/'"},
	})
}

func TestEmptyQueueNameRefusedWithoutDeclare(t *testing.T) {
	const source = "AMQP 0-9-1 §1.7.2.3.1"
	testRefusals(t, []refusal{
		{name: "bind", source: source, requests: withUniqueName(func(string) payload { return queueBind("", "amq.direct", "k", nil) }), want: "channel 404 50.20 NOT_FOUND - no previously declared queue"},
		{name: "unbind", source: source, requests: withUniqueName(func(string) payload { return queueUnbind("", "amq.direct", "k", nil) }), want: "channel 404 50.50 NOT_FOUND - no previously declared queue"},
		{name: "purge", source: source, requests: withUniqueName(func(string) payload { return queuePurge("") }), want: "channel 404 50.30 NOT_FOUND - no previously declared queue"},
		{name: "delete", source: source, requests: withUniqueName(func(string) payload { return queueDelete("", 0) }), want: "channel 404 50.40 NOT_FOUND - no previously declared queue"},
		{name: "consume", source: source, requests: withUniqueName(func(string) payload { return basicConsume("", "", 0, nil) }), want: "channel 404 60.20 NOT_FOUND - no previously declared queue"},
		{name: "get", source: source, requests: withUniqueName(func(string) payload { return basicGet("", true) }), want: "channel 404 60.70 NOT_FOUND - no previously declared queue"},
	})
}

func TestQueueDeleteIsRefused(t *testing.T) {
	testRefusals(t, []refusal{
		{name: "if-unused with a consumer", source: "AMQP 0-9-1 §1.7.2.9.2", requests: func(c *fixture) []payload {
			q := c.queue("q", nil)
			return []payload{basicConsume(q, "", 0, nil), queueDelete(q, ifUnused)}
		}, want: "channel 406 50.40 PRECONDITION_FAILED - queue 'conform-q-ID' in vhost '/' in use"},
		{name: "if-empty with a message", source: "AMQP 0-9-1 §1.7.2.9.3", requests: func(c *fixture) []payload {
			q := c.queue("q", nil)
			c.channel().sendBodies("", q, "m")
			return []payload{queueDelete(q, ifEmpty)}
		}, want: "channel 406 50.40 PRECONDITION_FAILED - queue 'conform-q-ID' in vhost '/' not empty"},
		{name: "if-unused with a consumer of a quorum queue", source: `RabbitMQ "Quorum Queues"`, requests: func(c *fixture) []payload {
			q := c.queue("q", amqp.Table{"x-queue-type": "quorum"})
			return []payload{basicConsume(q, "", 0, nil), queueDelete(q, ifUnused)}
		}, want: "connection 540 50.40 NOT_IMPLEMENTED - cannot delete queue 'conform-q-ID' in vhost '/'. queue.delete operations with if-unused flag set are not supported by quorum queues", wantOnWarren: "channel 406 50.40 PRECONDITION_FAILED - queue 'conform-q-ID' in vhost '/' in use", reason: "there is one queue engine"},
		{name: "if-empty with a message in a quorum queue", source: `RabbitMQ "Quorum Queues"`, requests: func(c *fixture) []payload {
			q := c.queue("q", amqp.Table{"x-queue-type": "quorum"})
			c.channel().sendBodies("", q, "m")
			return []payload{queueDelete(q, ifEmpty)}
		}, want: "connection 540 50.40 NOT_IMPLEMENTED - cannot delete queue 'conform-q-ID' in vhost '/'. queue.delete operations with if-empty flag set are not supported by quorum queues", wantOnWarren: "channel 406 50.40 PRECONDITION_FAILED - queue 'conform-q-ID' in vhost '/' not empty", reason: "there is one queue engine"},
	})
}

func TestBindingsAreRefused(t *testing.T) {
	testRefusals(t, []refusal{
		{name: "bind to a missing exchange", source: "AMQP 0-9-1 §1.7.2.3.2", requests: func(c *fixture) []payload {
			return []payload{queueBind(c.queue("q", nil), c.name("x"), "k", nil)}
		}, want: "channel 404 50.20 NOT_FOUND - no exchange 'conform-x-ID' in vhost '/'"},
		{name: "bind to the default exchange", source: "AMQP 0-9-1 §3.1.3.1", requests: func(c *fixture) []payload {
			return []payload{queueBind(c.queue("q", nil), "", "k", nil)}
		}, want: "channel 403 50.20 ACCESS_REFUSED - operation not permitted on the default exchange"},
		{name: "unbind from the default exchange", source: "AMQP 0-9-1 §3.1.3.1", requests: func(c *fixture) []payload {
			return []payload{queueUnbind(c.queue("q", nil), "", "k", nil)}
		}, want: "channel 403 50.50 ACCESS_REFUSED - operation not permitted on the default exchange"},
		{name: "unknown x-match", source: `RabbitMQ "Exchanges": headers`, requests: func(c *fixture) []payload {
			return []payload{queueBind(c.queue("q", nil), "amq.headers", "", amqp.Table{"x-match": "most"})}
		}, want: "channel 406 50.20 PRECONDITION_FAILED - Invalid x-match field value <<\"most\">>; expected all, any, all-with-x, or any-with-x"},
		{name: "numeric x-match", source: `RabbitMQ "Exchanges": headers`, requests: func(c *fixture) []payload {
			return []payload{queueBind(c.queue("q", nil), "amq.headers", "", amqp.Table{"x-match": 1})}
		}, want: "channel 406 50.20 PRECONDITION_FAILED - Invalid x-match field type signedint (value 1); expected longstr"},
		{name: "non-numeric hash weight", source: `RabbitMQ "Consistent Hash Exchange"`, feature: "x-consistent-hash", requests: func(c *fixture) []payload {
			x := c.exchange("x", "x-consistent-hash", nil)
			return []payload{queueBind(c.queue("q", nil), x, "heavy", nil)}
		}, want: "channel 406 50.20 PRECONDITION_FAILED - The binding key must be an integer: <<\"heavy\">>"},
		{name: "too many # wildcards", source: `RabbitMQ "Topics"`, requests: func(c *fixture) []payload {
			return []payload{queueBind(c.queue("q", nil), "amq.topic", strings.Repeat("#.", 9)+"#", nil)}
		}, want: "channel 406 50.20 PRECONDITION_FAILED - Topic binding key '#.#.#.#.#.#.#.#.#.#' uses 10 '#' wildcards, at most 2 are allowed"},
	})
}
