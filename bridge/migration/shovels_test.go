package migration_test

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/bridge/shovel"
	"warren/internal/longtest"
	"warren/management/api"
	"warren/test/sim/linktest"
)

// deleteShovelQueues deletes the queues that shovels have declared, because a real RabbitMQ does not list
// such queues among its definitions.
func deleteShovelQueues(c *linktest.Cluster) {
	var queues []struct{ Name string }
	c.Do(http.MethodGet, "/api/queues", nil, &queues)
	for _, q := range queues {
		if strings.HasPrefix(q.Name, shovel.BufferPrefix) {
			c.Do(http.MethodDelete, "/api/queues/%2F/"+url.PathEscape(q.Name), nil, nil)
		}
	}
}

func TestExchangeOrStreamShovelRunsOnBothBrokers(t *testing.T) {
	for key, source := range map[string]string{"src-exchange": "amq.fanout", "src-queue": "events"} {
		t.Run(key, func(t *testing.T) {
			withBrokers(t, func(p brokerPair) {
				p.rabbit.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
				p.rabbit.Bind("events", "", "amq.fanout")
				p.rabbit.SetParameter("shovel", "s", linktest.Object{
					"src-uri": "amqp://", key: source, "dest-uri": "amqp://", "dest-queue": "orders", "reconnect-delay": 0,
				})
				p.rabbit.AwaitShovel("s", "running")
				deleteShovelQueues(p.rabbit)
				p.migrate("start", p.source)
				p.migrate("switch", api.MigrationSelection{})
				p.awaitSide("orders", api.SideWarren)
				<-time.After(time.Second)
				p.warren.Publish("amq.fanout", "", "during")
				p.rabbit.ClearParameter("shovel", "s")
				<-time.After(10 * time.Second)
				p.migrate("finish", nil)
				p.warren.AwaitShovel("s", "running")
				p.warren.Publish("amq.fanout", "", "after")
				if got := linktest.Bodies(p.warren.Drain("orders", 2)); !slices.Equal(got, []string{"during", "after"}) {
					t.Errorf("got %q", got)
				}
			})
		})
	}
}

func TestBackKeepsShovelBacklog(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		forwardTo := func(uri string) {
			p.warren.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-exchange": "amq.fanout", "dest-uri": uri, "dest-queue": "out"})
		}
		p.migrate("start", p.source)
		forwardTo("amqp:///missing")
		p.warren.AwaitShovel("s", "terminated")
		p.warren.Publish("amq.fanout", "", "backlog")
		p.migrate("back", api.MigrationSelection{})
		<-time.After(10 * time.Second)
		forwardTo("amqp://")
		p.warren.AwaitReady("out", 1)
	})
}

func TestPausedShovelStartsWhenSourceIsStream(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.SetParameter("shovel", "s", linktest.Object{
			"src-uri": "amqp://", "src-queue": "events", "src-predeclared": true, "dest-uri": "amqp://", "dest-queue": "orders",
		})
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.rabbit.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
		p.warren.Await("the stream to be imported", func() bool { return exists(p.warren, "/api/queues/%2F/events") })
		<-time.After(time.Second)
		p.warren.Publish("", "events", "during")
		p.warren.AwaitReady("orders", 1)
	})
}

func TestShovelPausedAfterSourceChangesToQueue(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		readFrom := func(key, source string) {
			p.rabbit.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", key: source, "dest-uri": "amqp://", "dest-queue": "orders"})
		}
		readFrom("src-exchange", "amq.fanout")
		p.rabbit.AwaitShovel("s", "running")
		deleteShovelQueues(p.rabbit)
		p.migrate("start", p.source)
		p.warren.AwaitShovel("s", "running")
		p.rabbit.DeclareQueue("in", nil)
		p.rabbit.Bind("in", "", "amq.fanout")
		readFrom("src-queue", "in")
		<-time.After(time.Minute)
		p.warren.Publish("amq.fanout", "", "once")
		<-time.After(10 * time.Second)
		p.rabbit.Publish("", "orders", "last")
		if got := linktest.Bodies(p.rabbit.Drain("orders", 2)); !slices.Equal(got, []string{"once", "last"}) {
			t.Errorf("got %q", got)
		}
	})
}

func TestPausedShovelKeepsLocalShovelOfSameName(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.warren.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-exchange": "amq.fanout", "dest-uri": "amqp://", "dest-queue": "out"})
		p.rabbit.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "orders"})
		p.migrate("start", p.source)
		if !exists(p.warren, shovelPath) {
			t.Error("the shovel was deleted")
		}
	})
}

// exchangeShovel returns the definition of a shovel from amq.fanout to the queue "orders", plus keys.
func exchangeShovel(keys linktest.Object) linktest.Object {
	definition := linktest.Object{"src-uri": "amqp://", "src-exchange": "amq.fanout", "dest-uri": "amqp://", "dest-queue": "orders"}
	maps.Copy(definition, keys)
	return definition
}

const shovelPath = "/api/parameters/shovel/%2F/s"

func TestStreamNewerThanShovelReadFromStart(t *testing.T) {
	for name, onBoth := range map[string]bool{"on both brokers": true, "on Warren only": false} {
		t.Run(name, func(t *testing.T) {
			withBrokers(t, func(p brokerPair) {
				p.rabbit.SetParameter("shovel", "s", linktest.Object{
					"src-uri": "amqp://", "src-queue": "events", "src-predeclared": true, "dest-uri": "amqp://", "dest-queue": "orders",
				})
				p.migrate("start", p.source)
				p.migrate("switch", api.MigrationSelection{})
				if onBoth {
					p.rabbit.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
				}
				p.warren.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
				p.warren.Publish("", "events", "first")
				p.warren.AwaitShovel("s", "running")
				p.warren.Publish("", "events", "second")
				if got := linktest.Bodies(p.warren.Drain("orders", 2)); !slices.Equal(got, []string{"first", "second"}) {
					t.Errorf("got %q", got)
				}
			})
		})
	}
}

func TestShovelNewerThanStreamSkipsHistory(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.warren.Publish("", "events", "history")
		p.rabbit.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "events", "dest-uri": "amqp://", "dest-queue": "orders"})
		p.warren.AwaitShovel("s", "running")
		p.warren.Publish("", "events", "new")
		if got := linktest.Bodies(p.warren.Drain("orders", 1)); !slices.Equal(got, []string{"new"}) {
			t.Errorf("got %q", got)
		}
	})
}

func TestShovelEditedToTemporaryEndsOnBothBrokers(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.SetParameter("shovel", "s", exchangeShovel(nil))
		p.rabbit.AwaitShovel("s", "running")
		deleteShovelQueues(p.rabbit)
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.warren.AwaitShovel("s", "running")
		p.rabbit.SetParameter("shovel", "s", exchangeShovel(linktest.Object{"src-delete-after": 1}))
		<-time.After(10 * time.Second)
		p.warren.Publish("amq.fanout", "", "last")
		p.warren.AwaitReady("orders", 1)
		<-time.After(10 * time.Second)
		if exists(p.warren, shovelPath) {
			t.Error("the shovel still exists")
		}
	})
}

func TestPausedShovelEditedToTemporaryNeverStarts(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		definition := linktest.Object{"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "orders"}
		p.rabbit.SetParameter("shovel", "s", definition)
		p.migrate("start", p.source)
		definition["src-delete-after"] = 1
		p.rabbit.SetParameter("shovel", "s", definition)
		<-time.After(10 * time.Second)
		if paused := p.status().PausedLinks; len(paused) > 0 {
			t.Errorf("finish would start %q", paused)
		}
	})
}

func TestUnimportedShovelEditKeepsLocalShovel(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.warren.SetParameter("shovel", "s", exchangeShovel(linktest.Object{"dest-queue": "out"}))
		definition := linktest.Object{"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "orders", "src-delete-after": 1}
		p.rabbit.SetParameter("shovel", "s", definition)
		p.migrate("start", p.source)
		definition["src-delete-after"] = "never"
		p.rabbit.SetParameter("shovel", "s", definition)
		p.warren.Await("the shovel to be listed as paused", func() bool { return len(p.status().PausedLinks) > 0 })
		if !exists(p.warren, shovelPath) {
			t.Error("the shovel was deleted")
		}
	})
}

func TestFinishReadsNewerStreamFromStart(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.SetParameter("shovel", "s", linktest.Object{
			"src-uri": "amqp://", "src-queue": "events", "src-predeclared": true, "dest-uri": "amqp://", "dest-queue": "orders",
		})
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.rabbit.ClearParameter("shovel", "s")
		<-time.After(10 * time.Second)
		p.warren.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
		p.warren.Publish("", "events", "first")
		p.migrate("finish", nil)
		p.warren.AwaitShovel("s", "running")
		p.warren.Publish("", "events", "second")
		if got := linktest.Bodies(p.warren.Drain("orders", 2)); !slices.Equal(got, []string{"first", "second"}) {
			t.Errorf("got %q", got)
		}
	})
}

func TestNewStreamReadFromStartAfterFailedImport(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		const limitPath = "/api/vhost-limits/%2F/max-connections"
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.warren.Do(http.MethodPut, limitPath, linktest.Object{"value": 0}, nil)
		p.rabbit.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
		p.rabbit.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "events", "dest-uri": "amqp://", "dest-queue": "orders"})
		p.warren.Await("the status to report the failed start", func() bool { return strings.Contains(strings.Join(p.status().Problems, "\n"), "could not be started") })
		p.warren.Do(http.MethodDelete, limitPath, nil, nil)
		p.warren.Publish("", "events", "first")
		p.warren.AwaitShovel("s", "running")
		p.warren.Publish("", "events", "second")
		if got := linktest.Bodies(p.warren.Drain("orders", 1)); len(got) == 0 || got[0] != "first" {
			t.Errorf("got %q", got)
		}
	})
}

func TestEditedPausedShovelReadsNewStreamFromStart(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		definition := linktest.Object{"src-uri": "amqp://", "src-queue": "events", "src-predeclared": true, "dest-uri": "amqp://", "dest-queue": "orders"}
		p.rabbit.SetParameter("shovel", "s", definition)
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		definition["src-prefetch-count"] = 10
		p.rabbit.SetParameter("shovel", "s", definition)
		p.warren.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
		p.warren.Publish("", "events", "first")
		p.warren.AwaitShovel("s", "running")
		p.warren.Publish("", "events", "second")
		if got := linktest.Bodies(p.warren.Drain("orders", 1)); len(got) == 0 || got[0] != "first" {
			t.Errorf("got %q", got)
		}
	})
}

func TestStreamReadFromStartAfterFailedShovelStart(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		const limitPath = "/api/vhost-limits/%2F/max-connections"
		p.rabbit.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
		p.rabbit.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "events", "dest-uri": "amqp://", "dest-queue": "orders"})
		p.warren.Do(http.MethodPut, limitPath, linktest.Object{"value": 0}, nil)
		if notes := p.migrate("start", p.source); !strings.Contains(notes, "could not be started") {
			t.Fatalf("the shovel started: %s", notes)
		}
		p.migrate("switch", api.MigrationSelection{})
		p.warren.Await("the status to report the failed start", func() bool { return strings.Contains(strings.Join(p.status().Problems, "\n"), "could not be started") })
		p.warren.Do(http.MethodDelete, limitPath, nil, nil)
		p.warren.Publish("", "events", "first")
		p.warren.AwaitShovel("s", "running")
		p.warren.Publish("", "events", "second")
		if got := linktest.Bodies(p.warren.Drain("orders", 1)); len(got) == 0 || got[0] != "first" {
			t.Errorf("got %q", got)
		}
	})
}

func TestShovelWaitsForFailedStreamImport(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		const limitPath = "/api/vhost-limits/%2F/max-queues"
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.warren.Do(http.MethodPut, limitPath, linktest.Object{"value": 1}, nil)
		p.rabbit.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
		p.rabbit.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "events", "dest-uri": "amqp://", "dest-queue": "orders"})
		<-time.After(10 * time.Second)
		repair := p.warren.Cut(p.rabbit) // the shovel retries before the import does
		p.warren.Do(http.MethodDelete, limitPath, nil, nil)
		<-time.After(10 * time.Second)
		repair()
		p.warren.AwaitShovel("s", "running")
		p.warren.Publish("", "events", "first")
		p.warren.AwaitReady("orders", 1)
		var events struct{ Type string }
		p.warren.Do(http.MethodGet, "/api/queues/%2F/events", nil, &events)
		if events.Type != "stream" {
			t.Errorf("source queue type = %s, want stream", events.Type)
		}
	})
}

func TestFinishWaitsForPausedShovelStream(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		const limitPath = "/api/vhost-limits/%2F/max-queues"
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.warren.Do(http.MethodPut, limitPath, linktest.Object{"value": 1}, nil)
		p.rabbit.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
		p.rabbit.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "events", "dest-uri": "amqp://", "dest-queue": "orders"})
		p.warren.Await("the shovel to be listed as paused", func() bool { return len(p.status().PausedLinks) > 0 })
		p.rabbit.ClearParameter("shovel", "s")
		<-time.After(10 * time.Second)
		p.expectRefusal("finish", nil, "queue limit")
		p.warren.Do(http.MethodDelete, limitPath, nil, nil)
		p.migrate("finish", nil)
		p.warren.Publish("", "events", "first")
		p.warren.AwaitReady("orders", 1)
	})
}

func TestQueueReplacedByStreamIsNotMoved(t *testing.T) {
	longtest.Require(t, "runs two brokers through a long migration")
	for _, side := range []string{api.SideRabbitMQ, api.SideWarren} {
		t.Run(side, func(t *testing.T) {
			withBrokers(t, func(p brokerPair) {
				p.rabbit.DeclareQueue("events", nil)
				p.migrate("start", p.source)
				if side == api.SideWarren {
					p.migrate("switch", api.MigrationSelection{})
				}
				p.awaitSide("events", side)
				for _, c := range []*linktest.Cluster{p.rabbit, p.warren} {
					c.Do(http.MethodDelete, "/api/queues/%2F/events", nil, nil)
					c.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
				}
				p.rabbit.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "events", "dest-uri": "amqp://", "dest-queue": "orders"})
				p.warren.AwaitShovel("s", "running")
				<-time.After(10 * time.Second)
				p.rabbit.Publish("", "events", "old")
				p.warren.Publish("", "events", "new")
				<-time.After(10 * time.Second)
				if n := p.rabbit.Ready("orders") + p.warren.Ready("orders"); n != 2 {
					t.Errorf("got %d messages, want 2", n)
				}
				if queues := p.status().Queues; !queues[0].Stream || queues[0].Moved > 0 {
					t.Errorf("the stream has a queue's link, or is copied: %+v", queues)
				}
				p.rabbit.ClearParameter("shovel", "s")
				p.migrate("switch", api.MigrationSelection{})
				<-time.After(10 * time.Second)
				p.migrate("finish", nil)
			})
		})
	}
}

func TestStreamShovelWaitsForDestinationImport(t *testing.T) {
	for key, destination := range map[string]string{"dest-exchange": "amq.fanout", "dest-queue": "audit"} {
		t.Run(key, func(t *testing.T) {
			withBrokers(t, func(p brokerPair) {
				const limitPath = "/api/vhost-limits/%2F/max-queues"
				p.rabbit.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
				p.migrate("start", p.source)
				p.warren.Do(http.MethodPut, limitPath, linktest.Object{"value": 2}, nil)
				p.rabbit.DeclareQueue("audit", amqp.Table{"x-queue-type": "stream"})
				p.rabbit.Bind("audit", "", "amq.fanout")
				p.rabbit.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "events", "dest-uri": "amqp://", key: destination})
				<-time.After(10 * time.Second)
				p.warren.Publish("", "events", "first")
				p.expectRefusal("finish", nil, "queue 'audit'")
				repair := p.warren.Cut(p.rabbit) // the shovel retries before the import does
				p.warren.Do(http.MethodDelete, limitPath, nil, nil)
				<-time.After(10 * time.Second)
				repair()
				p.warren.Await("the destination queue to be imported", func() bool { return exists(p.warren, "/api/queues/%2F/audit") })
				<-time.After(10 * time.Second)
				var audit struct{ Type string }
				p.warren.Do(http.MethodGet, "/api/queues/%2F/audit", nil, &audit)
				if n := p.warren.Ready("audit"); audit.Type != "stream" || n != 1 {
					t.Errorf("destination is a %s queue with %d messages, want a stream with 1", audit.Type, n)
				}
			})
		})
	}
}

func TestAMQP10ShovelStartsAtFinish(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.DeclareQueue("in", nil)
		p.rabbit.SetParameter("shovel", "s", linktest.Object{
			"src-uri": "amqp://", "src-queue": "in", "dest-protocol": "amqp10", "dest-uri": "amqp://?sasl=plain", "dest-address": "/queues/orders",
		})
		var plan api.MigrationPlan
		p.warren.Do(http.MethodPost, api.MigrationPath+"/plan", p.source, &plan)
		if len(plan.PausedLinks) != 1 || strings.Contains(fmt.Sprint(plan.Obstacles), "shovel 's' in") {
			t.Errorf("paused links = %v, obstacles = %v", plan.PausedLinks, plan.Obstacles)
		}
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.awaitSide("in", api.SideWarren)
		p.warren.Publish("", "in", "during")
		p.rabbit.ClearParameter("shovel", "s")
		<-time.After(10 * time.Second)
		p.migrate("finish", nil)
		p.warren.AwaitReady("orders", 1)
	})
}

// RabbitMQ 4.3 reads an exchange through a durable queue if src-protocol is local.
func TestLocalProtocolShovelQueueNotLinked(t *testing.T) {
	const queue = "local.shovel.src.exchange.s"
	for _, side := range []string{api.SideRabbitMQ, api.SideWarren} {
		t.Run(side, func(t *testing.T) {
			withBrokers(t, func(p brokerPair) {
				p.rabbit.SetParameter("shovel", "s", exchangeShovel(linktest.Object{"src-protocol": "local", "reconnect-delay": 0}))
				p.rabbit.AwaitShovel("s", "running")
				deleteShovelQueues(p.rabbit)
				p.rabbit.DeclareQueue(queue, nil)
				p.rabbit.Bind(queue, "", "amq.fanout")
				p.migrate("start", p.source)
				p.warren.AwaitShovel("s", "running")
				if side == api.SideWarren {
					p.migrate("switch", api.MigrationSelection{})
				}
				p.rabbit.Publish("amq.fanout", "", "old")
				p.warren.Publish("amq.fanout", "", "new")
				<-time.After(10 * time.Second)
				if n := p.rabbit.Ready(queue); n != 1 {
					t.Errorf("RabbitMQ's shovel would forward %d messages, want only the one that was published there", n)
				}
				if n := p.rabbit.Ready("orders") + p.warren.Ready("orders"); n != 1 {
					t.Errorf("Warren's shovel has forwarded %d messages, want 1", n)
				}
			})
		})
	}
}

// RabbitMQ's shovel reads an exchange through a server-named queue. A common policy pattern exempts that
// queue, but not the buffer of Warren's shovel.
func TestPolicyRejectedIfItLimitsOnlyWarrensShovelBuffer(t *testing.T) {
	withRabbitMQ3(t, func(p brokerPair) {
		p.rabbit.SetParameter("shovel", "s", exchangeShovel(linktest.Object{"dest-uri": "amqp:///later", "reconnect-delay": 0}))
		p.rabbit.AwaitShovel("s", "terminated")
		deleteShovelQueues(p.rabbit)
		p.rabbit.SetPolicy("limit", `^(?!amq\.)`, "queues", linktest.Object{"max-length": 5})
		if status, response := p.warren.Request(http.MethodPost, api.MigrationPath+"/start", p.source); status >= 400 {
			if !strings.Contains(string(response), "the max-length of queue 'shovel: s ") {
				t.Fatalf("status %d, %s", status, response)
			}
			p.rabbit.SetPolicy("limit", `^(?!amq\.|shovel: )`, "queues", linktest.Object{"max-length": 5})
			p.migrate("start", p.source)
		}
		p.warren.AwaitShovel("s", "terminated")
		p.warren.Publish("amq.fanout", "", linktest.Numbered(20)...)
		p.warren.SetPolicy("limit", "^orders$", "queues", linktest.Object{"max-length": 5})
		p.warren.SetParameter("shovel", "s", exchangeShovel(linktest.Object{"dest-queue": "out"}))
		<-time.After(10 * time.Second)
		if n := p.warren.Ready("out"); n != 20 {
			t.Errorf("the shovel has forwarded %d of 20 messages", n)
		}
	})
}

func TestShovelWithoutDestinationExchangeLosesNothing(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.addVHost()
		p.rabbit.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "orders", "dest-uri": "amqp:///b"})
		p.rabbit.AwaitShovel("s", "running")
		p.migrate("start", p.source)
		p.rabbit.Publish("", "orders", "old")
		p.warren.Publish("", "orders", "moved")
		<-time.After(10 * time.Second)
		p.migrate("switch", api.MigrationSelection{})
		p.rabbit.ClearParameter("shovel", "s")
		<-time.After(10 * time.Second)
		p.migrate("finish", nil)
		<-time.After(10 * time.Second)
		if got := takeOrders(p.warren); !slices.Equal(got, []string{"old", "moved"}) {
			t.Errorf("got %q", got)
		}
	})
}
