package app

import (
	"errors"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

var errNotConfirmed = errors.New("a message was not confirmed")

// send publishes messages and waits for their confirms.
func send(ch *amqp091.Channel, queue string, messages ...amqp091.Publishing) error {
	return sendTo(ch, "", queue, messages...)
}

// sendTo is like send, through an exchange.
func sendTo(ch *amqp091.Channel, exchange, key string, messages ...amqp091.Publishing) error {
	var confirms []*amqp091.DeferredConfirmation
	for _, m := range messages {
		confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, m)
		if err != nil {
			return err
		}
		confirms = append(confirms, confirm)
	}
	for _, confirm := range confirms {
		if !confirm.Wait() {
			return errNotConfirmed
		}
	}
	return nil
}

// startJobs starts up to count jobs, from first on, and returns their messages.
func (r *run) startJobs(first, count int) (messages []amqp091.Publishing) {
	for job := first; job < min(first+count, r.jobs); job++ {
		r.start(job)
		messages = append(messages, r.message(job))
	}
	return messages
}

// fill publishes all jobs without starting them.
func (r *run) fill(queue string) {
	var messages []amqp091.Publishing
	for job := range r.jobs {
		messages = append(messages, r.message(job))
	}
	r.session(func(ch *amqp091.Channel) error { return send(ch, queue, messages...) })
}

// publishJobs publishes all jobs, and waits for confirms after each batch.
func (r *run) publishJobs(queue string, batch int) {
	next := 0
	r.session(func(ch *amqp091.Channel) error {
		for ; next < r.jobs; next += batch {
			err := send(ch, queue, r.startJobs(next, batch)...)
			if err != nil {
				return err
			}
		}
		return nil
	})
}
