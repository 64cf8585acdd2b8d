package shovel_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node/settings"
	"warren/test/sim/linktest"
)

type object = linktest.Object

// localShovel returns the definition of a shovel within one cluster.
func localShovel(keys object) object {
	keys["src-uri"], keys["dest-uri"] = "amqp://", "amqp://"
	return keys
}

func withSingleNode(t *testing.T, test func(t *testing.T, c *linktest.Cluster)) {
	linktest.Run(t, []int{1}, func(t *testing.T, c []*linktest.Cluster) { test(t, c[0]) })
}

func expectBodies(t *testing.T, got []amqp091.Delivery, want ...string) {
	t.Helper()
	if bodies := linktest.Bodies(got); !slices.Equal(bodies, want) {
		t.Errorf("got %q, want %q", bodies, want)
	}
}

func awaitShovelDeleted(c *linktest.Cluster) {
	c.Await("the shovel to delete itself", func() bool {
		status, _ := c.Request(http.MethodGet, "/api/parameters/shovel/%2F/s", nil)
		return status == http.StatusNotFound
	})
}

func awaitTerminationReason(c *linktest.Cluster, text string) {
	c.Await("the reason "+text, func() bool { return strings.Contains(fmt.Sprint(c.AwaitShovel("s", "terminated")["reason"]), text) })
}

func TestMessageTransform(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		for _, queue := range []string{"in", "out", "copy"} {
			c.DeclareQueue(queue, nil)
			c.Bind(queue, queue, "amq.direct")
		}
		c.With(func(ch *amqp091.Channel) error {
			return ch.Publish("amq.direct", "in", false, false, amqp091.Publishing{UserId: "guest", Headers: amqp091.Table{"CC": []any{"copy"}}})
		})
		c.SetParameter("shovel", "s", localShovel(object{
			"src-queue": "in", "dest-exchange-key": "out", "dest-publish-properties": object{"app_id": "app"},
			"dest-add-forward-headers": true, "dest-add-timestamp-header": true,
		}))
		d := c.Drain("out", 1)[0]
		entry := d.Headers["x-shovelled"].([]any)[0].(amqp091.Table)
		stamp, _ := d.Headers["x-shovelled-timestamp"].(int64)
		if d.Exchange != "amq.direct" || d.AppId != "app" || d.UserId != "guest" || entry["src-queue"] != "in" || time.Since(time.Unix(stamp, 0)) > time.Minute {
			t.Errorf("delivery: %+v", d)
		}
		if n := c.Ready("copy"); n != 1 {
			t.Errorf("the queue in CC has %d messages, want only the publisher's copy", n)
		}
	})
}

func TestRejectedMessageStaysInSource(t *testing.T) {
	smallMessages := func(cluster int, cfg *settings.Config) {
		if cluster == 1 {
			cfg.MaxMessageBytes = 100
		}
	}
	linktest.RunWith(t, []int{1, 1}, smallMessages, func(t *testing.T, c []*linktest.Cluster) {
		large := strings.Repeat("x", 101)
		c[0].DeclareQueue("in", amqp091.Table{"x-delivery-limit": 1})
		c[0].Publish("", "in", "a", "b", large, "c")
		c[0].SetParameter("shovel", "s", object{"src-uri": "amqp://", "src-queue": "in", "dest-uri": c[1].URIs(), "dest-queue": "out", "reconnect-delay": 1})
		<-time.After(5 * time.Second)
		awaitTerminationReason(c[0], "the destination refused a message: PRECONDITION_FAILED - message size 101")
		c[0].ClearParameter("shovel", "s")
		expectBodies(t, c[0].Drain("in", 2), large, "c")
		expectBodies(t, c[1].Drain("out", 2), "a", "b")
	})
}

func TestDeletedDestinationQueueLosesNothing(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.SetParameter("shovel", "s", localShovel(object{"src-queue": "in", "dest-queue": "out"}))
		c.AwaitShovel("s", "running")
		c.Do(http.MethodDelete, "/api/queues/%2F/out", nil, nil)
		c.Publish("", "in", linktest.Numbered(20)...)
		awaitTerminationReason(c, `the queue "out" does not exist`)
		expectBodies(t, c.Drain("out", 20), linktest.Numbered(20)...)
	})
}

func TestExchangeSourceBufferLifecycle(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		setShovel := func(key, destination string) {
			c.SetParameter("shovel", "s", object{
				"src-uri": "amqp://", "src-exchange": "amq.direct", "src-exchange-key": key, "dest-uri": destination, "dest-queue": "out",
			})
		}
		setShovel("old", "amqp:///missing")
		awaitTerminationReason(c, "cannot connect to the destination")
		c.Publish("amq.direct", "old", "backlog")
		setShovel("new", "amqp://")
		c.AwaitShovel("s", "running")
		c.Publish("amq.direct", "old", "unbound")
		c.Publish("amq.direct", "new", "bound")
		expectBodies(t, c.Drain("out", 2), "backlog", "bound")

		c.ClearParameter("shovel", "s")
		c.Await("the shovel's queue to be deleted", func() bool {
			var queues []object
			c.Do(http.MethodGet, "/api/queues", nil, &queues)
			return len(queues) == 1
		})
	})
}

func TestQueueLengthCountsOnlyInitialMessages(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.DeclareQueue("in", nil)
		c.Publish("", "in", "a", "b", "c")
		c.SetParameter("shovel", "s", localShovel(object{"src-queue": "in", "dest-queue": "in", "src-delete-after": "queue-length"}))
		awaitShovelDeleted(c)
		expectBodies(t, c.Drain("in", 3), "a", "b", "c")
	})
}

func TestDeadlineSurvivesRestarts(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		start := time.Now()
		c.SetParameter("shovel", "s", localShovel(object{"src-queue": "missing", "src-predeclared": true, "src-delete-after-duration": 60}))
		awaitTerminationReason(c, "no queue 'missing'")
		<-time.After(59*time.Second - time.Since(start))
		c.Do(http.MethodGet, "/api/parameters/shovel/%2F/s", nil, nil)
		awaitShovelDeleted(c)
	})
}

func TestRemainingCountSurvivesFailover(t *testing.T) {
	linktest.Run(t, []int{3}, func(t *testing.T, clusters []*linktest.Cluster) {
		c, bodies := clusters[0], linktest.Numbered(15)
		c.DeclareQueue("in", nil)
		c.Publish("", "in", bodies[:6]...)
		c.SetParameter("shovel", "s", localShovel(object{"src-queue": "in", "dest-queue": "out", "src-delete-after": 10}))
		c.AwaitReady("out", 6)
		<-time.After(2 * time.Second) // the count is stored once a second
		host := c.NodeNamed(c.AwaitShovel("s", "running")["node"].(string))
		if c.Node(c.Via) == host {
			c.Via++
		}
		c.Kill(host)
		c.Publish("", "in", bodies[6:]...)
		awaitShovelDeleted(c)
		expectBodies(t, c.Drain("out", 10), bodies[:10]...)
		expectBodies(t, c.Drain("in", 5), bodies[10:]...)
	})
}
