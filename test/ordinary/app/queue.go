package app

import (
	"context"
	"maps"
	"slices"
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

// deadLetterTo returns the arguments of a queue whose dead letters go to the run's queue for a purpose.
func (r *run) deadLetterTo(purpose string) amqp091.Table {
	return amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": r.queueName(purpose)}
}

// deleteDeclared also works after the run's time limit.
func (r *run) deleteDeclared(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, cleanupTimeout)
	defer cancel()

	err := r.broker.withChannel(ctx, func(ch *amqp091.Channel) error {
		for _, name := range r.exchanges {
			err := ch.ExchangeDelete(name, false, false)
			if err != nil {
				return err
			}
		}
		// A queue that dead-letters to another was declared after it.
		for _, name := range slices.Backward(r.queues) {
			_, err := ch.QueueDelete(name, false, false, false)
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		r.recordDisturbance("clean up: " + err.Error())
	}
}
