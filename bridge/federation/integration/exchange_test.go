package integration

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/sim/linktest"
)

type object = linktest.Object

// federate federates the exchanges or queues that are named x or q.
func federate(down, up *linktest.Cluster, settings object) {
	settings["uri"], settings["reconnect-delay"] = up.URIs(), 1
	down.SetParameter("federation-upstream", "up", settings)
	down.SetPolicy("federate", "^[xq]$", "all", object{"federation-upstream-set": "all"})
}

// bindOutQueue binds the queue "out" to the topic exchange x.
func bindOutQueue(c *linktest.Cluster, key string) {
	c.DeclareExchange("x", "topic")
	c.DeclareQueue("out", nil)
	c.Bind("out", key, "x")
}

func clusterName(c *linktest.Cluster) string {
	conn := c.Connect()
	defer conn.Close()
	return conn.Properties["cluster_name"].(string)
}

// awaitRelayBindings waits until the keys of the bindings from x to relays are the given ones.
func awaitRelayBindings(c *linktest.Cluster, want ...string) {
	c.Await(fmt.Sprintf("the bindings %q", want), func() bool {
		var bindings []object
		c.Do(http.MethodGet, "/api/exchanges/%2F/x/bindings/source", nil, &bindings)
		var keys []string
		for _, b := range bindings {
			if strings.HasPrefix(b["destination"].(string), "federation: ") {
				keys = append(keys, b["routing_key"].(string))
			}
		}
		slices.Sort(keys)
		return slices.Equal(keys, want)
	})
}

func hasExchange(c *linktest.Cluster, name string) bool {
	status, _ := c.Request(http.MethodGet, "/api/exchanges/%2F/"+url.PathEscape(name), nil)
	return status == http.StatusOK
}

func receivedFrom(d amqp091.Delivery) []any {
	entries, _ := d.Headers["x-received-from"].([]any)
	return entries
}

func TestExchangeLinkLifecycle(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		queue := "federation: x -> " + clusterName(down)
		bindOutQueue(down, "a")
		federate(down, up, object{})
		down.AwaitFederation(1)
		down.Bind("out", "b", "x")
		down.With(func(ch *amqp091.Channel) error { return ch.QueueUnbind("out", "a", "x", nil) })
		awaitRelayBindings(up, "b")

		up.Publish("x", "a", "unwanted")
		up.With(func(ch *amqp091.Channel) error {
			return ch.Publish("x", "b", false, false, amqp091.Publishing{UserId: "guest"})
		})
		got := down.Drain("out", 1)
		want := []any{amqp091.Table{"uri": strings.Replace(up.URIs()[0], "guest:guest@", "", 1), "exchange": "x", "redelivered": false, "cluster-name": clusterName(up), "vhost": "/"}}
		if d := got[0]; len(got) != 1 || d.Exchange != "x" || d.RoutingKey != "b" || d.UserId != "" || fmt.Sprint(receivedFrom(d)) != fmt.Sprint(want) {
			t.Errorf("got %+v, want one message from %v", got, want)
		}

		up.With(func(ch *amqp091.Channel) error { return ch.ExchangeDelete("x", false, false) })
		up.DeclareExchange("x", "topic")
		awaitRelayBindings(up, "b")

		down.Do(http.MethodDelete, "/api/policies/%2F/federate", nil, nil)
		up.Await("the link's resources to be deleted", func() bool {
			return up.Ready(queue) == -1 && !hasExchange(up, queue+" A") && !hasExchange(up, queue+" B")
		})
	})
}

func TestUpstreamRenameKeepsBacklog(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		bindOutQueue(down, "#")
		federate(down, up, object{})
		down.AwaitFederation(1)
		down.SetPolicy("federate", "^x$", "all", object{"federation-upstream": "up"})
		down.SetParameter("federation-upstream", "renamed", object{"uri": strings.Replace(up.URIs()[0], ":guest@", ":wrong@", 1)})
		down.SetPolicy("federate", "^x$", "all", object{"federation-upstream": "renamed"})
		down.AwaitFederation(0)
		<-time.After(10 * time.Second)
		up.Publish("x", "k", "kept")
		down.SetParameter("federation-upstream", "renamed", object{"uri": up.URIs()})
		down.AwaitReady("out", 1)
	})
}

// All three clusters have the default name, and max-hops would let a message travel around the ring twice.
func TestRingDeliversOncePerCluster(t *testing.T) {
	linktest.Run(t, []int{1, 1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		federateRing := func(maxHops int, relayKeys ...[]string) {
			for i := range c {
				federate(c[i], c[(i+2)%3], object{"max-hops": maxHops})
			}
			<-time.After(10 * time.Second)
			for i := range c {
				awaitRelayBindings(c[i], relayKeys[i]...)
			}
		}
		expectCounts := func(counts ...int) {
			t.Helper()
			<-time.After(5 * time.Second)
			for i, want := range counts {
				if got := c[i].Drain("out", want); len(got) != want || want > 0 && len(receivedFrom(got[0])) != i {
					t.Errorf("cluster %d has %+v, want %d messages", i, got, want)
				}
			}
		}
		bindOutQueue(c[0], "#")
		bindOutQueue(c[1], "*")
		bindOutQueue(c[2], "far.#")
		federateRing(5, []string{"*", "far.#"}, []string{"#", "far.#"}, []string{"#", "*"})
		c[0].Publish("x", "far", "for all")
		expectCounts(1, 1, 1)
		c[0].Publish("x", "far.away", "passes the second cluster")
		expectCounts(1, 0, 1)

		federateRing(1, []string{"*"}, []string{"far.#"}, []string{"#"})
		c[0].Publish("x", "far", "one hop")
		expectCounts(1, 1, 0)
	})
}

// publishWhile publishes numbered messages to x, one per interval, while disturb runs. It returns their count.
func publishWhile(t *testing.T, c *linktest.Cluster, interval time.Duration, action func()) (count int) {
	ch, done := c.Channel(), make(chan struct{})
	var publisher sync.WaitGroup
	publisher.Go(func() {
		for ; ; count++ {
			select {
			case <-done:
				return
			case <-time.After(interval):
			}
			if err := ch.Publish("x", "k", false, false, amqp091.Publishing{Body: []byte(fmt.Sprint(count))}); err != nil {
				t.Error(err)
				return
			}
		}
	})
	defer publisher.Wait()
	defer close(done)
	action()
	return
}

func expectEachOnce(t *testing.T, c *linktest.Cluster, count int) {
	t.Helper()
	c.Await("all messages to arrive", func() bool { return c.Ready("out") >= count })
	<-time.After(5 * time.Second)
	if got := c.Ready("out"); got != count {
		t.Errorf("%d messages arrived, want %d", got, count)
	}
}

func TestExchangeLinkFailoverExactlyOnce(t *testing.T) {
	linktest.Run(t, []int{1, 3}, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		queue := "federation: x -> " + clusterName(down)
		bindOutQueue(down, "k")
		federate(down, up, object{})
		down.AwaitFederation(1)
		count := publishWhile(t, up, 100*time.Millisecond, func() {
			host := down.NodeNamed(down.FederationLinks()[0]["node"].(string))
			if down.Node(down.Via) == host {
				down.Via++
			}
			repair := down.Stall(up) // messages arrive, and their acknowledgements are lost
			<-time.After(time.Second)
			down.Kill(host)
			down.Reset(up)
			repair()
			up.Await("relay A to replace relay B", func() bool { return hasExchange(up, queue+" A") && !hasExchange(up, queue+" B") })
		})
		expectEachOnce(t, down, count)
	})
}

// The upstream refuses the first binding, so every run stops while its relay is incomplete.
func TestOldRelayKeptUntilNewIsComplete(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		const key, invalidKey = "a.longer.key", "#.#.#"
		up, down := c[0], c[1]
		up.DeclareExchange("x", "topic")
		down.DeclareExchange("x", "direct")
		down.DeclareQueue("out", nil)
		down.Bind("out", key, "x")
		federate(down, up, object{})
		down.AwaitFederation(1)
		down.Bind("out", invalidKey, "x")
		down.AwaitFederation(0)
		for range 10 {
			<-time.After(time.Second)
			up.Publish("x", key, "m")
		}
		down.With(func(ch *amqp091.Channel) error { return ch.QueueUnbind("out", invalidKey, "x", nil) })
		expectEachOnce(t, down, 10)
		awaitRelayBindings(up, key)
	})
}

func TestRelayDropsLoopsAndExcessHops(t *testing.T) {
	linktest.Run(t, []int{1}, func(t *testing.T, c []*linktest.Cluster) {
		hop := func(cluster, vhost string) any { return amqp091.Table{"cluster-name": cluster, "vhost": vhost} }
		paths := []any{"no array", []any{hop("down", "other")}, []any{hop("down", "/")}, []any{hop("a", "/"), hop("b", "/")}}
		c[0].DeclareQueue("out", nil)
		for maxHops, want := range map[int][]string{2: {"0", "1"}, 3: {"0", "1", "3"}} {
			c[0].With(func(ch *amqp091.Channel) error {
				args := amqp091.Table{"x-max-hops": maxHops, "x-downstream-name": "down", "x-downstream-vhost": "/"}
				err := errors.Join(ch.ExchangeDelete("x", false, false),
					ch.ExchangeDeclare("x", "x-federation-upstream", true, false, false, false, args), ch.QueueBind("out", "", "x", false, nil), ch.Tx())
				for i, path := range paths {
					m := amqp091.Publishing{Headers: amqp091.Table{"x-received-from": path}, Body: []byte(fmt.Sprint(i))}
					err = errors.Join(err, ch.Publish("x", "k", false, false, m))
				}
				return errors.Join(err, ch.TxCommit())
			})
			if got := linktest.Bodies(c[0].Drain("out", 0)); !slices.Equal(got, want) {
				t.Errorf("with %d hops got %q, want %q", maxHops, got, want)
			}
		}
	})
}
