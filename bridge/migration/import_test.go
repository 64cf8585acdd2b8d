package migration_test

import (
	"context"
	"net/http"
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/internal/longtest"
	"warren/management/api"
	"warren/test/harness/client"
	"warren/test/sim/linktest"
)

func TestRedeclaredQueueGetsBindings(t *testing.T) {
	longtest.Require(t, "runs two brokers for minutes of simulated time")
	changedArgs := amqp.Table{"x-max-priority": 5}
	for name, c := range map[string]struct {
		args     amqp.Table
		onWarren func(brokerPair, amqp.Table)
	}{
		"redeclared by the import":   {changedArgs, func(brokerPair, amqp.Table) {}},
		"redeclared on both brokers": {changedArgs, func(p brokerPair, args amqp.Table) { p.warren.DeclareQueue("orders", args) }},
		"redeclared by the operator after a delay": {nil, func(p brokerPair, args amqp.Table) {
			<-time.After(10 * time.Second)
			p.warren.DeclareQueue("orders", args)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withBrokers(t, func(p brokerPair) {
				p.rabbit.Bind("orders", "", "amq.fanout")
				p.migrate("start", p.source)
				p.awaitSide("orders", api.SideRabbitMQ)
				repair := p.warren.Cut(p.rabbit) // keeps the coordinator from observing the deletion
				p.warren.Do(http.MethodDelete, "/api/queues/%2F/orders", nil, nil)
				p.rabbit.Do(http.MethodDelete, "/api/queues/%2F/orders", nil, nil)
				p.rabbit.DeclareQueue("orders", c.args)
				p.rabbit.Bind("orders", "", "amq.fanout")
				repair()
				c.onWarren(p, c.args)
				<-time.After(time.Minute)
				p.warren.Publish("amq.fanout", "", "routed")
				p.rabbit.AwaitReady("orders", 1)
			})
		})
	}
}

func TestShovelEditedToStreamStopsOldSource(t *testing.T) {
	for key, oldSource := range map[string]string{"src-exchange": "amq.fanout", "src-queue": "former"} {
		t.Run(key, func(t *testing.T) {
			withBrokers(t, func(p brokerPair) {
				const limitPath = "/api/vhost-limits/other/max-queues"
				readFrom := func(key, source string) {
					p.rabbit.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", key: source, "dest-uri": "amqp://", "dest-queue": "orders"})
				}
				for _, stream := range []string{"former", "events"} {
					p.rabbit.DeclareQueue(stream, amqp.Table{"x-queue-type": "stream"})
					p.rabbit.Bind(stream, "", "amq.fanout")
				}
				p.rabbit.Do(http.MethodPut, "/api/vhosts/other", nil, nil)
				readFrom(key, oldSource)
				p.rabbit.AwaitShovel("s", "running")
				deleteShovelQueues(p.rabbit)
				p.migrate("start", p.source)
				p.migrate("switch", api.MigrationSelection{})
				p.warren.AwaitShovel("s", "running")
				p.warren.Do(http.MethodPut, limitPath, linktest.Object{"value": 0}, nil)
				p.rabbit.Do(http.MethodPut, "/api/queues/other/unrelated", linktest.Object{"durable": true}, nil)
				readFrom("src-queue", "events")
				<-time.After(10 * time.Second)
				p.warren.Publish("amq.fanout", "", "once")
				<-time.After(time.Second)
				p.warren.Do(http.MethodDelete, limitPath, nil, nil)
				<-time.After(10 * time.Second)
				p.warren.Publish("amq.fanout", "", "last")
				if got := linktest.Bodies(p.warren.Drain("orders", 2)); !slices.Equal(got, []string{"once", "last"}) {
					t.Errorf("got %q", got)
				}
			})
		})
	}
}

func TestShovelEditedToTemporaryStopsWhileImportFails(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
		p.rabbit.Do(http.MethodPut, "/api/vhosts/other", nil, nil)
		p.rabbit.SetParameter("shovel", "s", exchangeShovel(nil))
		p.rabbit.AwaitShovel("s", "running")
		deleteShovelQueues(p.rabbit)
		p.migrate("start", p.source)
		p.warren.AwaitShovel("s", "running")
		p.warren.Do(http.MethodPut, "/api/vhost-limits/other/max-queues", linktest.Object{"value": 0}, nil)
		p.rabbit.Do(http.MethodPut, "/api/queues/other/unrelated", linktest.Object{"durable": true}, nil)
		p.rabbit.SetParameter("shovel", "s", linktest.Object{
			"src-uri": "amqp://", "src-queue": "events", "dest-uri": "amqp://", "dest-queue": "orders", "src-delete-after": 5,
		})
		p.warren.Await("the former shovel to be deleted", func() bool { return !exists(p.warren, shovelPath) })
	})
}

func TestFinishImportsChangesWhileLinksStopped(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.migrate("start", p.source)
		p.awaitSide("orders", api.SideRabbitMQ)
		ctx, cancel := context.WithTimeout(p.t.Context(), 100*time.Millisecond)
		defer cancel()
		web, base := p.warren.HTTP(p.warren.Node(0))
		if _, err := client.Guest(base).WithClient(web).Try(ctx, http.MethodPost, api.MigrationPath+"/abandon", nil); err == nil {
			p.t.Fatal("the command was not interrupted")
		}
		p.rabbit.Bind("orders", "", "amq.fanout")
		<-time.After(10 * time.Second)
		p.migrate("finish", nil)
		p.warren.Publish("amq.fanout", "", "routed")
		p.warren.AwaitReady("orders", 1)
	})
}

func TestFailedShovelEditStopsOldSource(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		const limitPath = "/api/vhost-limits/%2F/max-connections"
		readNewStream := func(name string) {
			p.rabbit.DeclareQueue(name, amqp.Table{"x-queue-type": "stream"})
			p.rabbit.Bind(name, "", "amq.fanout")
			p.rabbit.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": name, "dest-uri": "amqp://", "dest-queue": "orders"})
		}
		readNewStream("former")
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.warren.AwaitShovel("s", "running")
		ch := p.warren.Channel()
		p.warren.Do(http.MethodPut, limitPath, linktest.Object{"value": 0}, nil)
		readNewStream("events")
		<-time.After(20 * time.Second)
		if err := ch.Publish("amq.fanout", "", false, false, amqp.Publishing{Body: []byte("once")}); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Second)
		p.warren.Do(http.MethodDelete, limitPath, nil, nil)
		<-time.After(20 * time.Second)
		p.warren.Publish("amq.fanout", "", "last")
		if got := linktest.Bodies(p.warren.Drain("orders", 2)); !slices.Equal(got, []string{"once", "last"}) {
			t.Errorf("got %q", got)
		}
	})
}

func TestExchangeShovelDoesNotDeclareDestination(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		const limitPath = "/api/vhost-limits/%2F/max-queues"
		p.migrate("start", p.source)
		p.warren.Do(http.MethodPut, limitPath, linktest.Object{"value": 1}, nil)
		repair := p.warren.Cut(p.rabbit)
		p.rabbit.DeclareQueue("audit", amqp.Table{"x-queue-type": "stream"})
		p.rabbit.SetParameter("shovel", "s", exchangeShovel(linktest.Object{"dest-queue": "audit", "dest-queue-args": linktest.Object{}}))
		p.rabbit.AwaitShovel("s", "running")
		deleteShovelQueues(p.rabbit)
		repair()
		p.warren.Await("the shovel to be imported", func() bool { return exists(p.warren, shovelPath) })
		repair = p.warren.Cut(p.rabbit) // the shovel retries before the import does
		p.warren.Do(http.MethodDelete, limitPath, nil, nil)
		<-time.After(10 * time.Second)
		p.warren.Publish("amq.fanout", "", "first")
		repair()
		p.warren.AwaitReady("audit", 1)
		var audit struct{ Type string }
		p.warren.Do(http.MethodGet, "/api/queues/%2F/audit", nil, &audit)
		if audit.Type != "stream" {
			t.Errorf("destination queue type = %s, want stream", audit.Type)
		}
		p.warren.Await("the shovel to get its full definition", func() bool { return len(p.status().PausedLinks) == 0 })
	})
}

func TestSwitchWaitsForDeadLetterQueue(t *testing.T) {
	longtest.Require(t, "runs two brokers through a long migration")
	withBrokers(t, func(p brokerPair) {
		const limitPath = "/api/vhost-limits/%2F/max-queues"
		p.migrate("start", p.source)
		p.warren.Do(http.MethodPut, limitPath, linktest.Object{"value": 2}, nil)
		p.rabbit.DeclareQueue("retry", amqp.Table{"x-message-ttl": 60_000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work"})
		p.rabbit.DeclareQueue("work", nil)
		p.awaitSide("retry", api.SideRabbitMQ)
		p.rabbit.Publish("", "retry", linktest.Numbered(20)...)
		<-time.After(10 * time.Second)
		p.expectRefusal("switch", api.MigrationSelection{}, "its dead letters")
		<-time.After(2 * time.Minute)
		p.warren.Do(http.MethodDelete, limitPath, nil, nil)
		<-time.After(time.Minute)
		p.migrate("switch", api.MigrationSelection{})
		p.warren.AwaitReady("work", 20)
	})
}

func TestShovelDeletedWhilePendingStaysDeleted(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		const limitPath = "/api/vhost-limits/%2F/max-queues"
		p.migrate("start", p.source)
		p.warren.Do(http.MethodPut, limitPath, linktest.Object{"value": 1}, nil)
		p.rabbit.DeclareQueue("audit", nil)
		p.rabbit.SetParameter("shovel", "s", exchangeShovel(linktest.Object{"dest-queue": "audit"}))
		p.rabbit.AwaitShovel("s", "running")
		deleteShovelQueues(p.rabbit)
		p.warren.Await("the shovel to be imported", func() bool { return exists(p.warren, shovelPath) })
		<-time.After(10 * time.Second)
		p.rabbit.ClearParameter("shovel", "s")
		p.warren.ClearParameter("shovel", "s")
		p.rabbit.Bind("audit", "", "amq.fanout")
		p.warren.Do(http.MethodDelete, limitPath, nil, nil)
		<-time.After(time.Minute)
		p.warren.Publish("amq.fanout", "", "once")
		<-time.After(10 * time.Second)
		if n := p.rabbit.Ready("audit"); n != 1 || exists(p.warren, shovelPath) {
			t.Errorf("got %d messages, shovel exists = %v; want 1 and false", n, exists(p.warren, shovelPath))
		}
	})
}

func TestShovelDeletedWithPendingEditStaysDeleted(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		definition := linktest.Object{"src-uri": "amqp://", "src-queue": "events", "dest-uri": "amqp://", "dest-queue": "orders"}
		p.rabbit.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
		p.rabbit.Bind("events", "", "amq.fanout")
		p.rabbit.SetParameter("shovel", "s", definition)
		p.migrate("start", p.source)
		p.warren.AwaitShovel("s", "running")
		p.breakImport()
		definition["src-prefetch-count"] = 10
		p.rabbit.SetParameter("shovel", "s", definition)
		p.warren.Await("the edit to be recorded as paused", func() bool { return len(p.status().PausedLinks) == 1 })
		p.rabbit.ClearParameter("shovel", "s")
		p.warren.ClearParameter("shovel", "s")
		p.rabbit.Bind("orders", "", "amq.fanout")
		<-time.After(10 * time.Second)
		p.warren.Do(http.MethodDelete, "/api/vhost-limits/%2F/max-queues", nil, nil)
		<-time.After(time.Minute)
		p.warren.Publish("amq.fanout", "", "once")
		<-time.After(10 * time.Second)
		if n := p.rabbit.Ready("orders"); n != 1 || exists(p.warren, shovelPath) {
			t.Errorf("got %d messages, shovel exists = %v; want 1 and false", n, exists(p.warren, shovelPath))
		}
	})
}
