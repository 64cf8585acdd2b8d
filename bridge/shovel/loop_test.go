package shovel_test

import (
	"net/http"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/sim/linktest"
)

func TestAShovelDoesNotCopyIntoItsOwnSource(t *testing.T) {
	for name, keys := range map[string]object{
		"exchange":                  {"src-exchange": "amq.fanout"},
		"stream":                    {"src-queue": "in", "dest-queue": "in"},
		"exchange with another key": {"src-exchange": "amq.fanout", "dest-exchange-key": "copy"},
		"stream through a binding":  {"src-queue": "in", "dest-exchange": "amq.fanout"},
		"stream through its name":   {"src-queue": "in", "dest-exchange": "", "dest-exchange-key": "in"},
	} {
		t.Run(name, func(t *testing.T) {
			linktest.Run(t, []int{1, 1}, func(t *testing.T, clusters []*linktest.Cluster) {
				c, namesake := clusters[0], clusters[1]
				for _, each := range clusters {
					each.Do(http.MethodPut, "/api/cluster-name", object{"name": "same"}, nil)
					each.DeclareQueue("in", amqp091.Table{"x-queue-type": "stream"})
					each.Bind("in", "", "amq.fanout")
				}
				keys["src-uri"], keys["dest-uri"] = "amqp://", namesake.URIs()
				c.SetParameter("shovel", "s", keys)
				c.AwaitShovel("s", "running")
				c.Publish("amq.fanout", "", "copied")
				namesake.AwaitReady("in", 1)

				keys["dest-uri"] = c.URIs()
				c.SetParameter("shovel", "s", keys)
				awaitReason(c, "its own source")
			})
		})
	}
}

func TestAShovelMayRepublishUnderAKeyThatItDoesNotRead(t *testing.T) {
	for name, keys := range map[string]object{
		"exchange": {"src-exchange": "amq.direct", "src-exchange-key": "in"},
		"stream":   {"src-queue": "in", "dest-exchange": "amq.direct"},
	} {
		t.Run(name, func(t *testing.T) {
			onNode(t, func(t *testing.T, c *linktest.Cluster) {
				c.DeclareQueue("in", amqp091.Table{"x-queue-type": "stream"})
				c.DeclareQueue("out", nil)
				c.Bind("in", "in", "amq.direct")
				c.Bind("out", "out", "amq.direct")
				keys["src-uri"], keys["dest-uri"], keys["dest-exchange-key"] = "amqp://", c.URIs(), "out"
				c.SetParameter("shovel", "s", keys)
				c.AwaitShovel("s", "running")
				c.Publish("amq.direct", "in", "a")
				expect(t, c.Drain("out", 1), "a")
			})
		})
	}
}
