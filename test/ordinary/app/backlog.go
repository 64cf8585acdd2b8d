package app

import (
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// The applications of this file act on the flag redelivered, as Symfony Messenger does, which fails a flagged job without
// running it. A restart therefore does not excuse the flag on a job that no worker can have seen.

const (
	backlogPrefetch = 10
	firstJobs       = 10 // are done before the event
)

// backlog has a worker that is in the middle of a backlog when its node stops. Another worker does the rest.
func backlog(r *run) {
	// A queue cannot know how much of what it allowed its worker was really sent.
	const flaggedMax = 5 * backlogPrefetch

	queue := r.declare("jobs", nil)
	progress := r.declare("progress", nil)
	r.publishJobs(queue, r.jobs)

	r.session(func(ch *amqp091.Channel) error {
		deliveries, err := subscribe(ch, queue, backlogPrefetch)
		if err != nil {
			return err
		}
		for range firstJobs {
			d, err := r.receive(deliveries)
			if err != nil {
				return err
			}
			err = r.complete(ch, d)
			if err != nil {
				return err
			}
		}

		err = r.reportProgress(ch, progress)
		if err != nil {
			return err
		}
		r.broker.AwaitEvent()
		return nil
	})
	r.drain(queue, flaggedMax)
}

// reportProgress gives the broker time to store the acknowledgements, which it does not answer. The confirms of another
// queue make that time longer on a slow machine.
func (r *run) reportProgress(ch *amqp091.Channel, queue string) error {
	for range 3 {
		r.pause(10 * time.Millisecond)
		err := send(ch, queue, r.message(noJob))
		if err != nil {
			return err
		}
	}
	return nil
}

// abandonedBacklog has a script that takes a few jobs of two priorities and leaves, a while before the queue's node crashes.
func abandonedBacklog(r *run) {
	const idleTime = 3 * time.Second

	queue := r.declare("jobs", nil)
	messages := r.startJobs(0, r.jobs)
	for job := r.jobs / 2; job < r.jobs; job++ {
		messages[job].Priority = 7
	}
	r.session(func(ch *amqp091.Channel) error { return send(ch, queue, messages...) })
	r.getJobs(queue, firstJobs)

	r.pause(idleTime)
	r.broker.AwaitEvent()
	r.drain(queue, backlogPrefetch)
}

// newJobs has a queue that is empty during the restarts. Its later jobs did not exist then, so none may be flagged.
func newJobs(r *run) {
	queue := r.declare("jobs", nil)
	r.session(func(ch *amqp091.Channel) error { return send(ch, queue, r.startJobs(0, firstJobs)...) })
	r.getJobs(queue, firstJobs)

	r.broker.AwaitEvent()
	r.session(func(ch *amqp091.Channel) error { return send(ch, queue, r.startJobs(firstJobs, r.jobs)...) })
	r.drain(queue, 0)
}

// getJobs completes some jobs with basic.get, and leaves.
func (r *run) getJobs(queue string, count int) {
	r.session(func(ch *amqp091.Channel) error {
		for count > 0 {
			d, found, err := ch.Get(queue, false)
			if err != nil {
				return err
			}
			if !found {
				r.pause(10 * time.Millisecond)
				continue
			}

			count--
			err = r.complete(ch, d)
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// drain completes the remaining jobs after the event. None that was acknowledged before it may return.
func (r *run) drain(queue string, flaggedMax int) {
	acknowledged := r.doneJobs()
	repeated, flagged := 0, 0
	r.session(func(ch *amqp091.Channel) error {
		deliveries, err := subscribe(ch, queue, 100)
		if err != nil {
			return err
		}
		for !r.isAllDone() {
			d, err := r.receive(deliveries)
			if err != nil {
				return err
			}

			if _, wasDone := acknowledged[r.jobOf(d)]; wasDone {
				repeated++
			} else if d.Redelivered {
				flagged++
			}
			err = r.complete(ch, d)
			if err != nil {
				return err
			}
		}
		return nil
	})

	if repeated > 0 {
		r.recordFault("%d of %d acknowledged jobs were repeated", repeated, len(acknowledged))
	}
	if flagged > flaggedMax {
		r.recordFault("%d of %d waiting jobs were marked as redelivered, want at most %d", flagged, r.jobs-len(acknowledged), flaggedMax)
	}
}
