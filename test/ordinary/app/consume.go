package app

import (
	"errors"
	"sync"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

var errConsumerEnded = errors.New("a consumer was cancelled or lost its channel")

// autoAck is given in place of a prefetch count, for a consumer that does not acknowledge.
const autoAck = 0

// consumer is a worker's loop. It runs once for each subscription.
type consumer func(*amqp091.Channel, <-chan amqp091.Delivery) error

// startWorker starts a worker on its own connection, and returns when it has subscribed.
func (r *run) startWorker(queue string, prefetch int, consume consumer) {
	subscribed := make(chan struct{})
	announce := sync.OnceFunc(func() { close(subscribed) })
	r.clients.Go(func() {
		r.session(func(ch *amqp091.Channel) error {
			deliveries, err := subscribe(ch, queue, prefetch)
			if err != nil {
				return err
			}
			announce()
			return consume(ch, deliveries)
		})
	})
	r.await(subscribed)
}

func subscribe(ch *amqp091.Channel, queue string, prefetch int) (<-chan amqp091.Delivery, error) {
	err := ch.Qos(prefetch, 0, false)
	if err != nil {
		return nil, err
	}
	return ch.Consume(queue, "", prefetch == autoAck, false, false, false, nil)
}

// forEach returns a consumer that handles one delivery at a time.
func (r *run) forEach(handle func(*amqp091.Channel, amqp091.Delivery) error) consumer {
	return func(ch *amqp091.Channel, deliveries <-chan amqp091.Delivery) error {
		for {
			d, err := r.receive(deliveries)
			if err != nil {
				return err
			}
			err = handle(ch, d)
			if err != nil {
				return err
			}
		}
	}
}

func (r *run) receive(deliveries <-chan amqp091.Delivery) (amqp091.Delivery, error) {
	select {
	case d, ok := <-deliveries:
		if !ok {
			return d, errConsumerEnded
		}
		return d, nil
	case <-r.active.Done():
		return amqp091.Delivery{}, r.active.Err()
	}
}

// complete finishes a delivery's job and acknowledges it.
func (r *run) complete(_ *amqp091.Channel, d amqp091.Delivery) error {
	r.finish(r.jobOf(d))
	return d.Ack(false)
}
