package shovel_test

import (
	"net/http"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/sim/linktest"
)

func TestStreamNewerThanShovelReadFromStart(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.SetParameter("shovel", "s", localShovel(object{"src-queue": "in", "src-predeclared": true, "dest-queue": "out"}))
		c.AwaitShovel("s", "terminated")
		c.DeclareQueue("in", amqp091.Table{"x-queue-type": "stream"})
		c.Publish("", "in", "early")
		c.AwaitShovel("s", "running")
		c.Publish("", "in", "late")
		expectBodies(t, c.Drain("out", 2), "early", "late")
	})
}

func TestEnablingOffsetTrackingSkipsHistory(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.DeclareQueue("in", amqp091.Table{"x-queue-type": "stream"})
		c.Publish("", "in", "history")
		c.SetParameter("shovel", "s", localShovel(object{
			"src-queue": "in", "src-consumer-args": object{"x-stream-automatic-offset-tracking": false}, "dest-queue": "untracked",
		}))
		c.AwaitShovel("s", "running")
		c.SetParameter("shovel", "s", localShovel(object{"src-queue": "in", "dest-queue": "out"}))
		c.Await("the edit to take effect", func() bool { return c.AwaitShovel("s", "running")["dest_queue"] == "out" })
		c.Publish("", "in", "new")
		expectBodies(t, c.Drain("out", 1), "new")
	})
}

func TestTagTrackedStartStoredWhileDestinationDown(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		forwardTo := func(uri string) {
			c.SetParameter("shovel", "s", object{
				"src-uri": "amqp://", "src-queue": "in", "src-consumer-name": "tag",
				"src-consumer-args": object{"x-stream-automatic-offset-tracking": true}, "dest-uri": uri, "dest-queue": "out",
			})
		}
		c.DeclareQueue("in", amqp091.Table{"x-queue-type": "stream"})
		c.Publish("", "in", "history")
		forwardTo("amqp:///missing")
		awaitTerminationReason(c, "cannot connect to the destination")
		c.Publish("", "in", "meanwhile")
		forwardTo("amqp://")
		c.AwaitShovel("s", "running")
		expectBodies(t, c.Drain("out", 1), "meanwhile")
	})
}

func TestReadOnlyUserReadsStreamWithFormerBuffer(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, clusters []*linktest.Cluster) {
		c, oldSource := clusters[0], clusters[1]
		startBufferingFrom(c, oldSource.URIs())
		c.Cut(oldSource)
		c.Do(http.MethodPut, "/api/users/reader", object{"password": "p", "tags": ""}, nil)
		c.Do(http.MethodPut, "/api/permissions/%2F/reader", object{"configure": "^$", "write": "^$", "read": "^in$"}, nil)
		c.DeclareQueue("in", amqp091.Table{"x-queue-type": "stream"})
		c.DeclareQueue("out", nil)
		c.Publish("", "in", "a")
		c.SetParameter("shovel", "s", object{
			"src-uri": "amqp://reader:p@", "src-queue": "in", "src-consumer-args": object{"x-stream-offset": "first"},
			"dest-uri": "amqp://", "dest-queue": "out",
		})
		expectBodies(t, c.Drain("out", 1), "a")
	})
}
