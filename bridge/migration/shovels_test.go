package migration_test

import (
	"errors"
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

func TestBackKeepsShovelBacklog(t *testing.T) {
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

func TestPausedShovelStartsWhenSourceIsStream(t *testing.T) {
	run(t, func(p pair) {
		p.old.SetParameter("shovel", "s", linktest.Object{
			"src-uri": "amqp://", "src-queue": "events", "src-predeclared": true, "dest-uri": "amqp://", "dest-queue": "orders",
		})
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		p.old.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
		p.new.Await("the stream to be imported", func() bool { return exists(p.new, "/api/queues/%2F/events") })
		<-time.After(time.Second)
		p.new.Publish("", "events", "during")
		p.new.AwaitReady("orders", 1)
	})
}

func TestShovelEditedToQueueIsPaused(t *testing.T) {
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

func TestPausedShovelKeepsLocalShovelOfSameName(t *testing.T) {
	run(t, func(p pair) {
		p.new.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-exchange": "amq.fanout", "dest-uri": "amqp://", "dest-queue": "out"})
		p.old.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "orders"})
		p.do("start", p.source)
		if !exists(p.new, shovelPath) {
			t.Error("the shovel was deleted")
		}
	})
}

// exchangeShovel returns the definition of a shovel from amq.fanout to the queue "orders", with additional
// keys.
func exchangeShovel(keys linktest.Object) linktest.Object {
	definition := linktest.Object{"src-uri": "amqp://", "src-exchange": "amq.fanout", "dest-uri": "amqp://", "dest-queue": "orders"}
	maps.Copy(definition, keys)
	return definition
}

const shovelPath = "/api/parameters/shovel/%2F/s"

func TestStreamNewerThanShovelReadFromStart(t *testing.T) {
	for name, onBoth := range map[string]bool{"on both brokers": true, "on Warren only": false} {
		t.Run(name, func(t *testing.T) {
			run(t, func(p pair) {
				p.old.SetParameter("shovel", "s", linktest.Object{
					"src-uri": "amqp://", "src-queue": "events", "src-predeclared": true, "dest-uri": "amqp://", "dest-queue": "orders",
				})
				p.do("start", p.source)
				p.do("switch", api.MigrationSelection{})
				if onBoth {
					p.old.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
				}
				p.new.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
				p.new.Publish("", "events", "first")
				p.new.AwaitShovel("s", "running")
				p.new.Publish("", "events", "second")
				if got := linktest.Bodies(p.new.Drain("orders", 2)); !slices.Equal(got, []string{"first", "second"}) {
					t.Errorf("got %q", got)
				}
			})
		})
	}
}

func TestShovelNewerThanStreamSkipsHistory(t *testing.T) {
	run(t, func(p pair) {
		p.old.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		p.new.Publish("", "events", "history")
		p.old.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "events", "dest-uri": "amqp://", "dest-queue": "orders"})
		p.new.AwaitShovel("s", "running")
		p.new.Publish("", "events", "new")
		if got := linktest.Bodies(p.new.Drain("orders", 1)); !slices.Equal(got, []string{"new"}) {
			t.Errorf("got %q", got)
		}
	})
}

func TestShovelEditedToTemporaryEndsOnBothBrokers(t *testing.T) {
	run(t, func(p pair) {
		p.old.SetParameter("shovel", "s", exchangeShovel(nil))
		p.old.AwaitShovel("s", "running")
		deleteShovelQueues(p.old)
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		p.new.AwaitShovel("s", "running")
		p.old.SetParameter("shovel", "s", exchangeShovel(linktest.Object{"src-delete-after": 1}))
		<-time.After(10 * time.Second)
		p.new.Publish("amq.fanout", "", "last")
		p.new.AwaitReady("orders", 1)
		<-time.After(10 * time.Second)
		if exists(p.new, shovelPath) {
			t.Error("the shovel still exists")
		}
	})
}

func TestPausedShovelEditedToTemporaryNeverStarts(t *testing.T) {
	run(t, func(p pair) {
		definition := linktest.Object{"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "orders"}
		p.old.SetParameter("shovel", "s", definition)
		p.do("start", p.source)
		definition["src-delete-after"] = 1
		p.old.SetParameter("shovel", "s", definition)
		<-time.After(10 * time.Second)
		if paused := p.status().PausedLinks; len(paused) > 0 {
			t.Errorf("finish would start %q", paused)
		}
	})
}

func TestUnimportedShovelEditKeepsLocalShovel(t *testing.T) {
	run(t, func(p pair) {
		p.new.SetParameter("shovel", "s", exchangeShovel(linktest.Object{"dest-queue": "out"}))
		definition := linktest.Object{"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "orders", "src-delete-after": 1}
		p.old.SetParameter("shovel", "s", definition)
		p.do("start", p.source)
		definition["src-delete-after"] = "never"
		p.old.SetParameter("shovel", "s", definition)
		p.new.Await("the paused shovel", func() bool { return len(p.status().PausedLinks) > 0 })
		if !exists(p.new, shovelPath) {
			t.Error("the shovel was deleted")
		}
	})
}

func TestFinishReadsNewerStreamFromStart(t *testing.T) {
	run(t, func(p pair) {
		p.old.SetParameter("shovel", "s", linktest.Object{
			"src-uri": "amqp://", "src-queue": "events", "src-predeclared": true, "dest-uri": "amqp://", "dest-queue": "orders",
		})
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		p.old.ClearParameter("shovel", "s")
		<-time.After(10 * time.Second)
		p.new.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
		p.new.Publish("", "events", "first")
		p.do("finish", nil)
		p.new.AwaitShovel("s", "running")
		p.new.Publish("", "events", "second")
		if got := linktest.Bodies(p.new.Drain("orders", 2)); !slices.Equal(got, []string{"first", "second"}) {
			t.Errorf("got %q", got)
		}
	})
}

func TestNewStreamReadFromStartAfterFailedImport(t *testing.T) {
	run(t, func(p pair) {
		const limit = "/api/vhost-limits/%2F/max-connections"
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		p.new.Do(http.MethodPut, limit, linktest.Object{"value": 0}, nil)
		p.old.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
		p.old.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "events", "dest-uri": "amqp://", "dest-queue": "orders"})
		p.new.Await("the status to report the failed start", func() bool { return strings.Contains(strings.Join(p.status().Problems, "\n"), "could not be started") })
		p.new.Do(http.MethodDelete, limit, nil, nil)
		p.new.Publish("", "events", "first")
		p.new.AwaitShovel("s", "running")
		p.new.Publish("", "events", "second")
		if got := linktest.Bodies(p.new.Drain("orders", 1)); len(got) == 0 || got[0] != "first" {
			t.Errorf("got %q", got)
		}
	})
}

func TestEditedPausedShovelReadsNewStreamFromStart(t *testing.T) {
	run(t, func(p pair) {
		definition := linktest.Object{"src-uri": "amqp://", "src-queue": "events", "src-predeclared": true, "dest-uri": "amqp://", "dest-queue": "orders"}
		p.old.SetParameter("shovel", "s", definition)
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		definition["src-prefetch-count"] = 10
		p.old.SetParameter("shovel", "s", definition)
		p.new.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
		p.new.Publish("", "events", "first")
		p.new.AwaitShovel("s", "running")
		p.new.Publish("", "events", "second")
		if got := linktest.Bodies(p.new.Drain("orders", 1)); len(got) == 0 || got[0] != "first" {
			t.Errorf("got %q", got)
		}
	})
}

func TestStreamReadFromStartAfterFailedShovelStart(t *testing.T) {
	run(t, func(p pair) {
		const limit = "/api/vhost-limits/%2F/max-connections"
		p.old.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
		p.old.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "events", "dest-uri": "amqp://", "dest-queue": "orders"})
		p.new.Do(http.MethodPut, limit, linktest.Object{"value": 0}, nil)
		if notes := p.do("start", p.source); !strings.Contains(notes, "could not be started") {
			t.Fatalf("the shovel started: %s", notes)
		}
		p.do("switch", api.MigrationSelection{})
		p.new.Await("the status to report the failed start", func() bool { return strings.Contains(strings.Join(p.status().Problems, "\n"), "could not be started") })
		p.new.Do(http.MethodDelete, limit, nil, nil)
		p.new.Publish("", "events", "first")
		p.new.AwaitShovel("s", "running")
		p.new.Publish("", "events", "second")
		if got := linktest.Bodies(p.new.Drain("orders", 1)); len(got) == 0 || got[0] != "first" {
			t.Errorf("got %q", got)
		}
	})
}

func TestShovelWaitsForFailedStreamImport(t *testing.T) {
	run(t, func(p pair) {
		const limit = "/api/vhost-limits/%2F/max-queues"
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		p.new.Do(http.MethodPut, limit, linktest.Object{"value": 1}, nil)
		p.old.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
		p.old.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "events", "dest-uri": "amqp://", "dest-queue": "orders"})
		<-time.After(10 * time.Second)
		repair := p.new.Cut(p.old) // the shovel retries before the import does
		p.new.Do(http.MethodDelete, limit, nil, nil)
		<-time.After(10 * time.Second)
		repair()
		p.new.AwaitShovel("s", "running")
		p.new.Publish("", "events", "first")
		p.new.AwaitReady("orders", 1)
		var events struct{ Type string }
		p.new.Do(http.MethodGet, "/api/queues/%2F/events", nil, &events)
		if events.Type != "stream" {
			t.Errorf("the source is a %s queue, so the shovel takes its messages from the stream's other readers", events.Type)
		}
	})
}

func TestFinishWaitsForPausedShovelStream(t *testing.T) {
	run(t, func(p pair) {
		const limit = "/api/vhost-limits/%2F/max-queues"
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		p.new.Do(http.MethodPut, limit, linktest.Object{"value": 1}, nil)
		p.old.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
		p.old.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "events", "dest-uri": "amqp://", "dest-queue": "orders"})
		p.new.Await("the paused shovel", func() bool { return len(p.status().PausedLinks) > 0 })
		p.old.ClearParameter("shovel", "s")
		<-time.After(10 * time.Second)
		p.expectRefusal("finish", nil, "queue limit")
		p.new.Do(http.MethodDelete, limit, nil, nil)
		p.do("finish", nil)
		p.new.Publish("", "events", "first")
		p.new.AwaitReady("orders", 1)
	})
}

func TestQueueReplacedByStreamLosesLink(t *testing.T) {
	for _, side := range []string{api.SideRabbitMQ, api.SideWarren} {
		t.Run(side, func(t *testing.T) {
			run(t, func(p pair) {
				p.old.DeclareQueue("events", nil)
				p.do("start", p.source)
				if side == api.SideWarren {
					p.do("switch", api.MigrationSelection{})
				}
				p.awaitSide("events", side)
				for _, c := range []*linktest.Cluster{p.old, p.new} {
					c.Do(http.MethodDelete, "/api/queues/%2F/events", nil, nil)
					c.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
				}
				p.old.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "events", "dest-uri": "amqp://", "dest-queue": "orders"})
				p.new.AwaitShovel("s", "running")
				<-time.After(10 * time.Second)
				p.old.Publish("", "events", "old")
				p.new.Publish("", "events", "new")
				<-time.After(10 * time.Second)
				if n := p.old.Ready("orders") + p.new.Ready("orders"); n != 2 {
					t.Errorf("2 messages became %d", n)
				}
				if queues := p.status().Queues; len(queues) != 1 {
					t.Errorf("the stream has a link: %+v", queues)
				}
				p.old.ClearParameter("shovel", "s")
				p.do("switch", api.MigrationSelection{})
				<-time.After(10 * time.Second)
				p.do("finish", nil)
			})
		})
	}
}

func TestStreamShovelWaitsForDestinationImport(t *testing.T) {
	for key, destination := range map[string]string{"dest-exchange": "amq.fanout", "dest-queue": "audit"} {
		t.Run(key, func(t *testing.T) {
			run(t, func(p pair) {
				const limit = "/api/vhost-limits/%2F/max-queues"
				p.old.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
				p.do("start", p.source)
				p.new.Do(http.MethodPut, limit, linktest.Object{"value": 2}, nil)
				p.old.DeclareQueue("audit", amqp.Table{"x-queue-type": "stream"})
				p.old.Bind("audit", "", "amq.fanout")
				p.old.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "events", "dest-uri": "amqp://", key: destination})
				<-time.After(10 * time.Second)
				p.new.Publish("", "events", "first")
				p.expectRefusal("finish", nil, "queue 'audit'")
				repair := p.new.Cut(p.old) // the shovel retries before the import does
				p.new.Do(http.MethodDelete, limit, nil, nil)
				<-time.After(10 * time.Second)
				repair()
				p.new.Await("the destination queue to be imported", func() bool { return exists(p.new, "/api/queues/%2F/audit") })
				<-time.After(10 * time.Second)
				var audit struct{ Type string }
				p.new.Do(http.MethodGet, "/api/queues/%2F/audit", nil, &audit)
				if n := p.new.Ready("audit"); audit.Type != "stream" || n != 1 {
					t.Errorf("the destination is a %s queue with %d messages", audit.Type, n)
				}
			})
		})
	}
}

func TestPlanReportsAMQP10Shovel(t *testing.T) {
	run(t, func(p pair) {
		p.old.SetParameter("shovel", "s", linktest.Object{
			"src-uri": "amqp://", "src-exchange": "amq.fanout", "dest-protocol": "amqp10", "dest-uri": "amqp://far", "dest-address": "a",
		})
		var plan api.MigrationPlan
		p.new.Do(http.MethodPost, api.MigrationPath+"/plan", p.source, &plan)
		if text := fmt.Sprint(plan.Obstacles); !strings.Contains(text, "uses AMQP 1.0") || strings.Contains(text, "also runs on Warren") {
			t.Errorf("the obstacles are %s", text)
		}
	})
}

// RabbitMQ 4.3 reads an exchange through a durable queue if src-protocol is local.
func TestLocalProtocolShovelQueueNotLinked(t *testing.T) {
	const queue = "local.shovel.src.exchange.s"
	for _, side := range []string{api.SideRabbitMQ, api.SideWarren} {
		t.Run(side, func(t *testing.T) {
			run(t, func(p pair) {
				p.old.SetParameter("shovel", "s", exchangeShovel(linktest.Object{"src-protocol": "local", "reconnect-delay": 0}))
				p.old.AwaitShovel("s", "running")
				deleteShovelQueues(p.old)
				p.old.DeclareQueue(queue, nil)
				p.old.Bind(queue, "", "amq.fanout")
				p.do("start", p.source)
				p.new.AwaitShovel("s", "running")
				if side == api.SideWarren {
					p.do("switch", api.MigrationSelection{})
				}
				p.old.Publish("amq.fanout", "", "old")
				p.new.Publish("amq.fanout", "", "new")
				<-time.After(10 * time.Second)
				if n := p.old.Ready(queue); n != 1 {
					t.Errorf("RabbitMQ's shovel would forward %d messages, want only the one that was published there", n)
				}
				if n := p.old.Ready("orders") + p.new.Ready("orders"); n != 1 {
					t.Errorf("Warren's shovel has forwarded %d messages, want 1", n)
				}
			})
		})
	}
}

// RabbitMQ's shovel reads an exchange through a server-named queue. A common policy pattern exempts that
// queue, but not the buffer of Warren's shovel.
func TestPolicyLimitingOnlyWarrenBufferRejected(t *testing.T) {
	runFromVersion3(t, func(p pair) {
		p.old.SetParameter("shovel", "s", exchangeShovel(linktest.Object{"dest-uri": "amqp:///later", "reconnect-delay": 0}))
		p.old.AwaitShovel("s", "terminated")
		deleteShovelQueues(p.old)
		p.old.SetPolicy("limit", `^(?!amq\.)`, "queues", linktest.Object{"max-length": 5})
		if status, response := p.new.Request(http.MethodPost, api.MigrationPath+"/start", p.source); status >= 400 {
			if !strings.Contains(string(response), "the max-length of queue 'shovel: s ") {
				t.Fatalf("status %d, %s", status, response)
			}
			p.old.SetPolicy("limit", `^(?!amq\.|shovel: )`, "queues", linktest.Object{"max-length": 5})
			p.do("start", p.source)
		}
		p.new.AwaitShovel("s", "terminated")
		p.new.Publish("amq.fanout", "", linktest.Numbered(20)...)
		p.new.SetPolicy("limit", "^orders$", "queues", linktest.Object{"max-length": 5})
		p.new.SetParameter("shovel", "s", exchangeShovel(linktest.Object{"dest-queue": "out"}))
		<-time.After(10 * time.Second)
		if n := p.new.Ready("out"); n != 20 {
			t.Errorf("the shovel has forwarded %d of 20 messages", n)
		}
	})
}

func TestFederationDownstreamGetsWarrenPublishes(t *testing.T) {
	const queue, relay = "federation: amq.fanout -> west", "federation: amq.fanout -> west B"
	runFromVersion3(t, func(p pair) {
		p.old.DeclareQueue(queue, amqp.Table{"x-internal-purpose": "federation"})
		p.old.With(func(ch *amqp.Channel) error {
			args := amqp.Table{"x-internal-purpose": "federation", "x-max-hops": 1, "x-downstream-name": "west"}
			return errors.Join(ch.ExchangeDeclare(relay, "x-federation-upstream", true, true, true, false, args),
				ch.ExchangeBind(relay, "", "amq.fanout", false, nil), ch.QueueBind(queue, "", relay, false, nil))
		})
		p.do("start", p.source)
		p.old.Publish("amq.fanout", "", "old")
		p.new.Publish("amq.fanout", "", "moved")
		<-time.After(10 * time.Second)
		if n := p.old.Ready(queue); n != 2 {
			t.Errorf("the downstream gets %d of 2 messages", n)
		}
	})
}

// addVHost creates the vhost "b" at the source, with the queue "orders".
func (p pair) addVHost() {
	p.old.Do(http.MethodPut, "/api/vhosts/b", linktest.Object{}, nil)
	for _, user := range []string{"mover", "guest"} {
		p.old.Do(http.MethodPut, "/api/permissions/b/"+user, linktest.Object{"configure": ".*", "write": ".*", "read": ".*"}, nil)
	}
	p.old.Do(http.MethodPut, "/api/queues/b/orders", linktest.Object{"durable": true}, nil)
}

// federateVHost federates the exchanges of one vhost at the source with those of another. Both vhost names
// must be URL-escaped.
func (p pair) federateVHost(down, up, pattern string) {
	p.federate(down, "exchanges", pattern, linktest.Object{"uri": "amqp:///" + up})
}

func (p pair) federate(vhost, applyTo, pattern string, upstream linktest.Object) {
	p.old.Do(http.MethodPut, "/api/parameters/federation-upstream/"+vhost+"/up", linktest.Object{"value": upstream}, nil)
	p.old.Do(http.MethodPut, "/api/policies/"+vhost+"/federate", linktest.Object{
		"pattern": pattern, "apply-to": applyTo, "definition": linktest.Object{"federation-upstream-set": "all"},
	}, nil)
}

// takeOrders empties the queue "orders" in the vhost "b", and returns the bodies.
func takeOrders(c *linktest.Cluster) (bodies []string) {
	var messages []struct{ Payload string }
	c.Do(http.MethodPost, "/api/queues/b/orders/get", linktest.Object{"count": 100, "ackmode": "ack_requeue_false", "encoding": "auto"}, &messages)
	for _, m := range messages {
		bodies = append(bodies, m.Payload)
	}
	return bodies
}

func TestShovelKeepingExchangeLosesNothing(t *testing.T) {
	run(t, func(p pair) {
		p.addVHost()
		p.old.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "orders", "dest-uri": "amqp:///b"})
		p.old.AwaitShovel("s", "running")
		p.do("start", p.source)
		p.old.Publish("", "orders", "old")
		p.new.Publish("", "orders", "moved")
		<-time.After(10 * time.Second)
		p.do("switch", api.MigrationSelection{})
		p.old.ClearParameter("shovel", "s")
		<-time.After(10 * time.Second)
		p.do("finish", nil)
		<-time.After(10 * time.Second)
		if got := takeOrders(p.new); !slices.Equal(got, []string{"old", "moved"}) {
			t.Errorf("got %q", got)
		}
	})
}

func TestFederationDoesNotCopyMovedMessage(t *testing.T) {
	run(t, func(p pair) {
		p.addVHost()
		p.federateVHost("b", "%2F", `^(?!amq\.)`)
		p.do("start", p.source)
		p.new.Do(http.MethodPost, "/api/exchanges/b/amq.default/publish", linktest.Object{
			"routing_key": "orders", "payload": "own", "payload_encoding": "string", "properties": linktest.Object{},
		}, nil)
		<-time.After(10 * time.Second)
		p.new.Publish("", "orders", "foreign")
		<-time.After(10 * time.Second)
		if got := takeOrders(p.old); !slices.Equal(got, []string{"own"}) {
			t.Errorf("got %q", got)
		}
	})
}

// Each link has an exchange, for which federation declares a queue in the other vhost.
func TestFederatedLinkExchangesAddNoLinks(t *testing.T) {
	run(t, func(p pair) {
		p.addVHost()
		p.federateVHost("b", "%2F", `^(?!amq\.)`)
		p.federateVHost("%2F", "b", `^(?!amq\.)`)
		p.do("start", p.source)
		<-time.After(6 * time.Second)
		if n := len(p.status().Queues); n != 2 {
			t.Errorf("%d queues have a link, want 2", n)
		}
	})
}

// The name of a federation link's queue contains the name of the downstream cluster.
func TestVHostFederationResumesUnderOldClusterName(t *testing.T) {
	runFromVersion3(t, func(p pair) {
		p.addVHost()
		p.old.Do(http.MethodPut, "/api/cluster-name", linktest.Object{"name": "east"}, nil)
		p.old.Do(http.MethodPost, "/api/bindings/b/e/amq.fanout/q/orders", linktest.Object{}, nil)
		p.federateVHost("b", "%2F", `^amq\.fanout$`)
		<-time.After(5 * time.Second)
		var plan api.MigrationPlan
		p.new.Do(http.MethodPost, api.MigrationPath+"/plan", p.source, &plan)
		if !strings.Contains(fmt.Sprint(plan.Obstacles), "cluster name") {
			t.Errorf("the plan does not mention the cluster name: %v", plan.Obstacles)
		}
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		<-time.After(5 * time.Second)
		p.new.Publish("amq.fanout", "", "during")
		p.old.Do(http.MethodDelete, "/api/parameters/federation-upstream/b/up", nil, nil)
		p.new.Do(http.MethodPut, "/api/cluster-name", linktest.Object{"name": "east"}, nil)
		<-time.After(10 * time.Second)
		p.do("finish", nil)
		p.new.Publish("amq.fanout", "", "after")
		<-time.After(10 * time.Second)
		if got := takeOrders(p.new); !slices.Equal(got, []string{"during", "after"}) {
			t.Errorf("got %q", got)
		}
	})
}

func TestLedgerNotFilledByQueueFederation(t *testing.T) {
	run(t, func(p pair) {
		p.addVHost()
		p.federate("b", "queues", `^(?!amq\.)`, linktest.Object{"uri": "amqp:///%2F", "queue": "orders"})
		p.old.Publish("", "orders", linktest.Numbered(3)...)
		p.do("start", p.source)
		<-time.After(2 * time.Minute)
		if n := p.old.Ready("orders") + p.new.Ready("orders") + len(takeOrders(p.old)) + len(takeOrders(p.new)); n != 3 {
			t.Errorf("%d of 3 messages are left", n)
		}
	})
}

// Queues of the same name have ledgers of the same name.
func TestLedgerNotConsumedByFederation(t *testing.T) {
	run(t, func(p pair) {
		const limit = "/api/vhost-limits/%2F/max-connections"
		p.addVHost()
		p.federate("b", "queues", `^(?!amq\.)`, linktest.Object{"uri": "amqp:///%2F"})
		p.do("start", p.source)
		<-time.After(time.Minute)
		p.new.Do(http.MethodPut, limit, linktest.Object{"value": 0}, nil) // delays one link
		p.new.Reset(p.old)
		<-time.After(time.Minute)
		p.new.Do(http.MethodDelete, limit, nil, nil)
		p.new.Publish("", "orders", "moved")
		<-time.After(time.Minute)
		if status := p.status(); p.old.Ready("orders") != 1 || status.Queues[0].InDoubt+status.Queues[1].InDoubt > 0 {
			t.Errorf("the message has not moved, or a manifest is lost: %+v", status.Queues)
		}
	})
}

func TestLinkExchangeNotFederated(t *testing.T) {
	run(t, func(p pair) {
		p.addVHost()
		p.old.Do(http.MethodPut, "/api/exchanges/b/events", linktest.Object{"type": "fanout", "durable": true}, nil)
		p.old.Do(http.MethodPost, "/api/bindings/b/e/events/q/orders", linktest.Object{}, nil)
		p.federate("b", "exchanges", `^(?!amq\.)`, linktest.Object{"uri": "amqp:///%2F", "exchange": "amq.fanout"})
		p.do("start", p.source)
		p.new.Do(http.MethodPost, "/api/exchanges/b/amq.default/publish", linktest.Object{
			"routing_key": "orders", "payload": "moved", "payload_encoding": "string", "properties": linktest.Object{},
		}, nil)
		<-time.After(10 * time.Second)
		p.old.Publish("amq.fanout", "", "federated")
		<-time.After(10 * time.Second)
		if got := takeOrders(p.old); !slices.Equal(got, []string{"moved", "federated"}) {
			t.Errorf("got %q", got)
		}
	})
}

func TestNamedExchangeFederationAddsNoLinks(t *testing.T) {
	run(t, func(p pair) {
		p.addVHost()
		p.federate("b", "exchanges", `^(?!amq\.)`, linktest.Object{"uri": "amqp:///%2F", "exchange": "amq.fanout"})
		p.federate("%2F", "exchanges", `^(?!amq\.)`, linktest.Object{"uri": "amqp:///b", "exchange": "amq.fanout"})
		p.do("start", p.source)
		<-time.After(6 * time.Second)
		if n := len(p.status().Queues); n != 2 {
			t.Errorf("%d queues have a link, want 2", n)
		}
	})
}
