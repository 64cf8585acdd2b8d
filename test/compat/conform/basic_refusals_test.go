package conform

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

// publishRefusal is a publish that the broker must refuse.
type publishRefusal struct {
	name, source, feature string
	exchange, key         string
	flags                 uint8
	msg                   amqp.Publishing
	want                  string
}

func TestPublishIsRefused(t *testing.T) {
	for _, f := range []publishRefusal{
		{name: "missing exchange", source: "AMQP 0-9-1 §1.8.3.7.1", exchange: "conform-none", want: "channel 404 60.40 NOT_FOUND - no exchange 'conform-none' in vhost '/'"},
		{name: "immediate flag", source: `RabbitMQ "Specification": immediate`, flags: immediate, want: "connection 540 60.40 NOT_IMPLEMENTED - immediate=true"},
		{name: "user-id of another user", source: `RabbitMQ "Validated User-ID"`, msg: amqp.Publishing{UserId: "mallory"}, want: "channel 406 60.40 PRECONDITION_FAILED - user_id property set to 'mallory' but authenticated user was 'guest'"},
		{name: "non-numeric expiration", source: `RabbitMQ "Time-to-Live"`, msg: amqp.Publishing{Expiration: "soon"}, want: "channel 406 60.40 PRECONDITION_FAILED - invalid expiration 'soon': no_integer"},
		{name: "negative expiration", source: `RabbitMQ "Time-to-Live"`, msg: amqp.Publishing{Expiration: "-1"}, want: "channel 406 60.40 PRECONDITION_FAILED - invalid expiration '-1': {value_negative,-1}"},
		{name: "expiration with a unit", source: `RabbitMQ "Time-to-Live"`, msg: amqp.Publishing{Expiration: "10s"}, want: "channel 406 60.40 PRECONDITION_FAILED - invalid expiration '10s': {leftover_string,\"s\"}"},
		{name: "expiration too large", source: `RabbitMQ "Time-to-Live"`, msg: amqp.Publishing{Expiration: "315360000001"}, want: "channel 406 60.40 PRECONDITION_FAILED - invalid expiration '315360000001': {value_too_large,315360000001}"},
		{name: "non-array CC header", source: `RabbitMQ "Sender-selected Distribution"`, feature: "CC and BCC",
			exchange: "amq.direct", msg: amqp.Publishing{Headers: amqp.Table{"CC": "q"}}, want: "channel 406 60.40 PRECONDITION_FAILED - invalid message: {unacceptable_type_in_header,\"CC\",longstr}"},
		{name: "direct reply-to without a reply consumer", source: `RabbitMQ "Direct Reply-to"`, feature: "direct reply-to",
			exchange: "amq.direct", msg: amqp.Publishing{ReplyTo: "amq.rabbitmq.reply-to"}, want: "channel 406 60.40 PRECONDITION_FAILED - fast reply consumer does not exist"},
	} {
		t.Run(f.name, func(t *testing.T) {
			var features []string
			if f.feature != "" {
				features = append(features, f.feature)
			}
			r := newFixture(t, f.source, features...).openRaw()
			f.msg.Body = []byte("m")
			r.publish(f.exchange, f.key, f.flags, f.msg)
			r.wantRefusal(f.want)
		})
	}
}

func TestPublishToInternalExchangeRefused(t *testing.T) {
	c := newFixture(t, `RabbitMQ "Exchanges"`)
	x := c.name("x")
	r := c.openRaw()
	r.call(exchangeDeclare(x, "direct", durable|exchangeInternal, nil), 40, 11)
	c.exchanges = append(c.exchanges, x)
	r.publish(x, "k", 0, textMessage("m"))
	r.wantRefusal("channel 403 60.40 ACCESS_REFUSED - cannot publish to internal exchange 'conform-x-ID' in vhost '/'")
}

func TestConsumeIsRefused(t *testing.T) {
	afterFirstConsumer := func(second func(q string) payload) func(*fixture) []payload {
		return func(c *fixture) []payload {
			q := c.queue("q", nil)
			return []payload{basicConsume(q, "one", 0, nil), second(q)}
		}
	}
	testRefusals(t, []refusal{
		{name: "duplicate consumer tag", source: "AMQP 0-9-1 §1.8.3.3.2",
			requests: afterFirstConsumer(func(q string) payload { return basicConsume(q, "one", 0, nil) }), want: "connection 530 60.20 NOT_ALLOWED - attempt to reuse consumer tag 'one'"},
		{name: "exclusive consumer on a queue in use", source: "AMQP 0-9-1 §1.8.3.3.5",
			requests: afterFirstConsumer(func(q string) payload { return basicConsume(q, "two", exclusiveConsume, nil) }), want: "channel 403 60.20 ACCESS_REFUSED - queue 'conform-q-ID' in vhost '/' in exclusive use"},
		{name: "queue has an exclusive consumer", source: "AMQP 0-9-1 §1.8.3.3.5", requests: func(c *fixture) []payload {
			q := c.queue("q", nil)
			c.openRaw().call(basicConsume(q, "one", exclusiveConsume, nil), 60, 21)
			return []payload{basicConsume(q, "two", 0, nil)}
		}, want: "channel 403 60.20 ACCESS_REFUSED - queue 'conform-q-ID' in vhost '/' in exclusive use"},
		{name: "string priority", source: `RabbitMQ "Consumer Priorities"`, requests: func(c *fixture) []payload {
			return []payload{basicConsume(c.queue("q", nil), "", 0, amqp.Table{"x-priority": "high"})}
		}, want: "channel 406 60.20 PRECONDITION_FAILED - invalid arg 'x-priority' for queue 'conform-q-ID' in vhost '/': \"expected integer, got longstr\""},
		{name: "non-zero prefetch size", source: `RabbitMQ "Consumer Prefetch"`,
			requests: withUniqueName(func(string) payload { return basicQos(1, 0, false) }), want: "connection 540 60.10 NOT_IMPLEMENTED - prefetch_size!=0 (1)"},
		{name: "direct reply-to consumer with manual acks", source: `RabbitMQ "Direct Reply-to"`, feature: "direct reply-to",
			requests: withUniqueName(func(string) payload { return basicConsume("amq.rabbitmq.reply-to", "", 0, nil) }), want: "channel 406 60.20 PRECONDITION_FAILED - reply consumer cannot acknowledge"},
		{name: "exclusive consumer on a single-active-consumer queue", source: `RabbitMQ "Consumers": single active consumer`, requests: func(c *fixture) []payload {
			return []payload{basicConsume(c.queue("q", amqp.Table{"x-single-active-consumer": true}), "", exclusiveConsume, nil)}
		}, want: "channel 403 60.20 ACCESS_REFUSED - queue 'conform-q-ID' in vhost '/' in exclusive use"},
		{name: "string timeout", source: `RabbitMQ "Consumers": timeout`, requests: func(c *fixture) []payload {
			return []payload{basicConsume(c.queue("q", amqp.Table{"x-queue-type": "quorum"}), "", 0, amqp.Table{"x-consumer-timeout": "soon"})}
		}, want: "channel 406 60.20 PRECONDITION_FAILED - invalid arg 'x-consumer-timeout' for queue 'conform-q-ID' in vhost '/': \"expected integer, got longstr\""},
		{name: "negative timeout", source: `RabbitMQ "Consumers": timeout`, requests: func(c *fixture) []payload {
			return []payload{basicConsume(c.queue("q", amqp.Table{"x-queue-type": "quorum"}), "", 0, amqp.Table{"x-consumer-timeout": -1})}
		}, want: "channel 406 60.20 PRECONDITION_FAILED - invalid arg 'x-consumer-timeout' for queue 'conform-q-ID' in vhost '/': {value_negative,-1}"},
		{name: "second direct reply-to consumer", source: `RabbitMQ "Direct Reply-to"`, feature: "direct reply-to", requests: func(*fixture) []payload {
			return []payload{basicConsume("amq.rabbitmq.reply-to", "", noAck, nil), basicConsume("amq.rabbitmq.reply-to", "", noAck, nil)}
		}, want: "channel 406 60.20 PRECONDITION_FAILED - reply consumer already set"},
	})
}

func TestGetIsRefused(t *testing.T) {
	testRefusals(t, []refusal{
		{name: "quorum queue with a single active consumer", source: `RabbitMQ "Consumers"`, requests: func(c *fixture) []payload {
			q := c.queue("q", amqp.Table{"x-single-active-consumer": true, "x-queue-type": "quorum"})
			return []payload{basicGet(q, true)}
		}, want: "channel 405 60.70 RESOURCE_LOCKED - cannot obtain access to locked queue 'conform-q-ID' in vhost '/'. basic.get operations are not supported by <<\"quorum\">> queues with single active consumer",
			wantOnWarren: "channel 405 60.70 RESOURCE_LOCKED - cannot obtain access to locked queue 'conform-q-ID' in vhost '/'. basic.get operations are not supported by queues with single active consumer",
			reason:       "there is one queue engine"},
	})
}

func TestSettlementsAreRefused(t *testing.T) {
	// afterGet sends methods after fetching a message with delivery tag 1.
	afterGet := func(methods ...payload) func(*fixture) []payload {
		return func(c *fixture) []payload {
			q := c.queue("q", nil)
			c.channel().sendBodies("", q, "m")
			return append([]payload{basicGet(q, false)}, methods...)
		}
	}
	withoutDelivery := func(m payload) func(*fixture) []payload { return func(*fixture) []payload { return []payload{m} } }
	testRefusals(t, []refusal{
		{name: "ack of an unknown tag", source: "AMQP 0-9-1 §1.8.3.13.1", requests: withoutDelivery(basicAck(42, false)), want: "channel 406 60.80 PRECONDITION_FAILED - unknown delivery tag 42"},
		{name: "ack of tag 0", source: "AMQP 0-9-1 §1.8.3.13.1", requests: withoutDelivery(basicAck(0, false)), want: "channel 406 60.80 PRECONDITION_FAILED - unknown delivery tag 0"},
		{name: "multiple ack of an unknown tag", source: "AMQP 0-9-1 §1.8.3.13.2", requests: withoutDelivery(basicAck(42, true)), want: "channel 406 60.80 PRECONDITION_FAILED - unknown delivery tag 42"},
		{name: "nack of an unknown tag", source: `RabbitMQ "Negative Acknowledgements"`, requests: withoutDelivery(basicNack(42, false, true)), want: "channel 406 60.120 PRECONDITION_FAILED - unknown delivery tag 42"},
		{name: "reject of an unknown tag", source: "AMQP 0-9-1 §1.8.3.14.1", requests: withoutDelivery(basicReject(42, true)), want: "channel 406 60.90 PRECONDITION_FAILED - unknown delivery tag 42"},
		{name: "ack twice", source: "AMQP 0-9-1 §1.8.3.13", requests: afterGet(basicAck(1, false), basicAck(1, false)), want: "channel 406 60.80 PRECONDITION_FAILED - unknown delivery tag 1"},
		{name: "reject after ack", source: "AMQP 0-9-1 §1.8.3.14", requests: afterGet(basicAck(1, false), basicReject(1, true)), want: "channel 406 60.90 PRECONDITION_FAILED - unknown delivery tag 1"},
		{name: "ack of an auto-acked message", source: "AMQP 0-9-1 §1.8.3.13.1", requests: func(c *fixture) []payload {
			q := c.queue("q", nil)
			c.channel().sendBodies("", q, "m")
			return []payload{basicGet(q, true), basicAck(1, false)}
		}, want: "channel 406 60.80 PRECONDITION_FAILED - unknown delivery tag 1"},
		{name: "ack twice in a transaction", source: "AMQP 0-9-1 §1.9", requests: afterGet(txSelect(), basicAck(1, false), basicAck(1, false)), want: "channel 406 60.80 PRECONDITION_FAILED - unknown delivery tag 1"},
		{name: "recover without requeue", source: "AMQP 0-9-1 §1.8.3.16.1", requests: withoutDelivery(basicRecover(false)), want: "connection 540 60.110 NOT_IMPLEMENTED - requeue=false"},
		{name: "recover-async without requeue", source: "AMQP 0-9-1 §1.8.3.15.1", requests: withoutDelivery(basicRecoverAsync(false)), want: "connection 540 60.100 NOT_IMPLEMENTED - requeue=false"},
	})
}

func TestMixedModesAreRefused(t *testing.T) {
	fixedRequests := func(methods ...payload) func(*fixture) []payload { return func(*fixture) []payload { return methods } }
	testRefusals(t, []refusal{
		{name: "tx after confirm", source: `RabbitMQ "Confirms"`, requests: fixedRequests(confirmSelect(), txSelect()), want: "channel 406 90.10 PRECONDITION_FAILED - cannot switch from confirm to tx mode"},
		{name: "confirm after tx", source: `RabbitMQ "Confirms"`, requests: fixedRequests(txSelect(), confirmSelect()), want: "channel 406 85.10 PRECONDITION_FAILED - cannot switch from tx to confirm mode"},
		{name: "commit without a transaction", source: "AMQP 0-9-1 §1.9.2.3", requests: fixedRequests(txCommit()), want: "channel 406 90.20 PRECONDITION_FAILED - channel is not transactional"},
		{name: "rollback without a transaction", source: "AMQP 0-9-1 §1.9.2.5", requests: fixedRequests(txRollback()), want: "channel 406 90.30 PRECONDITION_FAILED - channel is not transactional"},
	})
}

func TestLongReplyTextTruncated(t *testing.T) {
	c := newFixture(t, "AMQP 0-9-1 §4.2.5.3")
	r := c.openRaw()
	r.send(queueDeclare(strings.Repeat("long", 63), passive, nil))
	got := r.readRefusal()
	const maxLen = len("channel 404 50.10 ") + 255
	if len(got) != maxLen || !strings.HasPrefix(got, "channel 404 50.10 NOT_FOUND - no queue 'longlong") || !strings.HasSuffix(got, "...") {
		t.Errorf("refused with %d octets: %s", len(got), got)
	}
}
