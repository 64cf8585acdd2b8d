package migration_test

import (
	"maps"
	"net/http"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/internal/longtest"
	"warren/management/api"
	"warren/test/sim/linktest"
	simnet "warren/test/sim/network"
)

// startWithRetryBacklog starts a migration whose source has 3 messages in the queue "retry". After a minute they
// are dead-lettered to the queue "kept", through an exchange and its alternate exchange.
func (p brokerPair) startWithRetryBacklog(exchange string) {
	p.rabbit.DeclareExchange("dead", "direct")
	p.rabbit.DeclareExchange("rest", "fanout")
	p.rabbit.SetPolicy("rest", "^"+exchange+"$", "exchanges", linktest.Object{"alternate-exchange": "rest"})
	p.rabbit.DeclareQueue("kept", nil)
	p.rabbit.Bind("kept", "key", "rest")
	p.rabbit.DeclareQueue("retry", amqp.Table{"x-message-ttl": 60_000, "x-dead-letter-exchange": exchange})
	p.rabbit.Publish("", "retry", linktest.Numbered(3)...)
	p.migrate("start", p.source)
}

func TestSwitchLosesNoDeadLetters(t *testing.T) {
	longtest.Require(t, "runs two brokers through a long migration")
	remove := func(p brokerPair, path string) { p.warren.Do(http.MethodDelete, "/api/"+path, nil, nil) }
	awaitPoll := func() { <-time.After(10 * time.Second) }
	for name, c := range map[string]struct {
		exchange string
		change   func(brokerPair)
	}{
		"intact route":      {"dead", func(brokerPair) {}},
		"missing binding":   {"dead", func(p brokerPair) { remove(p, "bindings/%2F/e/rest/q/kept/key"); awaitPoll() }},
		"recreated queue":   {"dead", func(p brokerPair) { remove(p, "queues/%2F/kept"); p.warren.DeclareQueue("kept", nil); awaitPoll() }},
		"built-in exchange": {"amq.direct", func(p brokerPair) { remove(p, "exchanges/%2F/rest"); awaitPoll() }},
		"hidden alternate exchange": {"dead", func(p brokerPair) {
			p.setPolicyWithPriority(p.warren, "own", "^dead$", 1, linktest.Object{"max-length": 1})
			awaitPoll()
		}},
		"exchange deleted before a poll": {"dead", func(p brokerPair) { remove(p, "exchanges/%2F/rest") }},
		"exchange deleted before migrate back": {"dead", func(p brokerPair) {
			remove(p, "exchanges/%2F/rest")
			awaitPoll()
			p.migrate("back", api.MigrationSelection{})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withBrokers(t, func(p brokerPair) {
				p.startWithRetryBacklog(c.exchange)
				c.change(p)
				status, text := p.warren.Request(http.MethodPost, api.MigrationPath+"/switch", api.MigrationSelection{Queues: []string{"retry"}})
				<-time.After(90 * time.Second)
				if kept := p.rabbit.Ready("kept"); kept != 3 || name == "intact route" && status != http.StatusOK {
					t.Errorf("%d of 3 dead letters were kept; switch: %d %s", kept, status, text)
				}
			})
		})
	}
}

func TestBackWaitsForDeadLetterRoute(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.startWithRetryBacklog("dead")
		p.migrate("switch", api.MigrationSelection{})
		p.warren.AwaitReady("retry", 3)
		p.rabbit.Do(http.MethodDelete, "/api/bindings/%2F/e/rest/q/kept/key", nil, nil)
		p.expectRefusal("back", api.MigrationSelection{}, "lacks a binding from 'rest' to 'kept'")
		p.rabbit.Bind("kept", "key", "rest")
		p.migrate("back", api.MigrationSelection{})
		<-time.After(90 * time.Second)
		p.rabbit.AwaitReady("kept", 3)
	})
}

var deadLetterShovel = linktest.Object{"src-uri": "amqp://", "src-exchange": "dead", "src-exchange-key": "retry", "dest-uri": "amqp://", "dest-queue": "kept"}

// checkDeadLettersKept sends a migration command, which may be refused, and expects a total of 3 dead letters
// in the queues "kept" of the two brokers.
func (p brokerPair) checkDeadLettersKept(action string, body any) {
	p.t.Helper()
	status, text := p.warren.Request(http.MethodPost, api.MigrationPath+"/"+action, body)
	<-time.After(90 * time.Second)
	if kept := max(p.rabbit.Ready("kept"), 0) + max(p.warren.Ready("kept"), 0); kept != 3 {
		p.t.Errorf("%d of 3 dead letters were kept; %s: %d %s", kept, action, status, text)
	}
}

func declareRetryTopology(c *linktest.Cluster, kind string) {
	c.DeclareExchange("dead", kind)
	c.DeclareQueue("kept", nil)
	c.DeclareQueue("retry", amqp.Table{"x-message-ttl": 60_000, "x-dead-letter-exchange": "dead"})
}

func TestBackKeepsWarrenOnlyDeadLetters(t *testing.T) {
	longtest.Require(t, "runs two brokers through a long migration")
	for name, change := range map[string]func(brokerPair){
		"shovel": func(p brokerPair) {
			p.warren.SetParameter("shovel", "s", deadLetterShovel)
			p.warren.AwaitShovel("s", "running")
		},
		"type of exchange": func(p brokerPair) {
			p.warren.Do(http.MethodDelete, "/api/exchanges/%2F/dead", nil, nil)
			p.warren.DeclareExchange("dead", "fanout")
			p.warren.Bind("kept", "", "dead")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withBrokers(t, func(p brokerPair) {
				declareRetryTopology(p.rabbit, "direct")
				p.migrate("start", p.source)
				p.migrate("switch", api.MigrationSelection{})
				change(p)
				p.warren.Publish("", "retry", linktest.Numbered(3)...)
				p.checkDeadLettersKept("back", api.MigrationSelection{})
			})
		})
	}
}

func TestShovelOnBothBrokersIsDeadLetterRoute(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		declareRetryTopology(p.rabbit, "fanout")
		p.rabbit.SetParameter("shovel", "s", deadLetterShovel)
		p.rabbit.AwaitShovel("s", "running")
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.migrate("back", api.MigrationSelection{})
	})
}

func TestStartKeepsLocalBacklogDeadLetters(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		declareRetryTopology(p.rabbit, "fanout")
		declareRetryTopology(p.warren, "fanout")
		p.warren.Bind("kept", "", "dead")
		p.warren.Publish("", "retry", linktest.Numbered(3)...)
		p.checkDeadLettersKept("start", p.source)
	})
}

func TestBackKeepsExportedQueueDeadLetters(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.DeclareExchange("dead", "direct")
		p.migrate("start", p.source)
		p.warren.Do(http.MethodDelete, "/api/exchanges/%2F/dead", nil, nil)
		p.warren.With(func(ch *amqp.Channel) error {
			return ch.ExchangeDeclare("dead", "direct", true, false, false, false, amqp.Table{"alternate-exchange": "amq.fanout"})
		})
		p.warren.DeclareQueue("kept", nil)
		p.warren.Bind("kept", "", "amq.fanout")
		p.warren.DeclareQueue("retry", amqp.Table{"x-message-ttl": 60_000, "x-dead-letter-exchange": "dead"})
		p.warren.Publish("", "retry", linktest.Numbered(3)...)
		p.checkDeadLettersKept("back", api.MigrationSelection{})
	})
}

func TestSwitchKeepsChainedDeadLetters(t *testing.T) {
	longtest.Require(t, "runs two brokers through a long migration")
	withBrokers(t, func(p brokerPair) {
		declareRetryTopology(p.rabbit, "fanout")
		p.rabbit.Bind("kept", "key", "dead")
		p.rabbit.DeclareQueue("first", amqp.Table{"x-message-ttl": 30_000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "retry"})
		p.migrate("start", p.source)
		p.warren.Do(http.MethodDelete, "/api/bindings/%2F/e/dead/q/kept/key", nil, nil)
		p.rabbit.Publish("", "first", linktest.Numbered(3)...)
		status, text := p.warren.Request(http.MethodPost, api.MigrationPath+"/switch", api.MigrationSelection{Queues: []string{"first"}})
		<-time.After(10 * time.Second)
		repair := p.warren.Cut(p.rabbit)
		<-time.After(2 * time.Minute)
		repair()
		<-time.After(2 * time.Minute)
		if kept := p.rabbit.Ready("kept"); kept != 3 {
			t.Errorf("%d of 3 dead letters were kept; switch: %d %s", kept, status, text)
		}
	})
}

func TestLinkWaitsForDestinationRoute(t *testing.T) {
	for _, command := range []string{"switch", "back"} {
		t.Run(command, func(t *testing.T) {
			withBrokers(t, func(p brokerPair) {
				declareRetryTopology(p.rabbit, "fanout")
				p.rabbit.Bind("kept", "key", "dead")
				p.migrate("start", p.source)
				p.migrate(command, api.MigrationSelection{})
				from, to := p.rabbit, p.warren
				if command == "back" {
					from, to = to, from
				}
				to.Do(http.MethodDelete, "/api/bindings/%2F/e/dead/q/kept/key", nil, nil)
				<-time.After(10 * time.Second)
				from.Publish("", "retry", linktest.Numbered(3)...)
				<-time.After(10 * time.Second)
				if n := to.Ready("retry"); n != 0 {
					t.Fatalf("%d messages moved without a dead-letter route, want 0", n)
				}
				to.Bind("kept", "key", "dead")
				to.AwaitReady("retry", 3)
			})
		})
	}
}

func TestSwitchKeepsDefaultExchangeDeadLetters(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.DeclareQueue("kept", nil)
		p.rabbit.DeclareQueue("retry", amqp.Table{"x-message-ttl": 60_000, "x-dead-letter-exchange": ""})
		p.rabbit.Bind("retry", "", "amq.fanout")
		p.migrate("start", p.source)
		p.warren.Do(http.MethodDelete, "/api/queues/%2F/kept", nil, nil)
		p.rabbit.Publish("amq.fanout", "kept", linktest.Numbered(3)...)
		p.checkDeadLettersKept("switch", api.MigrationSelection{Queues: []string{"retry"}})
	})
}

func TestLinkWaitsForDownstreamDeadLetterExchange(t *testing.T) {
	longtest.Require(t, "runs two brokers through a long migration")
	withBrokers(t, func(p brokerPair) {
		p.rabbit.DeclareQueue("kept", nil)
		p.rabbit.DeclareQueue("retry", amqp.Table{"x-message-ttl": 30_000})
		p.rabbit.DeclareQueue("first", amqp.Table{"x-message-ttl": 30_000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "retry"})
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.setPolicyWithPriority(p.warren, "own", "^retry$", 1, linktest.Object{"max-length": 1000})
		p.rabbit.SetPolicy("dead", "^retry$", "queues", linktest.Object{"dead-letter-exchange": "", "dead-letter-routing-key": "kept"})
		<-time.After(10 * time.Second)
		p.rabbit.Publish("", "first", linktest.Numbered(3)...)
		<-time.After(90 * time.Second)
		p.warren.Do(http.MethodDelete, "/api/policies/%2F/own", nil, nil)
		p.checkDeadLettersKept("switch", api.MigrationSelection{Queues: []string{"kept"}})
	})
}

func TestBackKeepsDeadLettersWithDifferentShovelKey(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		declareRetryTopology(p.rabbit, "direct")
		oldDefinition := maps.Clone(deadLetterShovel)
		oldDefinition["src-exchange-key"] = "former"
		p.rabbit.SetParameter("shovel", "s", oldDefinition)
		p.rabbit.AwaitShovel("s", "running")
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.warren.SetParameter("shovel", "s", deadLetterShovel)
		<-time.After(10 * time.Second)
		p.warren.Publish("", "retry", linktest.Numbered(3)...)
		p.checkDeadLettersKept("back", api.MigrationSelection{})
	})
}

func TestMissingRouteDoesNotDuplicateRound(t *testing.T) {
	longtest.Require(t, "runs two brokers through a long migration")
	withBrokers(t, func(p brokerPair) {
		p.rabbit.DeclareQueue("work", amqp.Table{"x-dead-letter-exchange": "amq.fanout"})
		p.migrate("start", p.source)
		<-time.After(time.Minute)                                                            // a link distrusts the receipts of a broker that has just started
		p.rabbit.Impair(p.warren.Cluster, simnet.Impairment{Latency: 50 * time.Millisecond}) // delays the confirm
		p.warren.Publish("", "work", "one")
		for p.rabbit.Ready("work") == 0 {
			<-time.After(time.Millisecond)
		}
		repair := p.warren.Cut(p.rabbit)
		p.warren.Bind("orders", "", "amq.fanout")
		<-time.After(2 * time.Minute)
		if p.warren.Ready("work") != 1 {
			t.Fatal("the disconnect did not interrupt a round")
		}
		repair()
		p.migrate("switch", api.MigrationSelection{})
		<-time.After(2 * time.Minute)
		if n := p.rabbit.Ready("work") + p.warren.Ready("work"); n != 1 {
			t.Errorf("the brokers have %d copies of one message", n)
		}
	})
}

func TestSwitchRefusedWhileDeadLetterQueueLimited(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		declareRetryTopology(p.rabbit, "fanout")
		p.rabbit.Bind("kept", "", "dead")
		p.migrate("start", p.source)
		p.warren.SetPolicy("short", "^kept$", "queues", linktest.Object{"message-ttl": 1})
		p.expectRefusal("switch", api.MigrationSelection{Queues: []string{"retry"}}, "the same message-ttl of 'kept'")
	})
}

func TestSwitchKeepsDeadLettersBehindShovel(t *testing.T) {
	longtest.Require(t, "runs two brokers through a long migration")
	toExchange := maps.Clone(deadLetterShovel)
	delete(toExchange, "dest-queue")
	toExchange["dest-exchange"] = "amq.fanout"
	for name, c := range map[string]struct {
		shovel linktest.Object
		change func(brokerPair)
	}{
		"intact route": {toExchange, func(p brokerPair) { p.migrate("switch", api.MigrationSelection{Queues: []string{"retry"}}) }},
		"missing binding": {toExchange, func(p brokerPair) {
			p.warren.Do(http.MethodDelete, "/api/bindings/%2F/e/amq.fanout/q/kept/key", nil, nil)
		}},
		"limit": {deadLetterShovel, func(p brokerPair) { p.warren.SetPolicy("short", "^kept$", "queues", linktest.Object{"message-ttl": 1}) }},
		"other destination": {deadLetterShovel, func(p brokerPair) {
			other := maps.Clone(toExchange)
			other["dest-exchange"] = "amq.topic"
			p.warren.SetParameter("shovel", "s", other)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withBrokers(t, func(p brokerPair) {
				declareRetryTopology(p.rabbit, "fanout")
				p.rabbit.Bind("kept", "key", "amq.fanout")
				p.rabbit.SetParameter("shovel", "s", c.shovel)
				p.rabbit.AwaitShovel("s", "running")
				p.migrate("start", p.source)
				p.warren.AwaitShovel("s", "running")
				p.rabbit.Publish("", "retry", linktest.Numbered(3)...)
				c.change(p)
				<-time.After(10 * time.Second)
				p.checkDeadLettersKept("switch", api.MigrationSelection{Queues: []string{"retry"}})
			})
		})
	}
}

func TestSwitchKeepsReaddressedDeadLetters(t *testing.T) {
	byKey := linktest.Object{"src-uri": "amqp://", "src-exchange": "dead", "dest-uri": "amqp://", "dest-exchange": "amq.direct", "dest-exchange-key": "key"}
	withBrokers(t, func(p brokerPair) {
		declareRetryTopology(p.rabbit, "fanout")
		p.rabbit.Bind("kept", "key", "amq.direct")
		p.rabbit.SetParameter("shovel", "s", byKey)
		p.rabbit.AwaitShovel("s", "running")
		p.migrate("start", p.source)
		p.warren.AwaitShovel("s", "running")
		p.rabbit.Publish("", "retry", linktest.Numbered(3)...)
		other := maps.Clone(byKey)
		other["dest-exchange-key"] = "other"
		p.warren.SetParameter("shovel", "s", other)
		<-time.After(10 * time.Second)
		p.checkDeadLettersKept("switch", api.MigrationSelection{Queues: []string{"retry"}})
	})
}

func TestSwitchKeepsDeadLettersShoveledToOwnExchange(t *testing.T) {
	longtest.Require(t, "runs two brokers through a long migration")
	withBrokers(t, func(p brokerPair) {
		declareRetryTopology(p.rabbit, "fanout")
		p.rabbit.Do(http.MethodPost, "/api/bindings/%2F/e/dead/e/amq.fanout", linktest.Object{}, nil)
		p.rabbit.Do(http.MethodPut, "/api/vhosts/far", linktest.Object{}, nil)
		p.rabbit.Do(http.MethodPut, "/api/permissions/far/mover", linktest.Object{"configure": ".*", "write": ".*", "read": ".*"}, nil)
		p.rabbit.Do(http.MethodPut, "/api/permissions/far/guest", linktest.Object{"configure": ".*", "write": ".*", "read": ".*"}, nil)
		p.rabbit.Do(http.MethodPut, "/api/exchanges/far/dead", linktest.Object{"type": "fanout", "durable": true}, nil)
		p.rabbit.Do(http.MethodPut, "/api/queues/far/kept", linktest.Object{"durable": true}, nil)
		p.rabbit.Do(http.MethodPost, "/api/bindings/far/e/dead/q/kept", linktest.Object{"routing_key": "key"}, nil)
		p.rabbit.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-exchange": "amq.fanout", "dest-uri": "amqp:///far"})
		p.rabbit.AwaitShovel("s", "running")
		p.migrate("start", p.source)
		p.warren.AwaitShovel("s", "running")
		p.rabbit.SetParameter("shovel", "home", linktest.Object{"src-uri": "amqp:///far", "src-queue": "kept", "dest-uri": "amqp://", "dest-queue": "kept"})
		p.rabbit.Publish("", "retry", linktest.Numbered(3)...)
		p.warren.Do(http.MethodDelete, "/api/bindings/far/e/dead/q/kept/key", nil, nil)
		<-time.After(10 * time.Second)
		p.checkDeadLettersKept("switch", api.MigrationSelection{Queues: []string{"retry"}})
	})
}

func TestOtherShovelBufferIsNotDeadLetterRoute(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		const limitPath = "/api/vhost-limits/%2F/max-queues"
		declareRetryTopology(p.rabbit, "fanout")
		other := maps.Clone(deadLetterShovel)
		other["dest-queue"] = "orders"
		p.rabbit.SetParameter("shovel", "s 2", other)
		p.rabbit.AwaitShovel("s 2", "running")
		p.migrate("start", p.source)
		p.warren.AwaitShovel("s 2", "running")
		p.warren.Do(http.MethodPut, limitPath, linktest.Object{"value": 1}, nil)
		p.rabbit.SetParameter("shovel", "s", deadLetterShovel)
		p.rabbit.AwaitShovel("s", "running")
		p.warren.AwaitShovel("s", "terminated")
		p.rabbit.Publish("", "retry", linktest.Numbered(3)...)
		p.checkDeadLettersKept("switch", api.MigrationSelection{Queues: []string{"retry"}})
	})
}

// A consumer may retry a message by publishing it to the exchange that it came from.
func TestRepublishedMessageIsNotReceipt(t *testing.T) {
	longtest.Require(t, "runs two brokers through a long migration")
	for cutDelay := 100 * time.Millisecond; cutDelay <= 300*time.Millisecond; cutDelay += 50 * time.Millisecond {
		t.Run(cutDelay.String(), func(t *testing.T) {
			withBrokers(t, func(p brokerPair) {
				p.migrate("start", p.source)
				<-time.After(time.Minute) // a link distrusts the receipts of a broker that has just started
				p.warren.Publish("", "orders", "retried")
				d := p.rabbit.Drain("orders", 1)[0]
				p.rabbit.Impair(p.warren.Cluster, simnet.Impairment{Latency: 50 * time.Millisecond})
				p.warren.Impair(p.rabbit.Cluster, simnet.Impairment{Latency: 50 * time.Millisecond})
				p.warren.Publish("", "orders", "next")
				<-time.After(cutDelay)
				repair := p.warren.Cut(p.rabbit)
				p.rabbit.With(func(ch *amqp.Channel) error {
					return ch.Publish(d.Exchange, d.RoutingKey, false, false, amqp.Publishing{Headers: d.Headers, Body: d.Body})
				})
				<-time.After(2 * time.Minute)
				repair()
				<-time.After(2 * time.Minute)
				if n := p.rabbit.Ready("orders") + p.warren.Ready("orders"); n != 2 {
					t.Errorf("got %d messages, want 2", n)
				}
			})
		})
	}
}

func TestDisconnectWithDelayedRetryCausesNoDuplicates(t *testing.T) {
	longtest.Require(t, "runs two brokers through a long migration")
	for name, delayMs := range map[string]int{"back": 120_000, "switch": 20_000} {
		t.Run(name, func(t *testing.T) {
			withBrokers(t, func(p brokerPair) {
				p.rabbit.DeclareQueue("work", amqp.Table{"x-queue-type": "quorum", "x-delayed-retry-type": "all", "x-delayed-retry-min": delayMs})
				p.migrate("start", p.source)
				<-time.After(time.Minute)                                                             // a link distrusts the receipts of a broker that has just started
				p.rabbit.Impair(p.warren.Cluster, simnet.Impairment{Latency: 500 * time.Millisecond}) // delays the confirm
				p.warren.Publish("", "work", "once")
				p.rabbit.AwaitReady("work", 1)
				p.warren.Reset(p.rabbit)
				p.migrate(name, api.MigrationSelection{})
				<-time.After(5 * time.Minute)
				if n := p.rabbit.Ready("work") + p.warren.Ready("work"); n != 1 {
					t.Errorf("got %d messages, want 1", n)
				}
			})
		})
	}
}
