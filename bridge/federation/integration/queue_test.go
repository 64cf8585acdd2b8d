package integration

import (
	"fmt"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/sim/linktest"
)

// consume consumes from q with a prefetch of 1.
func consume(t *testing.T, c *linktest.Cluster, priority int) <-chan amqp091.Delivery {
	t.Helper()
	ch := c.Channel()
	if err := ch.Qos(1, 0, false); err != nil {
		t.Fatal(err)
	}
	deliveries, err := ch.Consume("q", "", false, false, false, false, amqp091.Table{"x-priority": priority})
	if err != nil {
		t.Fatal(err)
	}
	return deliveries
}

// receive receives and acknowledges count messages.
func receive(t *testing.T, deliveries <-chan amqp091.Delivery, count int) (all []amqp091.Delivery) {
	t.Helper()
	for range count {
		select {
		case d := <-deliveries:
			if err := d.Ack(false); err != nil {
				t.Fatal(err)
			}
			all = append(all, d)
		case <-time.After(time.Minute):
			t.Fatalf("received %d of %d messages", len(all), count)
		}
	}
	return all
}

func TestQueueLinkFetchesOnlyOnDemand(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		const count = 100
		up, down := c[0], c[1]
		down.DeclareQueue("q", nil)
		federate(down, up, object{"prefetch-count": 2})
		down.AwaitFederation(1)
		up.Bind("q", "k", "amq.direct") // the link has declared the queue
		up.Publish("amq.direct", "k", linktest.Numbered(count)...)
		<-time.After(5 * time.Second)
		if left := up.Ready("q"); left != count {
			t.Fatalf("the upstream has %d messages, want all of them while the local queue has no consumer", left)
		}

		deliveries := consume(t, down, 0)
		<-time.After(5 * time.Second)
		if left := up.Ready("q"); left == count || left < count-10 {
			t.Fatalf("the upstream has %d of %d messages, want only a few to be fetched for one delivery", left, count)
		}
		got := receive(t, deliveries, count)
		if !slices.Equal(linktest.Bodies(got), linktest.Numbered(count)) {
			t.Errorf("got %q", linktest.Bodies(got))
		}
		if d := got[0]; fmt.Sprint(d.Exchange, "|", d.RoutingKey, "|", d.Headers["x-original-exchange"], "|", d.Headers["x-original-routing-key"]) != "|q|amq.direct|k" {
			t.Errorf("got %+v", d)
		}
	})
}

func TestMutuallyFederatedQueuesDoNotBounce(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		for i := range c {
			c[i].DeclareQueue("q", nil)
			federate(c[i], c[1-i], object{})
			c[i].AwaitFederation(1)
		}
		// The second link now consumes from the first queue, which is empty. That must not count as demand.
		deliveries := consume(t, c[1], 0)
		<-time.After(5 * time.Second)
		c[1].Publish("", "q", linktest.Numbered(10)...)
		<-time.After(5 * time.Second)
		for _, d := range receive(t, deliveries, 10) {
			if len(receivedFrom(d)) > 0 {
				t.Fatalf("message %s has hops %v, want none", d.Body, receivedFrom(d))
			}
		}
		c[0].Publish("", "q", linktest.Numbered(10)...)
		for _, d := range receive(t, deliveries, 10) {
			if h := receivedFrom(d); len(h) != 1 || h[0].(amqp091.Table)["visit-count"] != int64(1) {
				t.Fatalf("message %s has hops %v, want one with visit-count 1", d.Body, h)
			}
		}
	})
}

func TestQueueLinkFailover(t *testing.T) {
	linktest.Run(t, []int{1, 3}, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		down.DeclareQueue("q", nil)
		federate(down, up, object{})
		down.AwaitFederation(1)
		host := down.NodeNamed(down.FederationLinks()[0]["node"].(string))
		if down.Node(down.Via) == host {
			down.Via++
		}
		deliveries := consume(t, down, 0)
		<-time.After(time.Second)
		repair := down.Stall(up) // messages arrive, and their acknowledgements are lost
		up.Publish("", "q", linktest.Numbered(20)...)
		down.Await("the messages to arrive", func() bool { return down.Ready("q") > 0 })
		down.Kill(host)
		down.Reset(up)
		repair()
		up.Publish("", "q", "last")
		want := append(linktest.Numbered(20), "last")
		if got := linktest.Bodies(receive(t, deliveries, len(want))); !slices.Equal(got, want) {
			t.Errorf("got %q", got)
		}
	})
}

func TestQueueLinkRecordsOriginalAddress(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		a, b := c[0], c[1]
		b.DeclareExchange("x", "topic")
		b.DeclareQueue("q", nil)
		b.Bind("q", "#", "x")
		b.SetParameter("federation-upstream", "up", object{"uri": a.URIs()})
		b.SetPolicy("federate", "^x$", "exchanges", object{"federation-upstream": "up"})
		b.AwaitFederation(1)
		a.Publish("x", "key", "a")
		a.DeclareQueue("q", nil)
		a.SetParameter("federation-upstream", "up", object{"uri": b.URIs()})
		a.SetPolicy("federate", "^q$", "queues", object{"federation-upstream": "up"})
		if h := receive(t, consume(t, a, 0), 1)[0].Headers; h["x-original-exchange"] != "x" || h["x-original-routing-key"] != "key" {
			t.Errorf("got the headers %v", h)
		}
	})
}

// Shovels with the same name use buffer queues with the same name in every cluster, so federation would
// connect those queues.
func TestShovelBufferNotFederated(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		setShovel := func(c *linktest.Cluster, uri, state string) {
			c.SetParameter("shovel", "s", object{"src-uri": "amqp://", "src-exchange": "x", "src-exchange-key": "#", "dest-uri": uri, "dest-queue": "out"})
			c.AwaitShovel("s", state)
		}
		up.DeclareExchange("x", "topic")
		down.DeclareExchange("x", "topic")
		setShovel(up, "amqp:///missing", "terminated")
		setShovel(down, "amqp://", "running")
		federate(down, up, object{})
		down.SetPolicy("federate", `^(?!amq\.)`, "all", object{"federation-upstream-set": "all"})
		awaitRelayBindings(up, "#")
		up.Publish("x", "k", linktest.Numbered(10)...)
		<-time.After(10 * time.Second)
		setShovel(up, "amqp://", "running")
		<-time.After(10 * time.Second)
		if a, b := up.Ready("out"), down.Ready("out"); a != 10 || b != 10 {
			t.Errorf("of 10 messages, the upstream's shovel has forwarded %d, and the downstream's %d", a, b)
		}
	})
}
