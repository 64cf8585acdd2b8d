//go:build fixtures

package upgrade

import (
	amqp091 "github.com/rabbitmq/amqp091-go"
)

// addChangedQueue stores a queue with two former declarations. It has become durable, and has then sorted its
// messages by their priorities.
func (f *fixtureBuilder) addChangedQueue(round string) {
	queue := "changed." + round
	limit := map[string]int64{"x-max-length": 100}
	transient, durable := declaration{Arguments: limit}, declaration{Durable: true, Arguments: limit}
	transient.wantAccepted(f.t, f.n, queue)
	send := func(id string, priority uint8) expectedMessage {
		return f.send("", queue, amqp091.Publishing{MessageId: id, Priority: priority})
	}

	low := send("while transient", 1)
	ctl(f.t, f.n, "change_queue", queue, "--durable")
	high := send("without priorities", 5)
	ctl(f.t, f.n, "change_queue", queue, "--set", "x-max-priority=5", "--unset", "x-max-length")
	middle := send("with priorities", 3)
	transient.wantAccepted(f.t, f.n, queue) // so that it has a time of its last use

	f.manifest.Changed[queue] = changedQueue{
		Former:   []declaration{transient, durable},
		Present:  declaration{Durable: true, Arguments: map[string]int64{"x-max-priority": 5}},
		Messages: []expectedMessage{high, middle, low},
	}
}
