package protocols

import (
	"fmt"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/mq/basic"
	"warren/node/nodetest"
	"warren/test/harness/client"
)

// nextBodies joins the bodies of the next n deliveries.
func nextBodies(t *testing.T, ds <-chan amqp091.Delivery, n int) (bodies string) {
	t.Helper()
	for range n {
		select {
		case d := <-ds:
			bodies += string(d.Body)
		case <-time.After(nodetest.WaitTimeout):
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
func rawClient(t *testing.T, r *nodetest.Node) *amqptest.Client {
	t.Helper()
	nc, err := r.DialTCP("tcp", r.AMQP)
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
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		for name, endConsumer := range map[string]func(*amqp091.Connection, *amqp091.Channel){
			"close":      func(_ *amqp091.Connection, ch *amqp091.Channel) { _ = ch.Close() },
			"error":      func(_ *amqp091.Connection, ch *amqp091.Channel) { _ = ch.Ack(99, false) },
			"connection": func(c *amqp091.Connection, _ *amqp091.Channel) { _ = c.Close() },
		} {
			for kind, args := range map[string]amqp091.Table{"plain": {}, "counting": {"x-delivery-limit": 1}} {
				queue, c := name+" "+kind, n.Dial(name)
				ch := client.Open(t, c)
				args["x-single-active-consumer"] = true
				nodetest.DeclareFilledQueue(t, n.Channel(), queue, args, 6, 0)
				nextBodies(t, nodetest.ConsumeWithPrefetch(t, ch, queue, 3), 3)
				nodetest.ConsumeWithPrefetch(t, ch, queue, 3) // closed with the channel; must not use up another delivery attempt
				nextConsumer := nodetest.ConsumeWithPrefetch(t, n.Channel(), queue, 0)
				endConsumer(c, ch)
				if got := nextBodies(t, nextConsumer, 6); got != "123456" {
					t.Errorf("%s: the next active consumer got %s, want 123456", queue, got)
				}
			}
		}
	})
}

func TestCancelOrderedAfterEarlierPublishes(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		c, ch := rawClient(t, n), n.Channel()
		for i := range 10 {
			queue := fmt.Sprint("q", i)
			nodetest.Declare(t, ch, queue)
			c.Send(1, &wire.BasicConsume{Queue: queue, ConsumerTag: queue, NoAck: i%2 == 0})
			amqptest.Expect[wire.BasicConsumeOk](c)
			for range 10 {
				c.Publish(1, wire.BasicPublish{RoutingKey: []byte(queue)}, basic.Properties{}, "m")
			}
			c.Send(1, &wire.BasicCancel{ConsumerTag: queue})
			if got := countDeliveriesBefore[wire.BasicCancelOk](c); got != 10 {
				t.Fatalf("%d of 10 messages came before cancel-ok", got)
			}
		}
	})
}

// plannedStops close all clients of a node, and return it when it serves again.
var plannedStops = map[string]func(*testing.T, *nodetest.Node) *nodetest.Node{
	"stop": func(t *testing.T, n *nodetest.Node) *nodetest.Node {
		n.Stop()
		return nodetest.Start(t, *n.Config).AwaitReady()
	},
	"drain": func(t *testing.T, n *nodetest.Node) *nodetest.Node {
		n.Clients.Drain("maintenance")
		n.Clients.Revive()
		return n
	},
}

func TestBrokerCloseDoesNotCountAsFailedDelivery(t *testing.T) {
	for name, closeClients := range plannedStops {
		t.Run(name, func(t *testing.T) {
			nodetest.RunSimulated(t, func(t *testing.T) {
				n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
				ch := n.Channel()
				nodetest.DeclareFilledQueue(t, ch, "q", amqp091.Table{"x-delivery-limit": 0}, 4, 0)
				ds := nodetest.ConsumeWithPrefetch(t, ch, "q", 2)
				nextBodies(t, ds, 2)
				nodetest.GetBody(t, ch, "q") // acknowledged
				n = closeClients(t, n)
				for range ds { // until the connection is closed
				}
				if got := readyCount(t, n.Channel(), "q"); got != 3 {
					t.Errorf("%d messages are left, want 3", got)
				}
			})
		})
	}
}

func TestNoAckConsumerEndLosesNoMessages(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		two := nodetest.Start(t, nodetest.JoinConfig(t, "two", one)).AwaitReady()
		ch := one.Channel()
		for name, endConsumer := range map[string]func(*amqptest.Client, *nodetest.Node) int{
			"cancel": func(c *amqptest.Client, _ *nodetest.Node) int {
				c.Send(1, &wire.BasicCancel{ConsumerTag: "t"})
				return countDeliveriesBefore[wire.BasicCancelOk](c)
			},
			"channel.close": func(c *amqptest.Client, _ *nodetest.Node) int {
				c.Send(1, &wire.ChannelClose{})
				return countDeliveriesBefore[wire.ChannelCloseOk](c)
			},
			"channel error": func(c *amqptest.Client, _ *nodetest.Node) int {
				c.Send(1, &wire.BasicAck{DeliveryTag: 1 << 40})
				return countDeliveriesBefore[wire.ChannelClose](c)
			},
			"connection.close": func(c *amqptest.Client, _ *nodetest.Node) int {
				c.Send(0, &wire.ConnectionClose{})
				return countDeliveriesBefore[wire.ConnectionCloseOk](c)
			},
			"drain": func(c *amqptest.Client, n *nodetest.Node) int {
				n.Clients.Drain("maintenance")
				n.Clients.Revive()
				return countDeliveriesBefore[wire.ConnectionClose](c)
			},
		} {
			const messages = 12
			nodetest.DeclareFilledQueue(t, ch, name, nil, messages, 300_000) // node one leads, so node two fetches the bodies
			c := rawClient(t, two)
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
				nodetest.RunSimulated(t, func(t *testing.T) {
					n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
					ch := n.Channel()
					_, err := ch.QueueDeclare("q", true, true, false, false, nil)
					nodetest.MustSucceed(t, err)
					consume := func(tag string) {
						_, err := ch.Consume("q", tag, autoAck, false, false, false, nil)
						nodetest.MustSucceed(t, err)
					}
					consume("interrupted")
					consume("finished")
					nodetest.MustSucceed(t, ch.Cancel("finished", false))
					n = closeClients(t, n)
					<-time.After(time.Minute)
					ch = n.Channel()
					consume("reconnected")
					nodetest.MustSucceed(t, ch.Cancel("reconnected", false))
					nodetest.Await(t, "the deletion", func() bool { return n.Broker.View().Queue("/", "q") == nil })
				})
			})
		}
	}
}
