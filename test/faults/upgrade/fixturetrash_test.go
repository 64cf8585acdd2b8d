//go:build fixtures

package upgrade

import (
	amqp091 "github.com/rabbitmq/amqp091-go"
)

// addKeptMessages stores a purge, a deleted queue and an acknowledged message, for ten years.
func (f *fixtureBuilder) addKeptMessages(round string) {
	ctl(f.t, f.n, "set_trash_retention", "3650D")
	for _, command := range []string{"purge_queue", "delete_queue"} {
		queue := command + "." + round
		f.declareQueue(queue, nil)
		f.manifest.Trashed[queue] = []expectedMessage{f.send("", queue, amqp091.Publishing{MessageId: "removed"})}
		ctl(f.t, f.n, command, queue)
	}

	queue := "acknowledged." + round
	f.declareQueue(queue, amqp091.Table{"x-keep-acknowledged": "3650D"})
	f.manifest.Acknowledged[queue] = []expectedMessage{f.send("", queue, amqp091.Publishing{MessageId: "acknowledged"})}
	if err := f.get(queue).Ack(false); err != nil {
		f.t.Fatal(err)
	}
	ctl(f.t, f.n, "purge_queue", queue) // it returns after the acknowledgement is committed
}
