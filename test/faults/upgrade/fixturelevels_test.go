//go:build fixtures

package upgrade

import (
	"fmt"
	"strings"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// appendToStream appends to the same stream in each round. One round exceeds the snapshot threshold.
func (f *fixtureBuilder) appendToStream(round string) {
	const stream = "stream"
	f.declareQueue(stream, amqp091.Table{"x-queue-type": "stream"})
	for i := range messagesPerRound {
		id := fmt.Sprint(round, i)
		p := amqp091.Publishing{MessageId: id, Body: []byte(strings.Repeat(id, bodyBytes/len(id)))}
		f.manifest.Streams[stream] = append(f.manifest.Streams[stream], f.send("", stream, p))
	}
}

// addWaitingDeadLetters lets messages expire towards two queues. One stores them all. The other has room for
// only the first, so the rest wait at their source.
func (f *fixtureBuilder) addWaitingDeadLetters(round string) {
	const count = 3
	exchange := "dead-letters." + round
	source := "expiring." + round
	unlimited := "unlimited." + round
	full := "full." + round
	if err := f.ch.ExchangeDeclare(exchange, "fanout", true, false, false, false, nil); err != nil {
		f.t.Fatal(err)
	}
	f.declareQueue(unlimited, nil)
	f.declareQueue(full, amqp091.Table{"x-max-length": int32(1), "x-overflow": "reject-publish"})
	for _, queue := range []string{unlimited, full} {
		if err := f.ch.QueueBind(queue, "", exchange, false, nil); err != nil {
			f.t.Fatal(err)
		}
	}
	f.declareQueue(source, amqp091.Table{
		"x-queue-type":           "quorum",
		"x-message-ttl":          int32(1),
		"x-overflow":             "reject-publish",
		"x-dead-letter-exchange": exchange,
		"x-dead-letter-strategy": "at-least-once",
	})
	for i := range count {
		f.publish("", source, unlimited, amqp091.Publishing{MessageId: fmt.Sprint(round, i)})
		awaitMessageCount(f.t, f.ch, unlimited, i+1)
	}
	awaitMessageCount(f.t, f.ch, full, 1)
	f.manifest.DeadLetters[full] = f.manifest.Queues[unlimited]
}

func (f *fixtureBuilder) addPausedQueue(round string) {
	queue := "paused." + round
	f.declareQueue(queue, nil)
	before := f.send("", queue, amqp091.Publishing{MessageId: "before the pause"})
	ctl(f.t, f.n, "pause_queue", queue)
	during := f.send("", queue, amqp091.Publishing{MessageId: "during the pause"})
	f.manifest.Paused[queue] = []expectedMessage{before, during}
}

func (f *fixtureBuilder) addKeyedQueue(round string) {
	const header = "account"
	queue := "keyed." + round
	f.declareQueue(queue, amqp091.Table{"x-group-header": header})
	send := func(key, id string) expectedMessage {
		return f.send("", queue, amqp091.Publishing{MessageId: id, Headers: amqp091.Table{header: key}})
	}
	annOpened := send("ann", "opened")
	annClosed := send("ann", "closed")
	bobOpened := send("bob", "opened")
	f.manifest.Keyed[queue] = keyedMessages{
		First:   []expectedMessage{annOpened, bobOpened},
		Blocked: []expectedMessage{annClosed},
	}
}
