//go:build fixtures

package upgrade

import (
	"fmt"
	"slices"
	"strings"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// queueArgs returns the arguments of each fixture queue, by name.
func queueArgs() map[string]amqp091.Table {
	return map[string]amqp091.Table{
		"classic":  {"x-queue-type": "classic"},
		"quorum":   {"x-queue-type": "quorum", "x-delivery-limit": int32(20)},
		"priority": {"x-max-priority": int32(5)},
		"short":    nil,
		"capped":   {"x-max-length-bytes": int32(50 << 20), "x-overflow": "drop-head"},
		"single":   {"x-single-active-consumer": true},
		"brief":    {"x-message-ttl": int32(1), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"},
		"dead":     nil,
		"late":     nil,
		"once":     nil,
		"routed":   nil,
		"large":    nil,
	}
}

func (f *fixtureBuilder) declareQueue(name string, args amqp091.Table) {
	f.t.Helper()
	if _, err := f.ch.QueueDeclare(name, true, false, false, false, args); err != nil {
		f.t.Fatal(err)
	}
}

// declareTopology declares the queues, and an exchange of each type with a binding.
func (f *fixtureBuilder) declareTopology() {
	f.t.Helper()
	for name, args := range queueArgs() {
		f.declareQueue(name, args)
		f.manifest.Queues[name] = nil
	}
	for _, e := range []struct {
		name, kind, queue string
		args, binding     amqp091.Table
	}{
		{"late", "x-delayed-message", "late", amqp091.Table{"x-delayed-type": "direct"}, nil},
		{"once", "x-message-deduplication", "once", amqp091.Table{"x-cache-size": int32(100)}, nil},
		{"topics", "topic", "routed", nil, nil},
		{"headers", "headers", "routed", nil, amqp091.Table{"x-match": "all", "colour": "red", "size": int64(3)}},
		{"hash", "x-consistent-hash", "routed", amqp091.Table{"alternate-exchange": "topics"}, nil},
	} {
		if err := f.ch.ExchangeDeclare(e.name, e.kind, true, false, false, false, e.args); err != nil {
			f.t.Fatal(err)
		}
		if err := f.ch.QueueBind(e.queue, "1", e.name, false, e.binding); err != nil {
			f.t.Fatal(err)
		}
	}
	if err := f.ch.ExchangeBind("topics", "#", "amq.fanout", false, nil); err != nil {
		f.t.Fatal(err)
	}
}

const (
	messagesPerRound = 6
	bodyBytes        = 6 << 10
	largeBytes       = 3 << 20 // transferred in several parts
	delay            = 1500 * time.Millisecond
)

// publishRound publishes to each queue, and acks and requeues some messages.
func (f *fixtureBuilder) publishRound(round string) {
	f.t.Helper()
	for i := range messagesPerRound {
		for _, queue := range []string{"classic", "quorum", "priority", "capped", "single", "routed"} {
			exchange, key := "", queue
			if queue == "routed" {
				exchange, key = []string{"topics", "headers", "hash"}[i%3], "1"
			}
			p := amqp091.Publishing{MessageId: fmt.Sprint(round, i), Body: []byte(strings.Repeat(fmt.Sprint(queue, round, i), bodyBytes/16))}
			if queue == "priority" { // other builds may honor priorities in other queues too
				p.Priority = uint8(i % 5)
			}
			f.publish(exchange, key, queue, p)
		}
	}
	f.publish("", "short", "short", amqp091.Publishing{MessageId: round})
	f.publish("", "brief", "dead", amqp091.Publishing{MessageId: round})
	f.publish("", "large", "large", amqp091.Publishing{MessageId: round, Body: make([]byte, largeBytes)})
	f.publish("once", "1", "once", amqp091.Publishing{MessageId: round, Headers: amqp091.Table{dedupeHeader: round}})
	f.manifest.Seen = round
	f.publish("late", "1", "late", amqp091.Publishing{MessageId: round, Headers: amqp091.Table{"x-delay": int32(delay.Milliseconds())}})
	for _, queue := range []string{"classic", "quorum", "priority"} {
		f.ackAndRequeue(queue)
	}
	awaitMessageCount(f.t, f.ch, "dead", len(f.manifest.Queues["dead"]))
}

// publish publishes a message, waits for its confirm and records it under queue.
func (f *fixtureBuilder) publish(exchange, key, queue string, p amqp091.Publishing) {
	f.t.Helper()
	expected := append(f.manifest.Queues[queue], f.send(exchange, key, p))
	if queue == "priority" {
		slices.SortStableFunc(expected, func(a, b expectedMessage) int { return int(b.Priority) - int(a.Priority) })
	}
	f.manifest.Queues[queue] = expected
}

// send publishes a message, waits for its confirm and returns its description.
func (f *fixtureBuilder) send(exchange, key string, p amqp091.Publishing) expectedMessage {
	f.t.Helper()
	p.DeliveryMode = amqp091.Persistent
	p.Type = "fixture"
	p.Timestamp = time.Unix(1_000_000_000, 0)
	if p.Headers == nil {
		p.Headers = amqp091.Table{"colour": "red", "size": int64(3), "list": []any{"a", int32(1), true}, "table": amqp091.Table{"size": int16(4)}}
	}
	confirm, err := f.ch.PublishWithDeferredConfirm(exchange, key, true, false, p)
	if err != nil || !confirm.Wait() {
		f.t.Fatalf("%s to exchange %q with key %q was not confirmed: %v", p.MessageId, exchange, key, err)
	}
	return expectedMessage{Text: describeMessage(p.MessageId, p.Type, p.Priority, p.Timestamp, p.Headers, p.Body), Priority: p.Priority}
}

// get fetches the next message of a queue without acknowledging it.
func (f *fixtureBuilder) get(queue string) amqp091.Delivery {
	f.t.Helper()
	d, ok, err := f.ch.Get(queue, false)
	if err != nil || !ok {
		f.t.Fatalf("get from %s returned no message: %v", queue, err)
	}
	return d
}

// ackAndRequeue acks the first message of a queue and requeues the second.
func (f *fixtureBuilder) ackAndRequeue(queue string) {
	f.t.Helper()
	if err := f.get(queue).Ack(false); err != nil {
		f.t.Fatal(err)
	}
	if err := f.get(queue).Reject(true); err != nil {
		f.t.Fatal(err)
	}
	// This round trip waits for the preceding settlements.
	if _, err := f.ch.QueueDeclarePassive(queue, true, false, false, false, nil); err != nil {
		f.t.Fatal(err)
	}
	f.manifest.Queues[queue] = f.manifest.Queues[queue][1:]
	f.manifest.Queues[queue][0].Held = true
}

// leaveUnacked fetches messages that stay unacknowledged until the node exits.
func (f *fixtureBuilder) leaveUnacked() {
	f.t.Helper()
	for _, queue := range []string{"capped", "priority"} {
		for i := range 2 {
			f.get(queue)
			f.manifest.Queues[queue][i].Held = true
		}
	}
}
