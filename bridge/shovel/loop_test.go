package shovel_test

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/sim/linktest"
)

func TestSelfLoopDetected(t *testing.T) {
	for name, keys := range map[string]object{
		"exchange":                  {"src-exchange": "amq.fanout"},
		"stream":                    {"src-queue": "in", "dest-queue": "in"},
		"exchange with another key": {"src-exchange": "amq.fanout", "dest-exchange-key": "copy"},
		"stream through a binding":  {"src-queue": "in", "dest-exchange": "amq.fanout"},
		"stream through its name":   {"src-queue": "in", "dest-exchange": "", "dest-exchange-key": "in"},
	} {
		t.Run(name, func(t *testing.T) {
			linktest.Run(t, []int{1, 1}, func(t *testing.T, clusters []*linktest.Cluster) {
				c, sameNameCluster := clusters[0], clusters[1]
				for _, cluster := range clusters {
					cluster.Do(http.MethodPut, "/api/cluster-name", object{"name": "same"}, nil)
					cluster.DeclareQueue("in", amqp091.Table{"x-queue-type": "stream"})
					cluster.Bind("in", "", "amq.fanout")
				}
				keys["src-uri"], keys["dest-uri"] = "amqp://", sameNameCluster.URIs()
				c.SetParameter("shovel", "s", keys)
				c.AwaitShovel("s", "running")
				c.Publish("amq.fanout", "", "copied")
				sameNameCluster.AwaitReady("in", 1)

				keys["dest-uri"] = c.URIs()
				c.SetParameter("shovel", "s", keys)
				c.Await("the edit to take effect", func() bool { return strings.Contains(fmt.Sprint(c.Shovels()[0]["dest_uri"]), hostOf(c)) })
				c.Publish("amq.fanout", "", "looped")
				awaitTerminationReason(c, "its own source")
			})
		})
	}
}

func TestRepublishWithOtherKeyIsNotLoop(t *testing.T) {
	for name, keys := range map[string]object{
		"exchange": {"src-exchange": "amq.direct", "src-exchange-key": "in"},
		"stream":   {"src-queue": "in", "dest-exchange": "amq.direct"},
	} {
		t.Run(name, func(t *testing.T) {
			withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
				c.DeclareQueue("in", amqp091.Table{"x-queue-type": "stream"})
				c.DeclareQueue("out", nil)
				c.Bind("in", "in", "amq.direct")
				c.Bind("out", "out", "amq.direct")
				keys["src-uri"], keys["dest-uri"], keys["dest-exchange-key"] = "amqp://", c.URIs(), "out"
				c.SetParameter("shovel", "s", keys)
				c.AwaitShovel("s", "running")
				c.Publish("amq.direct", "in", "a")
				expectBodies(t, c.Drain("out", 1), "a")
			})
		})
	}
}

func hostOf(c *linktest.Cluster) string {
	_, host, _ := strings.Cut(c.URIs()[0], "@")
	host, _, _ = strings.Cut(host, ":")
	return host + ":"
}

// declareRoutes declares the stream "in", and exchanges that lead to it in different ways.
func declareRoutes(c *linktest.Cluster) {
	c.DeclareQueue("in", amqp091.Table{"x-queue-type": "stream"})
	c.DeclareQueue("out", nil)
	c.Bind("in", "", "amq.fanout")
	c.Bind("in", "copy.*", "amq.topic")
	c.Bind("in", "copy", "amq.direct")
	c.Bind("out", "in", "amq.direct")
	c.DeclareExchange("front", "fanout")
	c.With(func(ch *amqp091.Channel) error {
		return errors.Join(ch.QueueBind("in", "", "amq.headers", false, amqp091.Table{"x-match": "all"}),
			ch.QueueBind("in", "in", "amq.match", false, amqp091.Table{"absent": "header"}), ch.QueueBind("out", "", "amq.match", false, nil),
			ch.ExchangeBind("amq.fanout", "", "front", false, nil))
	})
}

func TestLoopDetectedOnAnyRoute(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		declareRoutes(c)
		c.Publish("", "in", "a")
		for name, keys := range map[string]object{
			"pattern": {"dest-exchange": "amq.topic", "dest-exchange-key": "copy.a"},
			"headers": {"dest-exchange": "amq.headers", "dest-exchange-key": "other"},
			"chain":   {"dest-exchange": "front"},
			"name":    {"dest-queue": "in"},
		} {
			keys["src-queue"], keys["src-consumer-args"] = "in", object{"x-stream-offset": "first"}
			c.SetParameter("shovel", name, localShovel(keys))
			c.Await("the termination of "+name, func() bool {
				if n := c.Ready("in"); n > 1 {
					t.Fatalf("%s: the stream has %d messages", name, n)
				}
				return slices.ContainsFunc(c.Shovels(), func(s object) bool {
					return s["name"] == name && strings.Contains(fmt.Sprint(s["reason"]), "its own source")
				})
			})
		}
	})
}

func TestUnmatchedBindingIsNotLoop(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		declareRoutes(c)
		c.Publish("", "in", "a")
		for _, exchange := range []string{"amq.direct", "amq.match"} {
			c.SetParameter("shovel", exchange, object{
				"src-uri": "amqp://", "src-queue": "in", "src-consumer-args": object{"x-stream-offset": "first"},
				"dest-uri": c.URIs(), "dest-exchange": exchange,
			})
			expectBodies(t, c.Drain("out", 1), "a")
		}
	})
}

func TestRandomExchangeIsNotLoop(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		declareRoutes(c)
		c.DeclareExchange("random", "x-random")
		c.Bind("in", "", "random")
		c.Bind("out", "", "random")
		c.Publish("", "in", linktest.Numbered(20)...)
		c.SetParameter("shovel", "s", localShovel(object{
			"src-queue": "in", "src-consumer-args": object{"x-stream-offset": "first"}, "dest-exchange": "random", "reconnect-delay": 0,
		}))
		c.Drain("out", 20)
	})
}

func TestMessagesHeldByLoopForwardedAfterEdit(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.SetParameter("shovel", "s", localShovel(object{"src-exchange": "amq.fanout"}))
		c.AwaitShovel("s", "running")
		c.Publish("amq.fanout", "", "a", "b")
		awaitTerminationReason(c, "its own source")
		c.SetParameter("shovel", "s", localShovel(object{"src-exchange": "amq.fanout", "dest-queue": "out"}))
		c.Await("the edit to take effect", func() bool { return c.AwaitShovel("s", "running")["dest_queue"] == "out" })
		expectBodies(t, c.Drain("out", 2), "a", "b")
	})
}
