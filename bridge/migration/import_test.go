package migration_test

import (
	"context"
	"net/http"
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/test/harness/client"
	"warren/test/sim/linktest"
)

func TestRedeclaredQueueGetsBindings(t *testing.T) {
	changed := amqp.Table{"x-max-priority": 5}
	for name, c := range map[string]struct {
		args     amqp.Table
		onWarren func(pair, amqp.Table)
	}{
		"redeclared by the import":                 {changed, func(pair, amqp.Table) {}},
		"redeclared on both brokers":               {changed, func(p pair, args amqp.Table) { p.new.DeclareQueue("orders", args) }},
		"redeclared by the operator after a delay": {nil, func(p pair, args amqp.Table) { <-time.After(10 * time.Second); p.new.DeclareQueue("orders", args) }},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(p pair) {
				p.old.Bind("orders", "", "amq.fanout")
				p.do("start", p.source)
				p.awaitSide("orders", api.SideRabbitMQ)
				repair := p.new.Cut(p.old) // no poll sees the deletion
				p.new.Do(http.MethodDelete, "/api/queues/%2F/orders", nil, nil)
				p.old.Do(http.MethodDelete, "/api/queues/%2F/orders", nil, nil)
				p.old.DeclareQueue("orders", c.args)
				p.old.Bind("orders", "", "amq.fanout")
				repair()
				c.onWarren(p, c.args)
				<-time.After(time.Minute)
				p.new.Publish("amq.fanout", "", "routed")
				p.old.AwaitReady("orders", 1)
			})
		})
	}
}

func TestShovelEditedToStreamStopsOldSource(t *testing.T) {
	for key, former := range map[string]string{"src-exchange": "amq.fanout", "src-queue": "former"} {
		t.Run(key, func(t *testing.T) {
			run(t, func(p pair) {
				const limit = "/api/vhost-limits/other/max-queues"
				readFrom := func(key, source string) {
					p.old.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", key: source, "dest-uri": "amqp://", "dest-queue": "orders"})
				}
				for _, stream := range []string{"former", "events"} {
					p.old.DeclareQueue(stream, amqp.Table{"x-queue-type": "stream"})
					p.old.Bind(stream, "", "amq.fanout")
				}
				p.old.Do(http.MethodPut, "/api/vhosts/other", nil, nil)
				readFrom(key, former)
				p.old.AwaitShovel("s", "running")
				deleteShovelQueues(p.old)
				p.do("start", p.source)
				p.do("switch", api.MigrationSelection{})
				p.new.AwaitShovel("s", "running")
				p.new.Do(http.MethodPut, limit, linktest.Object{"value": 0}, nil)
				p.old.Do(http.MethodPut, "/api/queues/other/unrelated", linktest.Object{"durable": true}, nil)
				readFrom("src-queue", "events")
				<-time.After(10 * time.Second)
				p.new.Publish("amq.fanout", "", "once")
				<-time.After(time.Second)
				p.new.Do(http.MethodDelete, limit, nil, nil)
				<-time.After(10 * time.Second)
				p.new.Publish("amq.fanout", "", "last")
				if got := linktest.Bodies(p.new.Drain("orders", 2)); !slices.Equal(got, []string{"once", "last"}) {
					t.Errorf("got %q", got)
				}
			})
		})
	}
}

func TestShovelEditedToTemporaryStopsWhileImportFails(t *testing.T) {
	run(t, func(p pair) {
		p.old.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
		p.old.Do(http.MethodPut, "/api/vhosts/other", nil, nil)
		p.old.SetParameter("shovel", "s", exchangeShovel(nil))
		p.old.AwaitShovel("s", "running")
		deleteShovelQueues(p.old)
		p.do("start", p.source)
		p.new.AwaitShovel("s", "running")
		p.new.Do(http.MethodPut, "/api/vhost-limits/other/max-queues", linktest.Object{"value": 0}, nil)
		p.old.Do(http.MethodPut, "/api/queues/other/unrelated", linktest.Object{"durable": true}, nil)
		p.old.SetParameter("shovel", "s", linktest.Object{
			"src-uri": "amqp://", "src-queue": "events", "dest-uri": "amqp://", "dest-queue": "orders", "src-delete-after": 5,
		})
		p.new.Await("the former shovel to be deleted", func() bool { return !exists(p.new, shovelPath) })
	})
}

func TestFinishImportsChangesWhileLinksStopped(t *testing.T) {
	run(t, func(p pair) {
		p.do("start", p.source)
		p.awaitSide("orders", api.SideRabbitMQ)
		ctx, cancel := context.WithTimeout(p.t.Context(), 100*time.Millisecond)
		defer cancel()
		web, base := p.new.HTTP(p.new.Node(0))
		if _, err := client.Guest(base).Over(web).Try(ctx, http.MethodPost, api.MigrationPath+"/abandon", nil); err == nil {
			p.t.Fatal("the command was not interrupted")
		}
		p.old.Bind("orders", "", "amq.fanout")
		<-time.After(10 * time.Second)
		p.do("finish", nil)
		p.new.Publish("amq.fanout", "", "routed")
		p.new.AwaitReady("orders", 1)
	})
}

func TestFailedShovelEditStopsOldSource(t *testing.T) {
	run(t, func(p pair) {
		const limit = "/api/vhost-limits/%2F/max-connections"
		readNewStream := func(name string) {
			p.old.DeclareQueue(name, amqp.Table{"x-queue-type": "stream"})
			p.old.Bind(name, "", "amq.fanout")
			p.old.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": name, "dest-uri": "amqp://", "dest-queue": "orders"})
		}
		readNewStream("former")
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		p.new.AwaitShovel("s", "running")
		ch := p.new.Channel()
		p.new.Do(http.MethodPut, limit, linktest.Object{"value": 0}, nil)
		readNewStream("events")
		<-time.After(20 * time.Second)
		if err := ch.Publish("amq.fanout", "", false, false, amqp.Publishing{Body: []byte("once")}); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Second)
		p.new.Do(http.MethodDelete, limit, nil, nil)
		<-time.After(20 * time.Second)
		p.new.Publish("amq.fanout", "", "last")
		if got := linktest.Bodies(p.new.Drain("orders", 2)); !slices.Equal(got, []string{"once", "last"}) {
			t.Errorf("got %q", got)
		}
	})
}

func TestExchangeShovelDoesNotDeclareDestination(t *testing.T) {
	run(t, func(p pair) {
		const limit = "/api/vhost-limits/%2F/max-queues"
		p.do("start", p.source)
		p.new.Do(http.MethodPut, limit, linktest.Object{"value": 1}, nil)
		repair := p.new.Cut(p.old)
		p.old.DeclareQueue("audit", amqp.Table{"x-queue-type": "stream"})
		p.old.SetParameter("shovel", "s", exchangeShovel(linktest.Object{"dest-queue": "audit", "dest-queue-args": linktest.Object{}}))
		p.old.AwaitShovel("s", "running")
		deleteShovelQueues(p.old)
		repair()
		p.new.Await("the shovel to be imported", func() bool { return exists(p.new, shovelPath) })
		repair = p.new.Cut(p.old) // the shovel retries before the import does
		p.new.Do(http.MethodDelete, limit, nil, nil)
		<-time.After(10 * time.Second)
		p.new.Publish("amq.fanout", "", "first")
		repair()
		p.new.AwaitReady("audit", 1)
		var audit struct{ Type string }
		p.new.Do(http.MethodGet, "/api/queues/%2F/audit", nil, &audit)
		if audit.Type != "stream" {
			t.Errorf("the destination is a %s queue", audit.Type)
		}
		p.new.Await("the shovel to get its full definition", func() bool { return len(p.status().PausedLinks) == 0 })
	})
}

func TestSwitchWaitsForDeadLetterQueue(t *testing.T) {
	run(t, func(p pair) {
		const limit = "/api/vhost-limits/%2F/max-queues"
		p.do("start", p.source)
		p.new.Do(http.MethodPut, limit, linktest.Object{"value": 2}, nil)
		p.old.DeclareQueue("retry", amqp.Table{"x-message-ttl": 60_000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work"})
		p.old.DeclareQueue("work", nil)
		p.awaitSide("retry", api.SideRabbitMQ)
		p.old.Publish("", "retry", linktest.Numbered(20)...)
		<-time.After(10 * time.Second)
		p.expectRefusal("switch", api.MigrationSelection{}, "its dead letters")
		<-time.After(2 * time.Minute)
		p.new.Do(http.MethodDelete, limit, nil, nil)
		<-time.After(time.Minute)
		p.do("switch", api.MigrationSelection{})
		p.new.AwaitReady("work", 20)
	})
}

func TestShovelDeletedWhilePendingStaysDeleted(t *testing.T) {
	run(t, func(p pair) {
		const limit = "/api/vhost-limits/%2F/max-queues"
		p.do("start", p.source)
		p.new.Do(http.MethodPut, limit, linktest.Object{"value": 1}, nil)
		p.old.DeclareQueue("audit", nil)
		p.old.SetParameter("shovel", "s", exchangeShovel(linktest.Object{"dest-queue": "audit"}))
		p.old.AwaitShovel("s", "running")
		deleteShovelQueues(p.old)
		p.new.Await("the shovel to be imported", func() bool { return exists(p.new, shovelPath) })
		<-time.After(10 * time.Second)
		p.old.ClearParameter("shovel", "s")
		p.new.ClearParameter("shovel", "s")
		p.old.Bind("audit", "", "amq.fanout")
		p.new.Do(http.MethodDelete, limit, nil, nil)
		<-time.After(time.Minute)
		p.new.Publish("amq.fanout", "", "once")
		<-time.After(10 * time.Second)
		if n := p.old.Ready("audit"); n != 1 || exists(p.new, shovelPath) {
			t.Errorf("1 message became %d; the shovel exists: %v", n, exists(p.new, shovelPath))
		}
	})
}

func TestShovelDeletedWithPendingEditStaysDeleted(t *testing.T) {
	run(t, func(p pair) {
		definition := linktest.Object{"src-uri": "amqp://", "src-queue": "events", "dest-uri": "amqp://", "dest-queue": "orders"}
		p.old.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
		p.old.Bind("events", "", "amq.fanout")
		p.old.SetParameter("shovel", "s", definition)
		p.do("start", p.source)
		p.new.AwaitShovel("s", "running")
		p.breakImport()
		definition["src-prefetch-count"] = 10
		p.old.SetParameter("shovel", "s", definition)
		p.new.Await("the edit to be recorded as paused", func() bool { return len(p.status().PausedLinks) == 1 })
		p.old.ClearParameter("shovel", "s")
		p.new.ClearParameter("shovel", "s")
		p.old.Bind("orders", "", "amq.fanout")
		<-time.After(10 * time.Second)
		p.new.Do(http.MethodDelete, "/api/vhost-limits/%2F/max-queues", nil, nil)
		<-time.After(time.Minute)
		p.new.Publish("amq.fanout", "", "once")
		<-time.After(10 * time.Second)
		if n := p.old.Ready("orders"); n != 1 || exists(p.new, shovelPath) {
			t.Errorf("1 message became %d; the shovel exists: %v", n, exists(p.new, shovelPath))
		}
	})
}
