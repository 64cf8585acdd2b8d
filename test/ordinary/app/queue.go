package app

import (
	"context"
	"maps"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

const cleanupTimeout = time.Minute

// declare declares a durable queue and returns its name. It is a quorum queue unless the arguments say otherwise.
func (r *run) declare(purpose string, arguments amqp091.Table) string {
	name := r.queueName(purpose)
	all := amqp091.Table{"x-queue-type": "quorum"}
	maps.Copy(all, arguments)
	r.queues = append(r.queues, name)
	r.session(func(ch *amqp091.Channel) error {
		_, err := ch.QueueDeclare(name, true, false, false, false, all)
		return err
	})
	return name
}

func (r *run) queueName(purpose string) string { return r.name + "." + purpose }

// deleteQueues also works after the run's time limit.
func (r *run) deleteQueues(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, cleanupTimeout)
	defer cancel()
	for _, name := range r.queues {
		err := r.broker.withChannel(ctx, func(ch *amqp091.Channel) error {
			_, err := ch.QueueDelete(name, false, false, false)
			return err
		})
		if err != nil {
			r.recordDisturbance("delete a queue: " + err.Error())
		}
	}
}
