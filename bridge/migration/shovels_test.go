package migration_test

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/bridge/shovel"
	"warren/management/api"
	"warren/test/sim/linktest"
)

// deleteShovelQueues deletes the queues that shovels have declared. RabbitMQ's are not among its definitions.
func deleteShovelQueues(c *linktest.Cluster) {
	var queues []struct{ Name string }
	c.Do(http.MethodGet, "/api/queues", nil, &queues)
	for _, q := range queues {
		if strings.HasPrefix(q.Name, shovel.BufferPrefix) {
			c.Do(http.MethodDelete, "/api/queues/%2F/"+url.PathEscape(q.Name), nil, nil)
		}
	}
}

func TestAShovelOfAnExchangeOrStreamMissesNoMessageOfAMovedPublisher(t *testing.T) {
	for key, source := range map[string]string{"src-exchange": "amq.fanout", "src-queue": "events"} {
		t.Run(key, func(t *testing.T) {
			run(t, func(p pair) {
				p.old.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
				p.old.Bind("events", "", "amq.fanout")
				p.old.SetParameter("shovel", "s", linktest.Object{
					"src-uri": "amqp://", key: source, "dest-uri": "amqp://", "dest-queue": "orders", "reconnect-delay": 0,
				})
				p.old.AwaitShovel("s", "running")
				deleteShovelQueues(p.old)
				p.do("start", p.source)
				p.do("switch", api.MigrationSelection{})
				p.awaitSide("orders", api.SideWarren)
				<-time.After(time.Second)
				p.new.Publish("amq.fanout", "", "during")
				p.old.ClearParameter("shovel", "s")
				<-time.After(10 * time.Second)
				p.do("finish", nil)
				p.new.AwaitShovel("s", "running")
				p.new.Publish("amq.fanout", "", "after")
				if got := linktest.Bodies(p.new.Drain("orders", 2)); !slices.Equal(got, []string{"during", "after"}) {
					t.Errorf("got %q", got)
				}
			})
		})
	}
}

func TestBackLeavesAShovelItsBacklog(t *testing.T) {
	run(t, func(p pair) {
		forwardTo := func(uri string) {
			p.new.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-exchange": "amq.fanout", "dest-uri": uri, "dest-queue": "out"})
		}
		p.do("start", p.source)
		forwardTo("amqp:///missing")
		p.new.AwaitShovel("s", "terminated")
		p.new.Publish("amq.fanout", "", "backlog")
		p.do("back", api.MigrationSelection{})
		<-time.After(10 * time.Second)
		forwardTo("amqp://")
		p.new.AwaitReady("out", 1)
	})
}

func TestAPausedShovelStartsWhenItsSourceProvesToBeAStream(t *testing.T) {
	run(t, func(p pair) {
		p.old.SetParameter("shovel", "s", linktest.Object{
			"src-uri": "amqp://", "src-queue": "events", "src-predeclared": true, "dest-uri": "amqp://", "dest-queue": "orders",
		})
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		p.old.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
		p.new.Await("the stream", func() bool { return exists(p.new, "/api/queues/%2F/events") })
		<-time.After(time.Second)
		p.new.Publish("", "events", "during")
		p.new.AwaitReady("orders", 1)
	})
}

func TestAShovelThatIsEditedToReadAQueueIsPaused(t *testing.T) {
	run(t, func(p pair) {
		readFrom := func(key, source string) {
			p.old.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", key: source, "dest-uri": "amqp://", "dest-queue": "orders"})
		}
		readFrom("src-exchange", "amq.fanout")
		p.old.AwaitShovel("s", "running")
		deleteShovelQueues(p.old)
		p.do("start", p.source)
		p.new.AwaitShovel("s", "running")
		p.old.DeclareQueue("in", nil)
		p.old.Bind("in", "", "amq.fanout")
		readFrom("src-queue", "in")
		<-time.After(time.Minute)
		p.new.Publish("amq.fanout", "", "once")
		<-time.After(10 * time.Second)
		p.old.Publish("", "orders", "last")
		if got := linktest.Bodies(p.old.Drain("orders", 2)); !slices.Equal(got, []string{"once", "last"}) {
			t.Errorf("got %q", got)
		}
	})
}

func TestAPausedShovelDoesNotStopWarrensOwnOfThatName(t *testing.T) {
	run(t, func(p pair) {
		p.new.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-exchange": "amq.fanout", "dest-uri": "amqp://", "dest-queue": "out"})
		p.old.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "orders"})
		p.do("start", p.source)
		if !exists(p.new, "/api/parameters/shovel/%2F/s") {
			t.Error("the shovel was deleted")
		}
	})
}
