package shovel_test

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/management/backup"
	"warren/management/definitions"
	"warren/test/sim/linktest"
)

// bufferNames returns the names of the queues that shovels have declared.
func bufferNames(c *linktest.Cluster) (names []string) {
	var queues []struct{ Name string }
	c.Do(http.MethodGet, "/api/queues", nil, &queues)
	for _, q := range queues {
		if strings.HasPrefix(q.Name, "shovel: ") && !strings.HasSuffix(q.Name, " lock") {
			names = append(names, q.Name)
		}
	}
	return names
}

func awaitNoBuffer(c *linktest.Cluster) {
	c.Await("the shovel's queue to be deleted", func() bool { return len(bufferNames(c)) == 0 })
}

// startBufferingFrom creates a shovel from amq.direct with the key "old", whose destination is down.
func startBufferingFrom(c *linktest.Cluster, source any) {
	c.SetParameter("shovel", "s", object{"src-uri": source, "src-exchange": "amq.direct", "src-exchange-key": "old", "dest-uri": "amqp:///missing"})
	awaitTerminationReason(c, "cannot connect to the destination")
}

func setForwardingShovel(c *linktest.Cluster, source any, key string) {
	c.SetParameter("shovel", "s", object{"src-uri": source, "src-exchange": "amq.direct", "src-exchange-key": key, "dest-uri": "amqp://", "dest-queue": "out"})
}

func TestEditToQueueForwardsBacklog(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		startBufferingFrom(c, "amqp://")
		c.Publish("amq.direct", "old", "backlog")
		c.DeclareQueue("in", nil)
		c.Publish("", "in", "new")
		c.SetParameter("shovel", "s", localShovel(object{"src-queue": "in", "dest-queue": "out"}))
		expectBodies(t, c.Drain("out", 2), "backlog", "new")
		awaitNoBuffer(c)
	})
}

func TestURIEditForwardsBacklogWhenOldBrokerReturns(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, clusters []*linktest.Cluster) {
		c, oldSource := clusters[0], clusters[1]
		startBufferingFrom(c, oldSource.URIs())
		oldSource.Publish("amq.direct", "old", "backlog")
		repair := c.Cut(oldSource)
		setForwardingShovel(c, "amqp://", "old")
		c.AwaitShovel("s", "running")
		c.Publish("amq.direct", "old", "new")
		expectBodies(t, c.Drain("out", 1), "new")
		repair()
		expectBodies(t, c.Drain("out", 1), "backlog")
		awaitNoBuffer(oldSource)
	})
}

func TestEditToOtherSourceAddressKeepsBinding(t *testing.T) {
	linktest.Run(t, []int{1, 3}, func(t *testing.T, clusters []*linktest.Cluster) {
		c, source := clusters[0], clusters[1]
		startBufferingFrom(c, source.URIs()[0])
		source.Publish("amq.direct", "old", "backlog")
		setForwardingShovel(c, source.URIs()[1], "old")
		for range 20 {
			source.Publish("amq.direct", "old", "new")
			<-time.After(300 * time.Millisecond)
		}
		c.AwaitReady("out", 21)
	})
}

func TestFinishedShovelUnbindsAndKeepsBacklog(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		queue := startBufferingShovel(c)
		c.Publish("amq.fanout", "", "a", "b", "c")
		c.SetParameter("shovel", "s", localShovel(object{"src-exchange": "amq.fanout", "dest-queue": "out", "src-delete-after": 1}))
		awaitShovelDeleted(c)
		<-time.After(10 * time.Second)
		c.Publish("amq.fanout", "", "unbound")
		expectBodies(t, c.Drain(queue, 2), "b", "c")
		if !strings.Contains(c.Log(), queue) {
			t.Error("the log does not name the queue")
		}
	})
}

func TestRebindsToRecreatedExchange(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.DeclareExchange("x", "fanout")
		c.SetParameter("shovel", "s", localShovel(object{"src-exchange": "x", "dest-queue": "out"}))
		c.AwaitShovel("s", "running")
		c.With(func(ch *amqp091.Channel) error { return ch.ExchangeDelete("x", false, false) })
		<-time.After(5 * time.Second)
		c.DeclareExchange("x", "fanout")
		<-time.After(3 * time.Second)
		c.Publish("x", "", "a")
		expectBodies(t, c.Drain("out", 1), "a")
	})
}

func TestRecreatedShovelDropsOldBinding(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, clusters []*linktest.Cluster) {
		c, source := clusters[0], clusters[1]
		startBufferingFrom(c, source.URIs())
		repair := c.Cut(source)
		c.ClearParameter("shovel", "s")
		setForwardingShovel(c, source.URIs(), "new")
		repair()
		c.AwaitShovel("s", "running")
		source.Publish("amq.direct", "old", "unbound")
		source.Publish("amq.direct", "new", "bound")
		expectBodies(t, c.Drain("out", 1), "bound")
	})
}

func TestRestoredShovelFindsRemoteBuffer(t *testing.T) {
	linktest.Run(t, []int{1, 1, 1}, func(t *testing.T, clusters []*linktest.Cluster) {
		original, source, restored := clusters[0], clusters[1], clusters[2]
		original.SetParameter("shovel", "s", object{"src-uri": source.URIs(), "src-exchange": "amq.fanout", "dest-uri": "amqp://", "dest-queue": "out"})
		original.AwaitShovel("s", "running")
		_, file := original.Request(http.MethodPost, api.BackupPath+"?rate=0", nil)
		original.Cut(source)
		source.Publish("amq.fanout", "", "backlog")

		contents, err := backup.Check(bytes.NewReader(file))
		if err != nil {
			t.Fatal(err)
		}
		links, _, err := definitions.OnlyLinks(contents.Definitions, nil)
		if err != nil {
			t.Fatal(err)
		}
		restored.Do(http.MethodPost, "/api/definitions", json.RawMessage(links), nil)
		expectBodies(t, restored.Drain("out", 1), "backlog")
	})
}

func TestRemovalSurvivesRestart(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, clusters []*linktest.Cluster) {
		c, source := clusters[0], clusters[1]
		startBufferingFrom(c, source.URIs())
		repair := c.Cut(source)
		c.ClearParameter("shovel", "s")
		restart := c.Kill(c.Node(0))
		repair()
		restart()
		awaitNoBuffer(source)
	})
}
