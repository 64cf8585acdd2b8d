package shovel_test

import (
	"net/http"
	"testing"

	"warren/bridge/pump"
	"warren/test/sim/linktest"
)

func limitQueues(c *linktest.Cluster, maxQueues int) {
	c.Do(http.MethodPut, "/api/vhost-limits/%2F/max-queues", object{"value": maxQueues}, nil)
}

func TestBacklogForwardedWhenQueueLimitAllowsLock(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		limitQueues(c, 3)
		c.DeclareQueue("in", nil)
		c.DeclareQueue("out", nil)
		startBufferingFrom(c, "amqp://")
		c.Publish("amq.direct", "old", "backlog")
		c.SetParameter("shovel", "s", localShovel(object{"src-queue": "in", "dest-queue": "out"}))
		c.AwaitShovel("s", "running")
		limitQueues(c, 4)
		expectBodies(t, c.Drain("out", 1), "backlog")
	})
}

// RabbitMQ counts a closed channel towards the delivery limit, but not a nack.
func TestPumpRequeuesAtTheQueueLimit(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		limitQueues(c, 1)
		c.DeclareQueue("buffer", nil)
		c.Publish("", "buffer", "a")
		source, delayed := connectWithDelay(t, c, basicNack)
		destination, _ := connectWithDelay(t, c, basicNack)
		_ = pump.Run(t.Context(), fixedConnHost{}, &pump.Ends{Source: source, Destination: destination},
			pump.Config{Queue: "buffer", Buffer: true, ToQueue: "missing", AtLeastOnce: true})
		delayed.flushDelayed(t) // fails if the pump has sent no nack
	})
}

func TestUnreadableBacklogDoesNotBlockSource(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.Do(http.MethodPut, "/api/users/former", object{"password": "p", "tags": ""}, nil)
		c.Do(http.MethodPut, "/api/permissions/%2F/former", object{"configure": ".*", "write": ".*", "read": "^amq"}, nil)
		startBufferingFrom(c, "amqp://former:p@/%2F")
		c.Publish("amq.direct", "old", "backlog")
		c.DeclareQueue("in", nil)
		c.Publish("", "in", "new")
		c.SetParameter("shovel", "s", object{"src-uri": c.URIs(), "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "out"})
		expectBodies(t, c.Drain("out", 1), "new")
	})
}
