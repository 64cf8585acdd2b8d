package app

import (
	"slices"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// In the applications of this file, the broker passes each job from one queue to another.

// handoverInterval keeps the jobs apart, so that each one's latency is its own.
const handoverInterval = 10 * time.Millisecond

// atomicCommits has a stage of a pipeline, which acknowledges each input and publishes its output in one transaction.
func atomicCommits(r *run) {
	input := r.declare("input", amqp091.Table{"x-atomic-transactions": true})
	output := r.declare("output", nil)
	r.startWorker(output, 10, r.forEach(r.complete))
	r.fill(input)

	var mu sync.Mutex
	var commitTimes []time.Duration
	commit := func(ch *amqp091.Channel, d amqp091.Delivery) error {
		job := r.jobOf(d)
		r.start(job)
		began := time.Now()
		err := passOn(ch, d, output, r.message(job))
		if err != nil {
			return err
		}

		mu.Lock()
		defer mu.Unlock()
		commitTimes = append(commitTimes, time.Since(began))
		return nil
	}
	r.clients.Go(func() { r.keepTrying(func() error { return r.consumeInTransactions(input, r.forEach(commit)) }) })
	r.await(r.allDone)

	mu.Lock()
	defer mu.Unlock()
	r.checkPace("commits", commitTimes)
}

func (r *run) consumeInTransactions(queue string, consume consumer) error {
	conn, err := r.broker.Connect(r.limit)
	if err != nil {
		return err
	}
	defer conn.Close()

	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	err = ch.Tx()
	if err != nil {
		return err
	}
	deliveries, err := subscribe(ch, queue, 10)
	if err != nil {
		return err
	}
	return consume(ch, deliveries)
}

func passOn(ch *amqp091.Channel, input amqp091.Delivery, queue string, output amqp091.Publishing) error {
	err := ch.Publish("", queue, false, false, output)
	if err != nil {
		return err
	}
	err = input.Ack(false)
	if err != nil {
		return err
	}
	return ch.TxCommit()
}

// deadLetters has a worker that rejects each job, and another that takes it from the dead-letter queue.
func deadLetters(r *run) {
	failed := r.declare("failed", nil)
	queue := r.declare("jobs", r.deadLetterTo("failed"))
	r.startWorker(failed, 10, r.forEach(r.complete))
	r.fill(queue)

	r.startWorker(queue, 10, r.forEach(func(_ *amqp091.Channel, d amqp091.Delivery) error {
		r.pause(handoverInterval)
		r.start(r.jobOf(d))
		return d.Reject(false)
	}))
	r.await(r.allDone)
	r.checkPace("dead letters", r.jobTimes())
}

// delays sends each job through a delayed exchange, for 5 ms. RabbitMQ needs a plugin for that.
func delays(r *run) {
	exchange := r.queueName("later")
	r.exchanges = append(r.exchanges, exchange)
	r.session(func(ch *amqp091.Channel) error {
		return ch.ExchangeDeclare(exchange, "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "direct"})
	})
	queue := r.declare("reminders", nil)
	r.session(func(ch *amqp091.Channel) error { return ch.QueueBind(queue, queue, exchange, false, nil) })
	r.startWorker(queue, 10, r.forEach(r.complete))

	next := 0
	r.session(func(ch *amqp091.Channel) error {
		for ; next < r.jobs; next++ {
			r.pause(handoverInterval)
			r.start(next)
			reminder := r.message(next)
			reminder.Headers = amqp091.Table{"x-delay": 5}
			err := sendTo(ch, exchange, queue, reminder)
			if err != nil {
				return err
			}
		}
		return nil
	})
	r.await(r.allDone)
	r.checkPace("delayed messages", r.jobTimes())
}

// checkPace requires that a majority of the nodes sets the pace. A step that waits for the lagging node never takes less
// than the lag, whereas a busy machine slows only some steps. The fastest tenth therefore decides.
func (r *run) checkPace(steps string, times []time.Duration) {
	if r.broker.Lag == 0 || len(times) == 0 {
		return
	}

	tenth := slices.Sorted(slices.Values(times))[len(times)/10]
	if tenth >= r.broker.Lag {
		r.recordFault("%s wait for the node that lags by %v: nine in ten take at least %v", steps, r.broker.Lag, tenth)
	}
}
