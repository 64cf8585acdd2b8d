package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/fsm/meta"
	"warren/mq/format"
	"warren/test/harness/client"
)

// declareFilledQueue declares a durable queue with the messages 1 to n, each with padding after its number.
func declareFilledQueue(t *testing.T, ch *amqp091.Channel, queue string, args amqp091.Table, n, padding int) {
	t.Helper()
	if _, err := ch.QueueDeclare(queue, true, false, false, false, args); err != nil {
		t.Fatal(err)
	}
	for i := range n {
		publish(t, ch, queue, fmt.Sprint(i+1)+strings.Repeat(" ", padding))
	}
}

func consumeWithPrefetch(t *testing.T, ch *amqp091.Channel, queue string, prefetch int) <-chan amqp091.Delivery {
	t.Helper()
	if err := ch.Qos(prefetch, 0, false); err != nil {
		t.Fatal(err)
	}
	ds, err := ch.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	return ds
}

// nextBodies joins the bodies of the next n deliveries.
func nextBodies(t *testing.T, ds <-chan amqp091.Delivery, n int) (bodies string) {
	t.Helper()
	for range n {
		select {
		case d := <-ds:
			bodies += string(d.Body)
		case <-time.After(waitTimeout):
			t.Fatalf("got only %q", bodies)
		}
	}
	return bodies
}

func readyCount(t *testing.T, ch *amqp091.Channel, queue string) int {
	t.Helper()
	q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	return q.Messages
}

// rawClient returns a frame-level client with channel 1 open.
func (r *testNode) rawClient(t *testing.T) *amqptest.Client {
	t.Helper()
	nc, err := r.dialTCP("tcp", r.amqp)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { nc.Close() })
	return amqptest.NewClient(t, nc).Open(1)
}

// countDeliveriesBefore counts the deliveries that arrive before a method of type M.
func countDeliveriesBefore[M any](c *amqptest.Client) (n int) {
	for {
		_, got := c.Next()
		switch any(got.Method).(type) {
		case *M:
			return n
		case *wire.BasicDeliver:
			n++
		}
	}
}

func TestNextActiveConsumerGetsRequeuedMessagesFirst(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		for name, endConsumer := range map[string]func(*amqp091.Connection, *amqp091.Channel){
			"close":      func(_ *amqp091.Connection, ch *amqp091.Channel) { _ = ch.Close() },
			"error":      func(_ *amqp091.Connection, ch *amqp091.Channel) { _ = ch.Ack(99, false) },
			"connection": func(c *amqp091.Connection, _ *amqp091.Channel) { _ = c.Close() },
		} {
			for kind, args := range map[string]amqp091.Table{"plain": {}, "counting": {"x-delivery-limit": 1}} {
				queue, c := name+" "+kind, n.dial(name)
				ch := client.Open(t, c)
				args["x-single-active-consumer"] = true
				declareFilledQueue(t, n.channel(), queue, args, 6, 0)
				nextBodies(t, consumeWithPrefetch(t, ch, queue, 3), 3)
				consumeWithPrefetch(t, ch, queue, 3) // closed with the channel; must not use up another delivery attempt
				nextConsumer := consumeWithPrefetch(t, n.channel(), queue, 0)
				endConsumer(c, ch)
				if got := nextBodies(t, nextConsumer, 6); got != "123456" {
					t.Errorf("%s: the next active consumer got %s, want 123456", queue, got)
				}
			}
		}
	})
}

func TestCancelOrderedAfterEarlierPublishes(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		c, ch := n.rawClient(t), n.channel()
		for i := range 10 {
			queue := fmt.Sprint("q", i)
			declare(t, ch, queue)
			c.Send(1, &wire.BasicConsume{Queue: queue, ConsumerTag: queue, NoAck: i%2 == 0})
			amqptest.Expect[wire.BasicConsumeOk](c)
			for range 10 {
				c.Publish(1, wire.BasicPublish{RoutingKey: []byte(queue)}, format.Properties{}, "m")
			}
			c.Send(1, &wire.BasicCancel{ConsumerTag: queue})
			if got := countDeliveriesBefore[wire.BasicCancelOk](c); got != 10 {
				t.Fatalf("%d of 10 messages came before cancel-ok", got)
			}
		}
	})
}

// plannedStops close all clients of a node, and return it when it serves again.
var plannedStops = map[string]func(*testing.T, *testNode) *testNode{
	"stop": func(t *testing.T, n *testNode) *testNode {
		n.stop()
		return start(t, n.cfg).awaitReady()
	},
	"drain": func(t *testing.T, n *testNode) *testNode {
		n.Node.clients.Drain("maintenance")
		n.Node.clients.Revive()
		return n
	},
}

func TestBrokerCloseDoesNotCountAsFailedDelivery(t *testing.T) {
	for name, closeClients := range plannedStops {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				n := start(t, singleNodeConfig(t, "one")).awaitReady()
				ch := n.channel()
				declareFilledQueue(t, ch, "q", amqp091.Table{"x-delivery-limit": 0}, 4, 0)
				ds := consumeWithPrefetch(t, ch, "q", 2)
				nextBodies(t, ds, 2)
				getBody(t, ch, "q") // acknowledged
				n = closeClients(t, n)
				for range ds { // until the connection is closed
				}
				if got := readyCount(t, n.channel(), "q"); got != 3 {
					t.Errorf("%d messages are left, want 3", got)
				}
			})
		})
	}
}

func TestNoAckConsumerEndLosesNoMessages(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		one := start(t, singleNodeConfig(t, "one")).awaitReady()
		two := start(t, joinConfig(t, "two", one)).awaitReady()
		await(t, "the feature level for fetching large bodies", func() bool { return one.broker.View().Level() >= meta.LevelParts })
		ch := one.channel()
		for name, endConsumer := range map[string]func(*amqptest.Client, *testNode) int{
			"cancel": func(c *amqptest.Client, _ *testNode) int {
				c.Send(1, &wire.BasicCancel{ConsumerTag: "t"})
				return countDeliveriesBefore[wire.BasicCancelOk](c)
			},
			"channel.close": func(c *amqptest.Client, _ *testNode) int {
				c.Send(1, &wire.ChannelClose{})
				return countDeliveriesBefore[wire.ChannelCloseOk](c)
			},
			"channel error": func(c *amqptest.Client, _ *testNode) int {
				c.Send(1, &wire.BasicAck{DeliveryTag: 1 << 40})
				return countDeliveriesBefore[wire.ChannelClose](c)
			},
			"connection.close": func(c *amqptest.Client, _ *testNode) int {
				c.Send(0, &wire.ConnectionClose{})
				return countDeliveriesBefore[wire.ConnectionCloseOk](c)
			},
			"drain": func(c *amqptest.Client, n *testNode) int {
				n.Node.clients.Drain("maintenance")
				n.Node.clients.Revive()
				return countDeliveriesBefore[wire.ConnectionClose](c)
			},
		} {
			const messages = 12
			declareFilledQueue(t, ch, name, nil, messages, 300_000) // node one leads, so node two fetches the bodies
			c := two.rawClient(t)
			c.Send(1, &wire.BasicConsume{Queue: name, ConsumerTag: "t", NoAck: true})
			amqptest.Expect[wire.BasicConsumeOk](c)
			if delivered, remaining := endConsumer(c, two), readyCount(t, ch, name); delivered+remaining != messages {
				t.Errorf("%s: of %d messages %d were delivered and %d are in the queue", name, messages, delivered, remaining)
			}
		}
	})
}

func TestDurableAutoDeleteQueueOutlivesPlannedStop(t *testing.T) {
	for name, closeClients := range plannedStops {
		for _, autoAck := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " autoAck=", autoAck), func(t *testing.T) {
				runSimulated(t, func(t *testing.T) {
					n := start(t, singleNodeConfig(t, "one")).awaitReady()
					ch := n.channel()
					_, err := ch.QueueDeclare("q", true, true, false, false, nil)
					mustSucceed(t, err)
					consume := func(tag string) {
						_, err := ch.Consume("q", tag, autoAck, false, false, false, nil)
						mustSucceed(t, err)
					}
					consume("interrupted")
					consume("finished")
					mustSucceed(t, ch.Cancel("finished", false))
					n = closeClients(t, n)
					<-time.After(time.Minute)
					ch = n.channel()
					consume("reconnected")
					mustSucceed(t, ch.Cancel("reconnected", false))
					await(t, "the deletion", func() bool { return n.broker.View().Queue("/", "q") == nil })
				})
			})
		}
	}
}
