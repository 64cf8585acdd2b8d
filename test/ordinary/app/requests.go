package app

import (
	"strconv"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// rpc makes one call at a time, and receives the replies in an exclusive queue.
func rpc(r *run) {
	server := r.startServer()
	next := 0
	r.session(func(ch *amqp091.Channel) error {
		queue, err := ch.QueueDeclare("", false, false, true, false, nil)
		if err != nil {
			return err
		}
		replies, err := ch.Consume(queue.Name, "", true, false, false, false, nil)
		if err != nil {
			return err
		}
		for ; next < r.jobs; next++ {
			r.start(next)
			err = r.call(ch, server, next, queue.Name, replies)
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// shortLivedQueues declares a durable queue for the result of each task, and deletes it when the result has come.
func shortLivedQueues(r *run) {
	server := r.startServer()
	next := 0
	r.session(func(ch *amqp091.Channel) error {
		for ; next < r.jobs; next++ {
			err := r.callWithOwnQueue(ch, server, next)
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func (r *run) callWithOwnQueue(ch *amqp091.Channel, server string, job int) error {
	r.start(job)
	queue := r.queueName(strconv.Itoa(job))
	_, err := ch.QueueDeclare(queue, true, false, false, false, amqp091.Table{"x-expires": 600_000})
	if err != nil {
		return err
	}
	replies, err := ch.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	err = r.call(ch, server, job, queue, replies)
	if err != nil {
		return err
	}
	_, err = ch.QueueDelete(queue, false, false, false)
	return err
}

// startServer starts a worker that answers requests, and returns its queue.
func (r *run) startServer() string {
	queue := r.declare("requests", nil)
	r.startWorker(queue, 10, r.forEach(func(ch *amqp091.Channel, d amqp091.Delivery) error {
		err := send(ch, d.ReplyTo, r.message(r.jobOf(d)))
		if err != nil {
			return err
		}
		return d.Ack(false)
	}))
	return queue
}

// call sends a request and waits for its reply.
func (r *run) call(ch *amqp091.Channel, server string, job int, replyTo string, replies <-chan amqp091.Delivery) error {
	request := r.message(job)
	request.ReplyTo = replyTo
	err := send(ch, server, request)
	if err != nil {
		return err
	}
	for {
		reply, err := r.receive(replies)
		if err != nil {
			return err
		}
		answered := r.jobOf(reply)
		r.finish(answered)
		if answered == job {
			return nil
		}
	}
}
