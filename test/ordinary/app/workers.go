package app

import (
	"sync"
	"sync/atomic"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

const consumerTimeout = 200 * time.Millisecond

// slowWorkers has eight workers that take one job of 20 ms at a time.
func slowWorkers(r *run) {
	queue := r.declare("jobs", nil)
	for range 8 {
		r.startWorker(queue, 1, r.workFor(20*time.Millisecond))
	}
	r.publishJobs(queue, r.jobs)
	r.await(r.allDone)
}

func (r *run) workFor(jobTime time.Duration) consumer {
	return r.forEach(func(ch *amqp091.Channel, d amqp091.Delivery) error {
		r.pause(jobTime)
		return r.complete(ch, d)
	})
}

// forgottenAck has three workers that do not settle a malformed message. The jobs come after it has timed out three times.
func forgottenAck(r *run) {
	const workers = 3
	queue := r.declare("jobs", amqp091.Table{"x-consumer-timeout": consumerTimeout.Milliseconds()})
	var forgotten atomic.Int64
	for range workers {
		r.startWorker(queue, 10, r.forEach(func(ch *amqp091.Channel, d amqp091.Delivery) error {
			if r.jobOf(d) == noJob {
				forgotten.Add(1)
				return nil
			}
			return r.complete(ch, d)
		}))
	}
	r.session(func(ch *amqp091.Channel) error { return send(ch, queue, r.message(noJob)) })
	// After the last timeout, the message is either delivered once more or stays in the queue.
	r.session(func(ch *amqp091.Channel) error {
		for forgotten.Load() <= workers {
			r.pause(consumerTimeout / 4)
			state, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
			if err != nil {
				return err
			}
			if forgotten.Load() == workers && state.Messages > 0 {
				break
			}
		}
		return nil
	})
	r.publishJobs(queue, 1)
	r.await(r.allDone)
}

// lateAcks has a worker that prefetches 50 jobs, but can do only 20 within the consumer timeout.
func lateAcks(r *run) {
	queue := r.declare("jobs", amqp091.Table{"x-consumer-timeout": consumerTimeout.Milliseconds()})
	r.startWorker(queue, 50, r.workFor(consumerTimeout/20))
	r.publishJobs(queue, r.jobs)
	r.await(r.allDone)
}

// backgroundJobs has three workers that run each job in the background. Each has room for one job, and says so with its
// prefetch count. Two jobs take much longer than the consumer timeout.
func backgroundJobs(r *run) {
	const longJobs = 2
	queue := r.declare("videos", amqp091.Table{"x-consumer-timeout": consumerTimeout.Milliseconds()})

	work := func(ch *amqp091.Channel, deliveries <-chan amqp091.Delivery) error {
		var running atomic.Int64
		return r.forEach(func(_ *amqp091.Channel, d amqp091.Delivery) error {
			if running.Add(1) > 1 {
				r.recordFault("a worker with a prefetch count of 1 got a second job")
			}

			jobTime := consumerTimeout / 20
			if r.jobOf(d) < longJobs {
				jobTime = 5 * consumerTimeout
			}
			r.clients.Go(func() {
				r.pause(jobTime)
				running.Add(-1)
				_ = r.complete(ch, d) // the worker's loop notices a closed channel
			})
			return nil
		})(ch, deliveries)
	}
	for range 3 {
		r.startWorker(queue, 1, work)
	}

	r.publishJobs(queue, r.jobs)
	r.await(r.allDone)
}

// risingPrefetch has a worker that holds scheduled tasks, and raises its prefetch count for each, as Celery does.
// RabbitMQ applies the new count only to later consumers, so the worker gets one task there. The measurement
// begins after the first increase, for which Warren deliberately waits half a second.
func risingPrefetch(r *run) {
	queue, resized := r.declare("tasks", nil), make(chan struct{})
	markResized := sync.OnceFunc(func() { close(resized) })
	r.startWorker(queue, 1, r.forEach(func(ch *amqp091.Channel, d amqp091.Delivery) error {
		job, held := r.jobOf(d), int(d.DeliveryTag)
		if job != noJob {
			r.finish(job)
		}
		if held > 1 {
			markResized()
		}
		return ch.Qos(held+1, 0, false)
	}))
	r.session(func(ch *amqp091.Channel) error { return send(ch, queue, r.message(noJob), r.message(noJob)) })
	r.await(resized)
	r.publishJobs(queue, r.jobs)
	r.await(r.allDone)
}

// retries has a worker that rejects each job twice. A rejected job waits for 50 ms in a second queue.
func retries(r *run) {
	waiting := r.deadLetterTo("jobs")
	waiting["x-message-ttl"] = 50
	r.declare("waiting", waiting)
	queue := r.declare("jobs", r.deadLetterTo("waiting"))
	attempts := map[int]int{}
	r.startWorker(queue, 20, r.forEach(func(ch *amqp091.Channel, d amqp091.Delivery) error {
		job := r.jobOf(d)
		attempts[job]++
		if attempts[job] <= 2 {
			return d.Reject(false)
		}
		return r.complete(ch, d)
	}))
	r.publishJobs(queue, 4)
	r.await(r.allDone)
}

// batches has a worker that fills its prefetch window, and then acknowledges it at once. It takes a smaller batch
// after 200 ms.
func batches(r *run) {
	const size = 100
	queue := r.declare("rows", nil)
	r.startWorker(queue, size, func(_ *amqp091.Channel, deliveries <-chan amqp091.Delivery) error {
		for {
			first, err := r.receive(deliveries)
			if err != nil {
				return err
			}
			batch := fillBatch(first, deliveries, size)
			for _, d := range batch {
				r.finish(r.jobOf(d))
			}
			err = batch[len(batch)-1].Ack(true)
			if err != nil {
				return err
			}
		}
	})
	r.publishJobs(queue, size)
	r.await(r.allDone)
}

func fillBatch(first amqp091.Delivery, deliveries <-chan amqp091.Delivery, size int) []amqp091.Delivery {
	batch := []amqp091.Delivery{first}
	timeout := time.After(200 * time.Millisecond)
	for len(batch) < size {
		select {
		case d, ok := <-deliveries:
			if !ok {
				return batch
			}
			batch = append(batch, d)
		case <-timeout:
			return batch
		}
	}
	return batch
}

// polling has a script that empties a classic priority queue with basic.get.
func polling(r *run) {
	queue := r.declare("jobs", amqp091.Table{"x-queue-type": "classic", "x-max-priority": 2})
	r.publishJobs(queue, r.jobs)
	poll := func(ch *amqp091.Channel) error {
		for r.active.Err() == nil {
			d, found, err := ch.Get(queue, false)
			if err != nil {
				return err
			}
			if !found {
				r.pause(10 * time.Millisecond)
				continue
			}
			err = r.complete(ch, d)
			if err != nil {
				return err
			}
		}
		return nil
	}
	r.clients.Go(func() { r.session(poll) })
	r.await(r.allDone)
}
