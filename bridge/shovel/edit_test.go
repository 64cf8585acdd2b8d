package shovel_test

import (
	"net/http"
	"testing"
	"time"

	"warren/test/sim/linktest"
)

// startBufferingShovel creates a shovel from amq.fanout to a missing vhost, and returns its buffer's name.
func startBufferingShovel(c *linktest.Cluster) string {
	c.SetParameter("shovel", "s", object{"src-uri": "amqp://", "src-exchange": "amq.fanout", "dest-uri": "amqp:///missing", "dest-queue": "out"})
	awaitTerminationReason(c, "cannot connect to the destination")
	var queues []struct{ Name string }
	c.Do(http.MethodGet, "/api/queues", nil, &queues)
	return queues[0].Name
}

func TestEditToQueueNeedsNoExchangePermission(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.Do(http.MethodPut, "/api/users/reader", object{"password": "p", "tags": ""}, nil)
		c.Do(http.MethodPut, "/api/permissions/%2F/reader", object{"configure": "^in$", "write": "^$", "read": "^in$"}, nil)
		startBufferingShovel(c)
		c.DeclareQueue("in", nil)
		c.Publish("", "in", "a")
		c.SetParameter("shovel", "s", object{"src-uri": "amqp://reader:p@", "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "out"})
		expectBodies(t, c.Drain("out", 1), "a")
	})
}

func TestQueueLengthIncludesUnackedOfOldConnection(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		queue, oldChannel := startBufferingShovel(c), c.Channel()
		c.Publish("amq.fanout", "", "a", "b")
		if _, err := oldChannel.Consume(queue, "", false, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
		c.AwaitReady(queue, 0)
		c.SetParameter("shovel", "s", localShovel(object{"src-exchange": "amq.fanout", "dest-queue": "out", "src-delete-after": "queue-length"}))
		<-time.After(3 * time.Second)
		oldChannel.Close()
		awaitShovelDeleted(c)
		expectBodies(t, c.Drain("out", 0), "a", "b")
	})
}

// A restore creates the original cluster's queues and shovels in a cluster that has another ID.
func TestRestoredShovelFindsBuffer(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		queue, restored := startBufferingShovel(c[0]), c[1]
		restored.DeclareQueue(queue, nil)
		restored.Publish("", queue, "backlog")
		restored.SetParameter("shovel", "s", localShovel(object{"src-exchange": "amq.fanout", "dest-queue": "out"}))
		expectBodies(t, restored.Drain("out", 1), "backlog")
	})
}

func TestQueueLengthWaitsForDelayedMessages(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.SetPolicy("retry", "^shovel", "queues", object{"delayed-retry-type": "all", "delayed-retry-min": 20_000})
		startBufferingShovel(c)
		c.Publish("amq.fanout", "", "a", "b")
		c.SetParameter("shovel", "s", localShovel(object{"src-exchange": "amq.fanout", "dest-exchange": "late", "src-delete-after": "queue-length"}))
		<-time.After(10 * time.Second) // the missing exchange makes the shovel requeue both messages
		c.DeclareQueue("out", nil)
		c.DeclareExchange("late", "fanout")
		c.Bind("out", "", "late")
		awaitShovelDeleted(c)
		expectBodies(t, c.Drain("out", 0), "a", "b")
	})
}

func TestRetireRetriesKeepAutoDeleteSource(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		queue, oldChannel := startBufferingShovel(c), c.Channel()
		if _, err := oldChannel.Consume(queue, "", false, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Channel().QueueDeclare("in", true, true, false, false, nil); err != nil {
			t.Fatal(err)
		}
		c.SetPolicy("limit", "^out$", "queues", object{"max-length": 1, "overflow": "reject-publish"})
		c.Publish("", "in", "a", "b")
		c.SetParameter("shovel", "s", localShovel(object{"src-queue": "in", "dest-queue": "out"}))
		<-time.After(30 * time.Second)
		oldChannel.Close()
		<-time.After(2 * time.Minute)
		c.Do(http.MethodDelete, "/api/policies/%2F/limit", nil, nil)
		expectBodies(t, c.Drain("out", 2), "a", "b")

		c.ClearParameter("shovel", "s")
		c.Await("the source queue to be deleted with the shovel", func() bool {
			status, _ := c.Request(http.MethodGet, "/api/queues/%2F/in", nil)
			return status == http.StatusNotFound
		})
	})
}
