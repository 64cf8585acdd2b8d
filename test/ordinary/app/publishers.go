package app

import (
	"slices"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// web has 16 processes that serve 50 requests a second. Each request connects to publish one job. The application also
// logs 2000 events a second, to a queue that nobody consumes.
func web(r *run) {
	queue := r.declare("jobs", nil)
	events := r.declare("events", nil)
	r.startWorker(queue, 10, r.forEach(r.complete))
	r.clients.Go(func() { r.logEvents(events) })
	requests := make(chan int, r.jobs)
	defer close(requests)
	for range 16 {
		r.clients.Go(func() {
			for job := range requests {
				r.session(func(ch *amqp091.Channel) error { return send(ch, queue, r.message(job)) })
			}
		})
	}
	began := time.Now()
	for job := range r.jobs {
		r.pause(time.Until(began.Add(time.Duration(job) * time.Second / 50)))
		r.start(job)
		requests <- job
	}
	r.await(r.allDone)
}

func (r *run) logEvents(queue string) {
	const batch, interval = 100, 50 * time.Millisecond
	r.session(func(ch *amqp091.Channel) error {
		for due := time.Now(); r.active.Err() == nil; due = due.Add(interval) {
			r.pause(time.Until(due))
			err := send(ch, queue, r.unmeasured(batch)...)
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func (r *run) unmeasured(count int) []amqp091.Publishing {
	return slices.Repeat([]amqp091.Publishing{r.message(noJob)}, count)
}

// shortTTL sends live prices, which expire after 1 ms, to a consumer that is already waiting. A message without a TTL
// marks the end.
func shortTTL(r *run) {
	queue := r.declare("prices", nil)
	ended := make(chan struct{})
	r.startWorker(queue, autoAck, func(_ *amqp091.Channel, deliveries <-chan amqp091.Delivery) error {
		for {
			d, err := r.receive(deliveries)
			if err != nil {
				return err
			}
			job := r.jobOf(d)
			if job == noJob {
				close(ended)
				return nil
			}
			r.finish(job)
		}
	})
	r.session(func(ch *amqp091.Channel) error {
		for job := range r.jobs {
			r.start(job)
			price := r.message(job)
			price.Expiration = "1"
			err := send(ch, queue, price)
			if err != nil {
				return err
			}
		}
		return send(ch, queue, r.message(noJob))
	})
	r.await(ended)
}

// distantPublisher uploads messages from another region to a worker beside the broker. A first upload, which is not
// measured, gets past TCP's slow start.
func distantPublisher(r *run) {
	warmUp := r.declare("warm-up", nil)
	queue := r.declare("uploads", nil)
	r.startWorker(queue, 20, r.forEach(r.complete))
	r.sessionAt(r.broker.through(r.broker.DialDistant), func(ch *amqp091.Channel) error {
		err := send(ch, warmUp, r.unmeasured(r.jobs/3)...)
		if err != nil {
			return err
		}
		return send(ch, queue, r.startJobs(0, r.jobs)...)
	})
	r.await(r.allDone)
}

// largeMessages sends documents to a worker, one at a time.
func largeMessages(r *run) {
	queue := r.declare("documents", nil)
	r.startWorker(queue, 2, r.forEach(r.complete))
	r.publishJobs(queue, 1)
	r.await(r.allDone)
}
