package migration_test

import (
	"net/http"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/test/sim/linktest"
)

// startWithRetries starts a migration whose source has 3 messages in the queue retry. After a minute
// they reach the queue kept, through an exchange and its alternate exchange.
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

func TestASwitchLosesNoDeadLetters(t *testing.T) {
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
		"hidden alternate":  {"dead", func(p pair) { p.setRanked(p.new, "own", "^dead$", 1, linktest.Object{"max-length": 1}); poll() }},
		"before a poll":     {"dead", func(p pair) { remove(p, "exchanges/%2F/rest") }},
		"after back":        {"dead", func(p pair) { remove(p, "exchanges/%2F/rest"); poll(); p.do("back", api.MigrationSelection{}) }},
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

func TestBackWaitsForTheRouteOfTheDeadLetters(t *testing.T) {
	run(t, func(p pair) {
		p.startWithRetries("dead")
		p.do("switch", api.MigrationSelection{})
		p.new.AwaitReady("retry", 3)
		p.old.Do(http.MethodDelete, "/api/bindings/%2F/e/rest/q/kept/key", nil, nil)
		p.refuses("back", api.MigrationSelection{}, "lacks a binding from 'rest' to 'kept'")
		p.old.Bind("kept", "key", "rest")
		p.do("back", api.MigrationSelection{})
		<-time.After(90 * time.Second)
		p.old.AwaitReady("kept", 3)
	})
}
