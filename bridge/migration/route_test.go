package migration_test

import (
	"maps"
	"net/http"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/test/sim/linktest"
	simnet "warren/test/sim/network"
)

// startWithRetries starts a migration whose source has 3 messages in the queue "retry". After a minute they
// are dead-lettered to the queue "kept", through an exchange and its alternate exchange.
func (p pair) startWithRetries(exchange string) {
	p.old.DeclareExchange("dead", "direct")
	p.old.DeclareExchange("rest", "fanout")
	p.old.SetPolicy("rest", "^"+exchange+"$", "exchanges", linktest.Object{"alternate-exchange": "rest"})
	p.old.DeclareQueue("kept", nil)
	p.old.Bind("kept", "key", "rest")
	p.old.DeclareQueue("retry", amqp.Table{"x-message-ttl": 60_000, "x-dead-letter-exchange": exchange})
	p.old.Publish("", "retry", linktest.Numbered(3)...)
	p.do("start", p.source)
}

func TestSwitchLosesNoDeadLetters(t *testing.T) {
	remove := func(p pair, path string) { p.new.Do(http.MethodDelete, "/api/"+path, nil, nil) }
	poll := func() { <-time.After(10 * time.Second) }
	for name, c := range map[string]struct {
		exchange string
		change   func(pair)
	}{
		"intact route":      {"dead", func(pair) {}},
		"missing binding":   {"dead", func(p pair) { remove(p, "bindings/%2F/e/rest/q/kept/key"); poll() }},
		"recreated queue":   {"dead", func(p pair) { remove(p, "queues/%2F/kept"); p.new.DeclareQueue("kept", nil); poll() }},
		"built-in exchange": {"amq.direct", func(p pair) { remove(p, "exchanges/%2F/rest"); poll() }},
		"hidden alternate exchange": {"dead", func(p pair) {
			p.setPolicyWithPriority(p.new, "own", "^dead$", 1, linktest.Object{"max-length": 1})
			poll()
		}},
		"exchange deleted before a poll":       {"dead", func(p pair) { remove(p, "exchanges/%2F/rest") }},
		"exchange deleted before migrate back": {"dead", func(p pair) { remove(p, "exchanges/%2F/rest"); poll(); p.do("back", api.MigrationSelection{}) }},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(p pair) {
				p.startWithRetries(c.exchange)
				c.change(p)
				status, text := p.new.Request(http.MethodPost, api.MigrationPath+"/switch", api.MigrationSelection{Queues: []string{"retry"}})
				<-time.After(90 * time.Second)
				if kept := p.old.Ready("kept"); kept != 3 || name == "intact route" && status != http.StatusOK {
					t.Errorf("%d of 3 dead letters were kept; switch: %d %s", kept, status, text)
				}
			})
		})
	}
}

func TestBackWaitsForDeadLetterRoute(t *testing.T) {
	run(t, func(p pair) {
		p.startWithRetries("dead")
		p.do("switch", api.MigrationSelection{})
		p.new.AwaitReady("retry", 3)
		p.old.Do(http.MethodDelete, "/api/bindings/%2F/e/rest/q/kept/key", nil, nil)
		p.expectRefusal("back", api.MigrationSelection{}, "lacks a binding from 'rest' to 'kept'")
		p.old.Bind("kept", "key", "rest")
		p.do("back", api.MigrationSelection{})
		<-time.After(90 * time.Second)
		p.old.AwaitReady("kept", 3)
	})
}

var deadShovel = linktest.Object{"src-uri": "amqp://", "src-exchange": "dead", "src-exchange-key": "retry", "dest-uri": "amqp://", "dest-queue": "kept"}

// checkDeadLettersKept sends a migration command, which may be refused, and expects a total of 3 dead letters
// in the queues "kept" of the two brokers.
func (p pair) checkDeadLettersKept(action string, body any) {
	p.t.Helper()
	status, text := p.new.Request(http.MethodPost, api.MigrationPath+"/"+action, body)
	<-time.After(90 * time.Second)
	if kept := max(p.old.Ready("kept"), 0) + max(p.new.Ready("kept"), 0); kept != 3 {
		p.t.Errorf("%d of 3 dead letters were kept; %s: %d %s", kept, action, status, text)
	}
}

func declareRetries(c *linktest.Cluster, kind string) {
	c.DeclareExchange("dead", kind)
	c.DeclareQueue("kept", nil)
	c.DeclareQueue("retry", amqp.Table{"x-message-ttl": 60_000, "x-dead-letter-exchange": "dead"})
}

func TestBackKeepsWarrenOnlyDeadLetters(t *testing.T) {
	for name, change := range map[string]func(pair){
		"shovel": func(p pair) {
			p.new.SetParameter("shovel", "s", deadShovel)
			p.new.AwaitShovel("s", "running")
		},
		"type of exchange": func(p pair) {
			p.new.Do(http.MethodDelete, "/api/exchanges/%2F/dead", nil, nil)
			p.new.DeclareExchange("dead", "fanout")
			p.new.Bind("kept", "", "dead")
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(p pair) {
				declareRetries(p.old, "direct")
				p.do("start", p.source)
				p.do("switch", api.MigrationSelection{})
				change(p)
				p.new.Publish("", "retry", linktest.Numbered(3)...)
				p.checkDeadLettersKept("back", api.MigrationSelection{})
			})
		})
	}
}

func TestShovelOnBothBrokersIsDeadLetterRoute(t *testing.T) {
	run(t, func(p pair) {
		declareRetries(p.old, "fanout")
		p.old.SetParameter("shovel", "s", deadShovel)
		p.old.AwaitShovel("s", "running")
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		p.do("back", api.MigrationSelection{})
	})
}

func TestStartKeepsLocalBacklogDeadLetters(t *testing.T) {
	run(t, func(p pair) {
		declareRetries(p.old, "fanout")
		declareRetries(p.new, "fanout")
		p.new.Bind("kept", "", "dead")
		p.new.Publish("", "retry", linktest.Numbered(3)...)
		p.checkDeadLettersKept("start", p.source)
	})
}

func TestBackKeepsExportedQueueDeadLetters(t *testing.T) {
	run(t, func(p pair) {
		p.old.DeclareExchange("dead", "direct")
		p.do("start", p.source)
		p.new.Do(http.MethodDelete, "/api/exchanges/%2F/dead", nil, nil)
		p.new.With(func(ch *amqp.Channel) error {
			return ch.ExchangeDeclare("dead", "direct", true, false, false, false, amqp.Table{"alternate-exchange": "amq.fanout"})
		})
		p.new.DeclareQueue("kept", nil)
		p.new.Bind("kept", "", "amq.fanout")
		p.new.DeclareQueue("retry", amqp.Table{"x-message-ttl": 60_000, "x-dead-letter-exchange": "dead"})
		p.new.Publish("", "retry", linktest.Numbered(3)...)
		p.checkDeadLettersKept("back", api.MigrationSelection{})
	})
}

func TestSwitchKeepsChainedDeadLetters(t *testing.T) {
	run(t, func(p pair) {
		declareRetries(p.old, "fanout")
		p.old.Bind("kept", "key", "dead")
		p.old.DeclareQueue("first", amqp.Table{"x-message-ttl": 30_000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "retry"})
		p.do("start", p.source)
		p.new.Do(http.MethodDelete, "/api/bindings/%2F/e/dead/q/kept/key", nil, nil)
		p.old.Publish("", "first", linktest.Numbered(3)...)
		status, text := p.new.Request(http.MethodPost, api.MigrationPath+"/switch", api.MigrationSelection{Queues: []string{"first"}})
		<-time.After(10 * time.Second)
		repair := p.new.Cut(p.old)
		<-time.After(2 * time.Minute)
		repair()
		<-time.After(2 * time.Minute)
		if kept := p.old.Ready("kept"); kept != 3 {
			t.Errorf("%d of 3 dead letters were kept; switch: %d %s", kept, status, text)
		}
	})
}

func TestLinkWaitsForDestinationRoute(t *testing.T) {
	for _, command := range []string{"switch", "back"} {
		t.Run(command, func(t *testing.T) {
			run(t, func(p pair) {
				declareRetries(p.old, "fanout")
				p.old.Bind("kept", "key", "dead")
				p.do("start", p.source)
				p.do(command, api.MigrationSelection{})
				from, to := p.old, p.new
				if command == "back" {
					from, to = to, from
				}
				to.Do(http.MethodDelete, "/api/bindings/%2F/e/dead/q/kept/key", nil, nil)
				<-time.After(10 * time.Second)
				from.Publish("", "retry", linktest.Numbered(3)...)
				<-time.After(10 * time.Second)
				if n := to.Ready("retry"); n != 0 {
					t.Fatalf("%d messages have moved", n)
				}
				to.Bind("kept", "key", "dead")
				to.AwaitReady("retry", 3)
			})
		})
	}
}

func TestSwitchKeepsDefaultExchangeDeadLetters(t *testing.T) {
	run(t, func(p pair) {
		p.old.DeclareQueue("kept", nil)
		p.old.DeclareQueue("retry", amqp.Table{"x-message-ttl": 60_000, "x-dead-letter-exchange": ""})
		p.old.Bind("retry", "", "amq.fanout")
		p.do("start", p.source)
		p.new.Do(http.MethodDelete, "/api/queues/%2F/kept", nil, nil)
		p.old.Publish("amq.fanout", "kept", linktest.Numbered(3)...)
		p.checkDeadLettersKept("switch", api.MigrationSelection{Queues: []string{"retry"}})
	})
}

func TestLinkWaitsForDownstreamDeadLetterExchange(t *testing.T) {
	run(t, func(p pair) {
		p.old.DeclareQueue("kept", nil)
		p.old.DeclareQueue("retry", amqp.Table{"x-message-ttl": 30_000})
		p.old.DeclareQueue("first", amqp.Table{"x-message-ttl": 30_000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "retry"})
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		p.setPolicyWithPriority(p.new, "own", "^retry$", 1, linktest.Object{"max-length": 1000})
		p.old.SetPolicy("dead", "^retry$", "queues", linktest.Object{"dead-letter-exchange": "", "dead-letter-routing-key": "kept"})
		<-time.After(10 * time.Second)
		p.old.Publish("", "first", linktest.Numbered(3)...)
		<-time.After(90 * time.Second)
		p.new.Do(http.MethodDelete, "/api/policies/%2F/own", nil, nil)
		p.checkDeadLettersKept("switch", api.MigrationSelection{Queues: []string{"kept"}})
	})
}

func TestBackKeepsDeadLettersWithDifferentShovelKey(t *testing.T) {
	run(t, func(p pair) {
		declareRetries(p.old, "direct")
		former := maps.Clone(deadShovel)
		former["src-exchange-key"] = "former"
		p.old.SetParameter("shovel", "s", former)
		p.old.AwaitShovel("s", "running")
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		p.new.SetParameter("shovel", "s", deadShovel)
		<-time.After(10 * time.Second)
		p.new.Publish("", "retry", linktest.Numbered(3)...)
		p.checkDeadLettersKept("back", api.MigrationSelection{})
	})
}

func TestMissingRouteDoesNotDuplicateRound(t *testing.T) {
	run(t, func(p pair) {
		p.old.DeclareQueue("work", amqp.Table{"x-dead-letter-exchange": "amq.fanout"})
		p.do("start", p.source)
		<-time.After(time.Minute)                                                      // a link distrusts the receipts of a broker that has just started
		p.old.Impair(p.new.Cluster, simnet.Impairment{Latency: 50 * time.Millisecond}) // delays the confirm
		p.new.Publish("", "work", "one")
		for p.old.Ready("work") == 0 {
			<-time.After(time.Millisecond)
		}
		repair := p.new.Cut(p.old)
		p.new.Bind("orders", "", "amq.fanout")
		<-time.After(2 * time.Minute)
		if p.new.Ready("work") != 1 {
			t.Fatal("the disconnect did not interrupt a round")
		}
		repair()
		p.do("switch", api.MigrationSelection{})
		<-time.After(2 * time.Minute)
		if n := p.old.Ready("work") + p.new.Ready("work"); n != 1 {
			t.Errorf("the brokers have %d copies of one message", n)
		}
	})
}

func TestSwitchRefusedWhileDeadLetterQueueLimited(t *testing.T) {
	run(t, func(p pair) {
		declareRetries(p.old, "fanout")
		p.old.Bind("kept", "", "dead")
		p.do("start", p.source)
		p.new.SetPolicy("short", "^kept$", "queues", linktest.Object{"message-ttl": 1})
		p.expectRefusal("switch", api.MigrationSelection{Queues: []string{"retry"}}, "the same message-ttl of 'kept'")
	})
}

func TestSwitchKeepsDeadLettersBehindShovel(t *testing.T) {
	toExchange := maps.Clone(deadShovel)
	delete(toExchange, "dest-queue")
	toExchange["dest-exchange"] = "amq.fanout"
	for name, c := range map[string]struct {
		shovel linktest.Object
		change func(pair)
	}{
		"intact route":    {toExchange, func(p pair) { p.do("switch", api.MigrationSelection{Queues: []string{"retry"}}) }},
		"missing binding": {toExchange, func(p pair) { p.new.Do(http.MethodDelete, "/api/bindings/%2F/e/amq.fanout/q/kept/key", nil, nil) }},
		"limit":           {deadShovel, func(p pair) { p.new.SetPolicy("short", "^kept$", "queues", linktest.Object{"message-ttl": 1}) }},
		"other destination": {deadShovel, func(p pair) {
			other := maps.Clone(toExchange)
			other["dest-exchange"] = "amq.topic"
			p.new.SetParameter("shovel", "s", other)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(p pair) {
				declareRetries(p.old, "fanout")
				p.old.Bind("kept", "key", "amq.fanout")
				p.old.SetParameter("shovel", "s", c.shovel)
				p.old.AwaitShovel("s", "running")
				p.do("start", p.source)
				p.new.AwaitShovel("s", "running")
				p.old.Publish("", "retry", linktest.Numbered(3)...)
				c.change(p)
				<-time.After(10 * time.Second)
				p.checkDeadLettersKept("switch", api.MigrationSelection{Queues: []string{"retry"}})
			})
		})
	}
}

func TestSwitchKeepsReaddressedDeadLetters(t *testing.T) {
	byKey := linktest.Object{"src-uri": "amqp://", "src-exchange": "dead", "dest-uri": "amqp://", "dest-exchange": "amq.direct", "dest-exchange-key": "key"}
	run(t, func(p pair) {
		declareRetries(p.old, "fanout")
		p.old.Bind("kept", "key", "amq.direct")
		p.old.SetParameter("shovel", "s", byKey)
		p.old.AwaitShovel("s", "running")
		p.do("start", p.source)
		p.new.AwaitShovel("s", "running")
		p.old.Publish("", "retry", linktest.Numbered(3)...)
		other := maps.Clone(byKey)
		other["dest-exchange-key"] = "other"
		p.new.SetParameter("shovel", "s", other)
		<-time.After(10 * time.Second)
		p.checkDeadLettersKept("switch", api.MigrationSelection{Queues: []string{"retry"}})
	})
}

func TestSwitchKeepsDeadLettersShoveledToOwnExchange(t *testing.T) {
	run(t, func(p pair) {
		declareRetries(p.old, "fanout")
		p.old.Do(http.MethodPost, "/api/bindings/%2F/e/dead/e/amq.fanout", linktest.Object{}, nil)
		p.old.Do(http.MethodPut, "/api/vhosts/far", linktest.Object{}, nil)
		p.old.Do(http.MethodPut, "/api/permissions/far/mover", linktest.Object{"configure": ".*", "write": ".*", "read": ".*"}, nil)
		p.old.Do(http.MethodPut, "/api/permissions/far/guest", linktest.Object{"configure": ".*", "write": ".*", "read": ".*"}, nil)
		p.old.Do(http.MethodPut, "/api/exchanges/far/dead", linktest.Object{"type": "fanout", "durable": true}, nil)
		p.old.Do(http.MethodPut, "/api/queues/far/kept", linktest.Object{"durable": true}, nil)
		p.old.Do(http.MethodPost, "/api/bindings/far/e/dead/q/kept", linktest.Object{"routing_key": "key"}, nil)
		p.old.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-exchange": "amq.fanout", "dest-uri": "amqp:///far"})
		p.old.AwaitShovel("s", "running")
		p.do("start", p.source)
		p.new.AwaitShovel("s", "running")
		p.old.SetParameter("shovel", "home", linktest.Object{"src-uri": "amqp:///far", "src-queue": "kept", "dest-uri": "amqp://", "dest-queue": "kept"})
		p.old.Publish("", "retry", linktest.Numbered(3)...)
		p.new.Do(http.MethodDelete, "/api/bindings/far/e/dead/q/kept/key", nil, nil)
		<-time.After(10 * time.Second)
		p.checkDeadLettersKept("switch", api.MigrationSelection{Queues: []string{"retry"}})
	})
}

func TestOtherShovelBufferIsNotDeadLetterRoute(t *testing.T) {
	run(t, func(p pair) {
		const limit = "/api/vhost-limits/%2F/max-queues"
		declareRetries(p.old, "fanout")
		other := maps.Clone(deadShovel)
		other["dest-queue"] = "orders"
		p.old.SetParameter("shovel", "s 2", other)
		p.old.AwaitShovel("s 2", "running")
		p.do("start", p.source)
		p.new.AwaitShovel("s 2", "running")
		p.new.Do(http.MethodPut, limit, linktest.Object{"value": 1}, nil)
		p.old.SetParameter("shovel", "s", deadShovel)
		p.old.AwaitShovel("s", "running")
		p.new.AwaitShovel("s", "terminated")
		p.old.Publish("", "retry", linktest.Numbered(3)...)
		p.checkDeadLettersKept("switch", api.MigrationSelection{Queues: []string{"retry"}})
	})
}

// A consumer may retry a message by publishing it to the exchange that it came from.
func TestRepublishedMessageIsNotReceipt(t *testing.T) {
	for cut := 100 * time.Millisecond; cut <= 300*time.Millisecond; cut += 50 * time.Millisecond {
		t.Run(cut.String(), func(t *testing.T) {
			run(t, func(p pair) {
				p.do("start", p.source)
				<-time.After(time.Minute) // a link distrusts the receipts of a broker that has just started
				p.new.Publish("", "orders", "retried")
				d := p.old.Drain("orders", 1)[0]
				p.old.Impair(p.new.Cluster, simnet.Impairment{Latency: 50 * time.Millisecond})
				p.new.Impair(p.old.Cluster, simnet.Impairment{Latency: 50 * time.Millisecond})
				p.new.Publish("", "orders", "next")
				<-time.After(cut)
				repair := p.new.Cut(p.old)
				p.old.With(func(ch *amqp.Channel) error {
					return ch.Publish(d.Exchange, d.RoutingKey, false, false, amqp.Publishing{Headers: d.Headers, Body: d.Body})
				})
				<-time.After(2 * time.Minute)
				repair()
				<-time.After(2 * time.Minute)
				if n := p.old.Ready("orders") + p.new.Ready("orders"); n != 2 {
					t.Errorf("2 messages became %d", n)
				}
			})
		})
	}
}

func TestDisconnectWithDelayedRetryCausesNoDuplicates(t *testing.T) {
	for name, delayMs := range map[string]int{"back": 120_000, "switch": 20_000} {
		t.Run(name, func(t *testing.T) {
			run(t, func(p pair) {
				p.old.DeclareQueue("work", amqp.Table{"x-queue-type": "quorum", "x-delayed-retry-type": "all", "x-delayed-retry-min": delayMs})
				p.do("start", p.source)
				<-time.After(time.Minute)                                                       // a link distrusts the receipts of a broker that has just started
				p.old.Impair(p.new.Cluster, simnet.Impairment{Latency: 500 * time.Millisecond}) // delays the confirm
				p.new.Publish("", "work", "once")
				p.old.AwaitReady("work", 1)
				p.new.Reset(p.old)
				p.do(name, api.MigrationSelection{})
				<-time.After(5 * time.Minute)
				if n := p.old.Ready("work") + p.new.Ready("work"); n != 1 {
					t.Errorf("1 message became %d", n)
				}
			})
		})
	}
}
