package app

import (
	"errors"
	"strconv"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// deletionTime is ample for the deletion of a queue that has lost its last consumer.
const deletionTime = 20 * time.Second

// subscribers has programs that declare a durable auto-delete queue with a server-made name each time they connect. After
// the restarts, each receives one event and leaves. No queue may remain, because nobody knows its name.
func subscribers(r *run) {
	restarted := make(chan struct{})
	queues := make([][]string, r.jobs) // of each subscriber

	var running sync.WaitGroup
	for job := range r.jobs {
		subscribed := make(chan struct{})
		announce := sync.OnceFunc(func() { close(subscribed) })
		running.Go(func() {
			r.session(func(ch *amqp091.Channel) error {
				queue, events, err := subscribeToEvents(ch, r.eventKey(job))
				if err != nil {
					return err
				}
				queues[job] = append(queues[job], queue)
				announce()
				return r.receiveOwnEvent(ch, job, events, restarted)
			})
		})
		r.await(subscribed)
	}

	r.broker.AwaitEvent()
	close(restarted)
	running.Wait()

	deadline := time.Now().Add(deletionTime)
	for _, own := range queues {
		for _, queue := range own {
			r.checkDeleted(queue, deadline)
		}
	}
}

func (r *run) eventKey(job int) string { return r.queueName(strconv.Itoa(job)) }

func subscribeToEvents(ch *amqp091.Channel, key string) (queue string, events <-chan amqp091.Delivery, err error) {
	declared, err := ch.QueueDeclare("", true, true, false, false, nil)
	if err != nil {
		return "", nil, err
	}
	err = ch.QueueBind(declared.Name, key, "amq.direct", false, nil)
	if err != nil {
		return "", nil, err
	}
	events, err = subscribe(ch, declared.Name, autoAck)
	return declared.Name, events, err
}

func (r *run) receiveOwnEvent(ch *amqp091.Channel, job int, events <-chan amqp091.Delivery, restarted <-chan struct{}) error {
	select {
	case <-events: // nothing has been published
		return errConsumerEnded
	case <-restarted:
	}

	r.start(job)
	err := sendTo(ch, "amq.direct", r.eventKey(job), r.message(job))
	if err != nil {
		return err
	}
	event, err := r.receive(events)
	if err != nil {
		return err
	}
	r.finish(r.jobOf(event))
	return nil
}

func (r *run) checkDeleted(queue string, deadline time.Time) {
	r.session(func(ch *amqp091.Channel) error {
		for ; r.active.Err() == nil; r.pause(50 * time.Millisecond) {
			_, err := ch.QueueDeclarePassive(queue, true, true, false, false, nil)
			if refusal, ok := errors.AsType[*amqp091.Error](err); ok && refusal.Code == amqp091.NotFound {
				return nil
			}
			if err != nil {
				return err
			}

			if time.Now().After(deadline) {
				r.recordFault("an auto-delete queue remains %v after its subscriber has left", deletionTime)
				r.queues = append(r.queues, queue)
				return nil
			}
		}
		return nil
	})
}
