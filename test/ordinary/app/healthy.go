package app

import (
	"context"
	"crypto/rand"
	"errors"
	"sync/atomic"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// Service is a healthy application that runs until it is stopped. Each has a style that resembles a fault.
type Service struct {
	Name string
	main func(*service)
}

// Services lists them. Each has a queue and a topic exchange of its own name.
var Services = []Service{
	{"steady", func(s *service) { s.feed(nil, 5).work(10, 0) }},
	{"batch-acks", func(s *service) { s.feed(nil, 2).ackTogether(45 * time.Second) }},
	{"slow-batch-acks", func(s *service) { s.feed(nil, 1).ackTogether(100 * time.Second).ackTogether(70 * time.Second) }},
	{"long-jobs", func(s *service) { s.declare(nil).send(3, 4*time.Minute).work(1, 75*time.Second) }},
	{"long-jobs-with-timeout", func(s *service) {
		s.declare(amqp091.Table{"x-consumer-timeout": 120_000}).send(1, 80*time.Second).work(1, 70*time.Second)
	}},
	{"cron-consumer", func(s *service) { s.feed(nil, 10).every(2*time.Minute, s.subscribeUntilEmpty) }},
	{"cron-poller", func(s *service) { s.feed(nil, 1).every(90*time.Second, s.pollUntilEmpty) }},
	{"bursts", func(s *service) { s.declare(nil).send(1000, 2*time.Minute).work(10, 100*time.Millisecond) }},
	{"waves", func(s *service) { s.declare(nil).work(1, 200*time.Millisecond).every(2*time.Minute, s.sendWave) }},
	{"rate-limit", func(s *service) { s.feed(amqp091.Table{"x-max-delivery-rate": 2}, 4).work(10, 0) }},
	{"unheard-events", func(s *service) {
		s.declare(nil).announce("order.paid", false).announce("page.viewed", true).work(10, 0)
	}},
	{"passing-subscribers", func(s *service) { s.declare(nil).announce("news", false).every(40*time.Second, s.listenBriefly) }},
	{"fresh-quotes", func(s *service) { s.feed(amqp091.Table{"x-message-ttl": 500}, 5).work(1, time.Second) }},
	{"latest-positions", func(s *service) { s.feed(amqp091.Table{"x-max-length": 10}, 5).work(1, time.Second) }},
	{"cache", func(s *service) { s.feed(amqp091.Table{"x-message-ttl": 30_000}, 2).every(20*time.Second, s.peek) }},
	{"back-pressure", func(s *service) {
		s.feed(amqp091.Table{"x-max-length": 20, "x-overflow": "reject-publish"}, 5).work(1, 500*time.Millisecond)
	}},
	{"delayed-retries", delayedRetries},
	{"invalid-jobs", invalidJobs},
	{"late-replies", lateReplies},
	{"stream", func(s *service) { s.feed(amqp091.Table{"x-queue-type": "stream"}, 5).work(10, 0) }},
}

// service is one execution of a Service. Its methods start a client each.
type service struct {
	*run
	handled atomic.Int64
}

// Run runs the service until ctx ends. It returns the number of messages that its consumers have received.
func (a Service) Run(ctx context.Context, b Broker) int64 {
	s := &service{run: &run{ledger: newLedger(0), broker: b, limit: ctx, active: ctx, name: a.Name}}
	a.main(s)
	s.clients.Wait()
	return s.handled.Load()
}

func (s *service) declare(args amqp091.Table) *service {
	s.session(func(ch *amqp091.Channel) error {
		_, err := ch.QueueDeclare(s.name, true, false, false, false, args)
		return errors.Join(err, ch.ExchangeDeclare(s.name, "topic", true, false, false, false, nil), ch.QueueBind(s.name, "order.*", s.name, false, nil))
	})
	return s
}

// every runs a script at once, and then after each pause.
func (s *service) every(pause time.Duration, script func(*amqp091.Channel) error) *service {
	s.clients.Go(func() {
		for ; s.active.Err() == nil; s.pause(pause) {
			s.session(script)
		}
	})
	return s
}

// repeat is like every, but keeps its connection.
func (s *service) repeat(pause time.Duration, step func(*amqp091.Channel) error) *service {
	return s.every(0, func(ch *amqp091.Channel) (err error) {
		for err == nil && s.active.Err() == nil {
			if err = step(ch); err == nil {
				s.pause(pause)
			}
		}
		return err
	})
}

// enqueue publishes n messages to the service's queue, and waits for the last confirm. A full queue may refuse them.
func (s *service) enqueue(ch *amqp091.Channel, n int) error {
	for i := range n {
		confirm, err := ch.PublishWithDeferredConfirm("", s.name, false, false, amqp091.Publishing{DeliveryMode: amqp091.Persistent})
		if err != nil {
			return err
		}
		if i == n-1 {
			confirm.Wait()
		}
	}
	return nil
}

func (s *service) send(n int, pause time.Duration) *service {
	return s.repeat(pause, func(ch *amqp091.Channel) error { return s.enqueue(ch, n) })
}

func (s *service) feed(args amqp091.Table, perSecond int) *service {
	return s.declare(args).send(perSecond, time.Second)
}

// sendWave publishes ten messages a second for 50 s.
func (s *service) sendWave(ch *amqp091.Channel) (err error) {
	for i := 0; i < 50 && err == nil; i++ {
		err = s.enqueue(ch, 10)
		s.pause(time.Second)
	}
	return err
}

func (s *service) announce(key string, mandatory bool) *service {
	return s.repeat(time.Second, func(ch *amqp091.Channel) error {
		return ch.Publish(s.name, key, mandatory, false, amqp091.Publishing{})
	})
}

// receive handles deliveries until the channel closes, or until none has come for idleMax.
func (s *service) receive(ch *amqp091.Channel, queue string, prefetch int, idleMax time.Duration, handle func(amqp091.Delivery) error) error {
	err := ch.Qos(prefetch, 0, false)
	if err != nil {
		return err
	}

	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	for err == nil {
		select {
		case d, isOpen := <-deliveries:
			if !isOpen {
				return amqp091.ErrClosed
			}
			s.handled.Add(1)
			err = handle(d)
		case <-time.After(idleMax):
			return nil
		}
	}
	return err
}

func (s *service) serve(prefetch int, handle func(*amqp091.Channel, amqp091.Delivery) error) *service {
	return s.every(0, func(ch *amqp091.Channel) error {
		return s.receive(ch, s.name, prefetch, time.Hour, func(d amqp091.Delivery) error { return handle(ch, d) })
	})
}

func (s *service) work(prefetch int, jobTime time.Duration) *service {
	return s.serve(prefetch, func(_ *amqp091.Channel, d amqp091.Delivery) error {
		s.pause(jobTime)
		return d.Ack(false)
	})
}

func (s *service) ackTogether(period time.Duration) *service {
	due := time.Now().Add(period)
	return s.serve(1000, func(_ *amqp091.Channel, d amqp091.Delivery) error {
		if time.Now().Before(due) {
			return nil
		}
		due = time.Now().Add(period)
		return d.Ack(true)
	})
}

func ackOne(d amqp091.Delivery) error { return d.Ack(false) }

func (s *service) subscribeUntilEmpty(ch *amqp091.Channel) error {
	s.pause(2 * time.Second) // so that the first run has work too
	return s.receive(ch, s.name, 100, 500*time.Millisecond, ackOne)
}

func (s *service) pollUntilEmpty(ch *amqp091.Channel) error {
	s.pause(2 * time.Second)
	for {
		_, found, err := ch.Get(s.name, true)
		if !found {
			return err
		}
		s.handled.Add(1)
	}
}

// peek reads the oldest message, and leaves it in the queue.
func (s *service) peek(ch *amqp091.Channel) error {
	_, found, err := ch.Get(s.name, false)
	if found {
		s.handled.Add(1)
	}
	return err
}

// listenBriefly subscribes to all events with an exclusive queue, and leaves some of them in it.
func (s *service) listenBriefly(ch *amqp091.Channel) error {
	q, err := ch.QueueDeclare("", false, true, true, false, nil)
	if err != nil {
		return err
	}

	err = ch.QueueBind(q.Name, "#", s.name, false, nil)
	s.pause(25 * time.Second)
	_, found, getErr := ch.Get(q.Name, true)
	if found {
		s.handled.Add(1)
	}
	return errors.Join(err, getErr)
}

// delayedRetries sends each job once through a queue that has a TTL and no consumer.
func delayedRetries(s *service) {
	wait := s.name + ".wait"
	s.session(func(ch *amqp091.Channel) error {
		args := amqp091.Table{"x-message-ttl": 40_000, "x-dead-letter-exchange": s.name, "x-dead-letter-routing-key": "order.retry"}
		err := ch.ExchangeDeclare(s.name, "topic", true, false, false, false, nil)
		_, queueErr := ch.QueueDeclare(wait, true, false, false, false, args)
		return errors.Join(err, queueErr)
	})

	s.feed(amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": wait}, 2)
	s.serve(10, func(_ *amqp091.Channel, d amqp091.Delivery) error {
		if d.Headers["x-death"] == nil {
			return d.Reject(false)
		}
		return d.Ack(false)
	})
}

// invalidJobs discards one job in twenty.
func invalidJobs(s *service) {
	s.feed(nil, 10).serve(10, func(_ *amqp091.Channel, d amqp091.Delivery) error {
		if d.DeliveryTag%20 == 0 {
			return d.Reject(false)
		}
		return d.Ack(false)
	})
}

// lateReplies answers requesters that have given up.
func lateReplies(s *service) {
	s.declare(nil).serve(1, func(ch *amqp091.Channel, d amqp091.Delivery) error {
		s.pause(time.Second)
		return errors.Join(ch.Publish("", d.ReplyTo, false, false, amqp091.Publishing{CorrelationId: d.CorrelationId}), d.Ack(false))
	})

	s.every(5*time.Second, func(ch *amqp091.Channel) error {
		q, err := ch.QueueDeclare("", false, true, true, false, nil)
		if err != nil {
			return err
		}
		return ch.Publish("", s.name, false, false, amqp091.Publishing{ReplyTo: q.Name, CorrelationId: rand.Text()})
	})
}
