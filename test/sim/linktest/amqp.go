package linktest

import (
	"errors"
	"fmt"
	"net"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// Connect opens a connection, which is closed when the test ends.
func (c *Cluster) Connect() *amqp091.Connection {
	c.t.Helper()
	conn, err := amqp091.DialConfig("amqp://guest:guest@simulated/", amqp091.Config{
		Dial: func(string, string) (net.Conn, error) { return c.DialAMQP(c.t.Context(), c.Node(c.Via)) },
	})
	c.check(err)
	return conn
}

// Channel opens a channel on a new connection.
func (c *Cluster) Channel() *amqp091.Channel {
	c.t.Helper()
	ch, err := c.Connect().Channel()
	c.check(err)
	return ch
}

// With calls do with a channel of a new connection, and closes that connection.
func (c *Cluster) With(do func(ch *amqp091.Channel) error) {
	c.t.Helper()
	conn := c.Connect()
	defer conn.Close()
	ch, err := conn.Channel()
	c.check(err)
	c.check(do(ch))
}

// DeclareQueue declares a durable queue.
func (c *Cluster) DeclareQueue(name string, args amqp091.Table) {
	c.t.Helper()
	c.With(func(ch *amqp091.Channel) error {
		_, err := ch.QueueDeclare(name, true, false, false, false, args)
		return err
	})
}

// DeclareExchange declares a durable exchange.
func (c *Cluster) DeclareExchange(name, kind string) {
	c.t.Helper()
	c.With(func(ch *amqp091.Channel) error { return ch.ExchangeDeclare(name, kind, true, false, false, false, nil) })
}

// Bind binds a queue to an exchange.
func (c *Cluster) Bind(queue, key, exchange string) {
	c.t.Helper()
	c.With(func(ch *amqp091.Channel) error { return ch.QueueBind(queue, key, exchange, false, nil) })
}

// Numbered returns the bodies "0", "1" and so on.
func Numbered(count int) (bodies []string) {
	for i := range count {
		bodies = append(bodies, fmt.Sprint(i))
	}
	return bodies
}

// Publish publishes persistent messages, and waits until all are confirmed.
func (c *Cluster) Publish(exchange, key string, bodies ...string) {
	c.t.Helper()
	c.With(func(ch *amqp091.Channel) error {
		if err := ch.Confirm(false); err != nil {
			return err
		}
		confirms := ch.NotifyPublish(make(chan amqp091.Confirmation, len(bodies)))
		for _, body := range bodies {
			if err := ch.Publish(exchange, key, false, false, amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: []byte(body)}); err != nil {
				return err
			}
		}
		for range bodies {
			if !(<-confirms).Ack {
				return fmt.Errorf("a message to %q with the key %q was not confirmed", exchange, key)
			}
		}
		return nil
	})
}

// Ready returns the number of ready messages in a queue, or -1 if the queue does not exist.
func (c *Cluster) Ready(queue string) (count int) {
	c.t.Helper()
	c.With(func(ch *amqp091.Channel) error {
		q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		count = q.Messages
		if amqpErr, ok := errors.AsType[*amqp091.Error](err); ok && amqpErr.Code == amqp091.NotFound {
			count, err = -1, nil
		}
		return err
	})
	return count
}

// AwaitReady waits until a queue has exactly count ready messages.
func (c *Cluster) AwaitReady(queue string, count int) {
	c.t.Helper()
	c.Await(fmt.Sprintf("%d ready messages in %s", count, queue), func() bool { return c.Ready(queue) == count })
}

// Drain waits until a queue has at least count ready messages, and then removes and returns all of
// them. It uses basic.get, so queue federation does not see a consumer.
func (c *Cluster) Drain(queue string, count int) (deliveries []amqp091.Delivery) {
	c.t.Helper()
	c.Await(fmt.Sprintf("at least %d ready messages in %s", count, queue), func() bool { return c.Ready(queue) >= count })
	c.With(func(ch *amqp091.Channel) error {
		for {
			d, ok, err := ch.Get(queue, true)
			if !ok {
				return err
			}
			deliveries = append(deliveries, d)
		}
	})
	return deliveries
}

// Bodies returns the body of each delivery as a string.
func Bodies(deliveries []amqp091.Delivery) (bodies []string) {
	for _, d := range deliveries {
		bodies = append(bodies, string(d.Body))
	}
	return bodies
}
