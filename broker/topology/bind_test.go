package topology

import (
	"fmt"
	"testing"

	"warren/broker/topology/arguments"
	"warren/mq"
)

// declareAll declares one exchange of each type, named after the type, and three queues.
func (f *fixture) declareAll() {
	for _, kind := range []string{"direct", "fanout", "topic", "headers", "x-consistent-hash", "x-modulus-hash", "x-random", "x-local-random"} {
		f.mustChange(mq.ExchangeDeclare{Name: kind, Type: kind, Durable: true})
	}
	f.mustChange(mq.QueueDeclare{Name: "q", Durable: true})
	f.mustChange(mq.QueueDeclare{Name: "quorum", Durable: true, Args: mq.Table{{Key: "x-queue-type", Value: "quorum"}}})
	f.mustChange(mq.QueueDeclare{Name: "mine", Exclusive: true})
}

// The error texts are those of RabbitMQ 4.3.6.
func TestBindingValidationByExchangeType(t *testing.T) {
	for _, c := range []struct{ exchange, queue, key, want string }{ // an empty want means success
		{"x-consistent-hash", "q", "1", ""},
		{"x-consistent-hash", "q", "10000", ""},
		{"x-consistent-hash", "q", "+7", ""},
		{"x-consistent-hash", "q", "0", "The binding key must be greater than 0"},
		{"x-consistent-hash", "q", "-3", "The binding key must be greater than 0"},
		{"x-consistent-hash", "q", "-99999999999999999999", "The binding key must be greater than 0"},
		{"x-consistent-hash", "q", "10001", "The binding key must not exceed 10000"},
		{"x-consistent-hash", "q", "99999999999999999999", "The binding key must not exceed 10000"},
		{"x-consistent-hash", "q", "many", `The binding key must be an integer: <<"many">>`},
		{"x-consistent-hash", "q", "", `The binding key must be an integer: <<"">>`},
		{"x-consistent-hash", "q", "1.5", `The binding key must be an integer: <<"1.5">>`},
		{"x-consistent-hash", "q", "+", `The binding key must be an integer: <<"+">>`},
		{"x-local-random", "q", "", ""},
		{"x-local-random", "mine", "", ""},
		{"x-local-random", "q", "k", "Non empty binding 'k' key not permitted"},
		{"x-local-random", "quorum", "", "Queue type rabbit_quorum_queue not valid for this exchange type"},
		{"x-modulus-hash", "q", "any", ""},
		{"x-random", "q", "any", ""},
		{"topic", "q", "#.a.#", ""},
		{"topic", "q", "#.a.#.#", "Topic binding key '#.a.#.#' uses 3 '#' wildcards, at most 2 are allowed"},
		{"topic", "q", "a#.#.b#.#", ""},
		{"direct", "q", "#.#.#", ""},
	} {
		t.Run(fmt.Sprintf("%s %q", c.exchange, c.key), func(t *testing.T) {
			f := newFixture(t)
			f.declareAll()
			before := f.objectCounts()
			_, err := f.Change(t.Context(), mq.QueueBind{Queue: c.queue, Exchange: c.exchange, RoutingKey: c.key})
			switch {
			case c.want == "" && err != nil:
				t.Error(err)
			case c.want != "":
				checkErrorText(t, err, "PRECONDITION_FAILED - "+c.want)
				if f.objectCounts() != before {
					t.Error("rejected binding was created")
				}
			}
		})
	}
}

func TestLocalRandomRejectsExchangeBinding(t *testing.T) {
	f := newFixture(t)
	f.declareAll()
	_, err := f.Change(t.Context(), mq.ExchangeBind{Destination: "fanout", Source: "x-local-random"})
	checkErrorText(t, err, "PRECONDITION_FAILED - Destination not found")
}

// RabbitMQ validates the binding before it checks the queue's owner.
func TestBindingValidatedBeforeExclusiveLock(t *testing.T) {
	f := newFixture(t)
	f.declareAll()
	_, err := f.editorFor("guest", 2).Change(t.Context(), mq.QueueBind{Queue: "mine", Exchange: "topic", RoutingKey: "#.#.#"})
	checkErrorText(t, err, "PRECONDITION_FAILED - Topic binding key '#.#.#' uses 3 '#' wildcards, at most 2 are allowed")
}

func TestUnbindSkipsValidation(t *testing.T) {
	f := newFixture(t)
	f.declareAll()
	f.mustChange(mq.QueueUnbind{Queue: "q", Exchange: "x-consistent-hash", RoutingKey: "many"})
}

func TestConsistentHashArgumentValidation(t *testing.T) {
	arg := func(kv ...any) (t mq.Table) {
		for i := 0; i < len(kv); i += 2 {
			t = append(t, mq.Field{Key: kv[i].(string), Value: kv[i+1]})
		}
		return t
	}
	for _, c := range []struct {
		kind string
		args mq.Table
		want string
	}{
		{"x-consistent-hash", nil, ""},
		{"x-consistent-hash", arg("hash-header", "user"), ""},
		{"x-consistent-hash", arg("hash-property", "message_id"), ""},
		{"x-consistent-hash", arg("hash-property", "correlation_id"), ""},
		{"x-consistent-hash", arg("hash-property", "timestamp"), ""},
		{"x-consistent-hash", arg("hash-property", "app_id"), "Unsupported property: app_id"},
		{"x-consistent-hash", arg("hash-header", "user", "hash-property", "message_id"), "hash-header and hash-property are mutually exclusive"},
		{"x-consistent-hash", arg("hash-header", int32(1)), "invalid type 'signedint' for arg 'hash-header' in exchange 'new' in vhost '/'"},
		{"x-consistent-hash", arg("hash-property", true), "invalid type 'bool' for arg 'hash-property' in exchange 'new' in vhost '/'"},
		{"direct", arg("hash-header", "user", "hash-property", "message_id"), ""},
		{arguments.DelayedExchange, arg(arguments.DelayedType, "x-consistent-hash", "hash-property", "app_id"), "Unsupported property: app_id"},
		{arguments.DelayedExchange, arg(arguments.DelayedType, "x-consistent-hash", "hash-property", "message_id"), ""},
		{arguments.DelayedExchange, arg(arguments.DelayedType, arguments.HistoryExchange), "Invalid argument, 'x-delayed-type' must be an existing exchange type"},
	} {
		f := newFixture(t)
		_, err := f.Change(t.Context(), mq.ExchangeDeclare{Name: "new", Type: c.kind, Args: c.args})
		if c.want == "" {
			if err != nil {
				t.Errorf("%s %v: %v", c.kind, c.args, err)
			}
			continue
		}
		checkErrorText(t, err, "PRECONDITION_FAILED - "+c.want)
		if f.catalog.View().Exchange("/", "new") != nil {
			t.Errorf("%v was rejected, but the exchange exists", c.args)
		}
	}
}

// Only alternate-exchange is compared when an exchange is redeclared.
func TestRedeclareIgnoresHashArguments(t *testing.T) {
	f := newFixture(t)
	f.declareAll()
	f.mustChange(mq.ExchangeDeclare{Name: "x-consistent-hash", Type: "x-consistent-hash", Durable: true,
		Args: mq.Table{{Key: "hash-property", Value: "odd"}}})
}

func TestAutoDeleteCascadesThroughExchangeBindings(t *testing.T) {
	f := newFixture(t)
	f.mustChange(mq.ExchangeDeclare{Name: "a", Type: "fanout", AutoDelete: true})
	f.mustChange(mq.ExchangeDeclare{Name: "b", Type: "fanout", AutoDelete: true})
	f.mustChange(mq.ExchangeDeclare{Name: "c", Type: "fanout"})
	f.mustChange(mq.ExchangeBind{Source: "a", Destination: "b"})
	f.mustChange(mq.ExchangeBind{Source: "b", Destination: "c"})
	exists := func(name string) bool { return f.catalog.View().Exchange("/", name) != nil }
	if !exists("a") || !exists("b") {
		t.Fatal("an exchange that has bindings is gone")
	}
	f.mustChange(mq.ExchangeDelete{Name: "c"}) // exchange b loses its last binding and is deleted, which in turn deletes exchange a
	if exists("a") || exists("b") {
		t.Error("an exchange without bindings still exists")
	}
}
