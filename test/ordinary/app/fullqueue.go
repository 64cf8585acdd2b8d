package app

import (
	"errors"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// fullQueue has retries that return to a full queue, to which a publisher keeps offering new jobs.
func fullQueue(r *run) {
	r.startRetriesToFullQueue(2 * time.Millisecond)
	r.await(r.allDone)
}

// outage has so many such retries that they wait for a minute, after which a dead letter may be dropped. The worker is fast
// enough to save them all, but not if the publisher gets half of the places.
func outage(r *run) {
	r.startRetriesToFullQueue(50 * time.Millisecond)
	r.broker.AwaitEvent()
	r.await(r.allDone)
}

func (r *run) startRetriesToFullQueue(jobTime time.Duration) {
	const slowPeriod = 65 * time.Second // whatever would be dropped has been by then, so the worker hurries

	queue := r.declare("jobs", amqp091.Table{"x-max-length": 20, "x-overflow": "reject-publish"})
	arguments := r.deadLetterTo("jobs")
	arguments["x-message-ttl"] = 50
	waiting := r.declare("waiting", arguments)

	// The worker follows a timetable, so that it makes up for the delays of a busy machine.
	began, worked := time.Now(), time.Duration(0)
	r.startWorker(queue, 10, r.forEach(func(ch *amqp091.Channel, d amqp091.Delivery) error {
		worked = min(worked+jobTime, slowPeriod)
		r.pause(time.Until(began.Add(worked)))
		if r.jobOf(d) == noJob {
			return d.Ack(false)
		}
		return r.complete(ch, d)
	}))

	r.clients.Go(func() { r.offerNewJobs(queue, jobTime) })
	r.publishJobs(waiting, r.jobs)
}

// offerNewJobs publishes until the run ends, and copes with nacks.
func (r *run) offerNewJobs(queue string, interval time.Duration) {
	r.session(func(ch *amqp091.Channel) error {
		for ; r.active.Err() == nil; r.pause(interval) {
			err := send(ch, queue, r.message(noJob))
			isNack := errors.Is(err, errNotConfirmed) && !ch.IsClosed()
			if err != nil && !isNack {
				return err
			}
		}
		return nil
	})
}
