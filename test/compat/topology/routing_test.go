package topology

import (
	"fmt"
	"net/http"
	"reflect"
	"strings"

	rabbithole "github.com/michaelklishin/rabbit-hole/v3"
)

func testQueue(o *operator) {
	for name, settings := range map[string]rabbithole.QueueSettings{
		"defaults": {},
		"classic":  {Type: "classic", Durable: true, AutoDelete: true, Arguments: table{"x-max-priority": 5.0}},
		"quorum":   {Type: "quorum", Durable: true, Arguments: table{"x-quorum-initial-group-size": 3.0, "x-delivery-limit": 5.0}},
		"stream":   {Type: "stream", Durable: true, Arguments: table{"x-max-length-bytes": 2e10, "x-max-age": "7D"}},
	} {
		o.apply(func() (*http.Response, error) { return o.api().DeclareQueue(o.vhost, name, settings) })
		for key, want := range settings.Arguments {
			o.equal(key, o.queue(name).Arguments[key], want)
		}
		settings.Arguments = table{"x-max-length-bytes": 1e9}
		_, err := o.api().DeclareQueue(o.vhost, name, settings)
		o.equal("refusal of other arguments for "+name, err != nil, true)
		o.apply(func() (*http.Response, error) { return o.api().DeleteQueue(o.vhost, name) })
		o.wantGone(o.api().GetQueue(o.vhost, name))
	}
}

// For deleteIfEmpty and deleteIfUnused, the operator reads a quorum queue's counts, and leaves other queues to the broker.
func testQueueInUse(o *operator) {
	for _, kind := range []string{"quorum", "classic"} {
		o.declareQueue(kind, kind)
		o.publish("", kind)
		o.awaitMessage(kind)
	}
	_, err := o.api().DeleteQueue(o.vhost, "classic", rabbithole.QueueDeleteOptions{IfEmpty: true})
	o.equal("refusal of a queue with messages", err != nil, true)
	for _, kind := range []string{"quorum", "classic"} {
		_, err := o.channel().Consume(kind, "", true, false, false, false, nil)
		o.check(err)
		o.await("a consumer", func() bool { return o.queue(kind).Consumers == 1 })
	}
	_, err = o.api().DeleteQueue(o.vhost, "classic", rabbithole.QueueDeleteOptions{IfUnused: true})
	o.equal("refusal of a queue with a consumer", err != nil, true)
}

func testExchange(o *operator) {
	for _, kind := range []string{"direct", "fanout", "topic", "headers", "x-consistent-hash"} {
		settings := rabbithole.ExchangeSettings{Type: kind, Arguments: table{"alternate-exchange": "unrouted"}}
		o.apply(func() (*http.Response, error) { return o.api().DeclareExchange(o.vhost, kind, settings) })
		got, err := o.api().GetExchange(o.vhost, kind)
		o.check(err)
		o.equal("settings", rabbithole.ExchangeSettings{Type: got.Type, Arguments: got.Arguments}, settings)
		settings.Arguments = table{"alternate-exchange": "other"}
		_, err = o.api().DeclareExchange(o.vhost, kind, settings)
		o.equal("refusal of other arguments", err != nil, true)
		o.apply(func() (*http.Response, error) { return o.api().DeleteExchange(o.vhost, kind) })
		o.wantGone(o.api().GetExchange(o.vhost, kind))
	}
}

func (o *operator) bind(b rabbithole.BindingInfo) {
	o.Helper()
	o.apply(func() (*http.Response, error) { return o.api().DeclareBinding(o.vhost, b) })
}

// bindingsBeside lists the bindings with the source and the destination of b.
func (o *operator) bindingsBeside(b rabbithole.BindingInfo) []rabbithole.BindingInfo {
	o.Helper()
	list := o.api().ListQueueBindingsBetween
	if b.DestinationType == "exchange" {
		list = o.api().ListExchangeBindingsBetween
	}
	found, err := list(o.vhost, b.Source, b.Destination)
	o.check(err)
	return found
}

// unbindListed deletes a binding with arguments, whose key the operator takes from a list.
func (o *operator) unbindListed(b rabbithole.BindingInfo) {
	o.Helper()
	for _, listed := range o.bindingsBeside(b) {
		if listed.RoutingKey == b.RoutingKey && reflect.DeepEqual(listed.Arguments, b.Arguments) {
			o.succeed(o.api().DeleteBinding(o.vhost, listed))
		}
	}
}

// Without arguments, the operator derives a binding's key itself, and escapes only the tilde.
func testBinding(o *operator) {
	o.declareQueue("target", "quorum")
	o.declareExchange("target", "fanout")
	for _, kind := range []string{"queue", "exchange"} {
		for _, key := range []string{"", "eu", "orders.*.#", "a/b c", "a+b", "~", "a~b.#"} {
			b := rabbithole.BindingInfo{Source: "amq.topic", Destination: "target", DestinationType: kind, RoutingKey: key, Arguments: table{}}
			o.bind(b)
			o.equal("bindings", len(o.bindingsBeside(b)), 1)
			b.PropertiesKey = "~"
			if key != "" {
				b.PropertiesKey = strings.ReplaceAll(key, "~", "%7E")
			}
			o.apply(func() (*http.Response, error) { return o.api().DeleteBinding(o.vhost, b) })
			o.equal("bindings after the deletion of "+key, len(o.bindingsBeside(b)), 0)
		}
	}
}

func testBindingArguments(o *operator) {
	o.declareQueue("target", "quorum")
	o.declareExchange("target", "fanout")
	for _, kind := range []string{"queue", "exchange"} {
		b := rabbithole.BindingInfo{Source: "amq.headers", Destination: "target", DestinationType: kind, RoutingKey: "a/#"}
		all := []table{{}, {"x-match": "any", "size": 3.0, "share": 0.5}, {"urgent": true, "sites": []any{"eu", "us"}}}
		for _, b.Arguments = range all {
			o.bind(b)
		}
		for i, arguments := range all {
			b.Arguments = arguments
			o.unbindListed(b)
			o.equal("remaining bindings", len(o.bindingsBeside(b)), len(all)-i-1)
		}
	}
}

// The operator builds a super stream from an exchange, streams and bindings. An update adds partitions.
func testSuperStream(o *operator) {
	o.declareExchange("orders", "direct")
	var bindings []rabbithole.BindingInfo
	for i := range 3 {
		b := rabbithole.BindingInfo{Source: "orders", Destination: fmt.Sprint("orders-", i), DestinationType: "queue", RoutingKey: fmt.Sprint(i)}
		b.Arguments = table{"x-stream-partition-order": float64(i)}
		o.declareQueue(b.Destination, "stream")
		o.bind(b)
		o.publish(b.Source, b.RoutingKey)
		o.awaitMessage(b.Destination)
		bindings = append(bindings, b)
	}
	o.succeed(o.api().DeleteExchange(o.vhost, "orders"))
	for _, b := range bindings { // Kubernetes may delete a binding last
		o.succeed(o.api().DeleteQueue(o.vhost, b.Destination))
		o.equal("bindings", len(o.bindingsBeside(b)), 0)
	}
}

func testPolicy(o *operator) {
	o.declareQueue("jobs", "quorum")
	for i, target := range []string{"all", "queues", "quorum_queues"} {
		want := rabbithole.Policy{Vhost: o.vhost, Name: "limit", Pattern: "^jobs", ApplyTo: target, Priority: i, Definition: table{"max-length": float64(i)}}
		o.apply(func() (*http.Response, error) { return o.api().PutPolicy(o.vhost, want.Name, want) })
		got, err := o.api().GetPolicy(o.vhost, want.Name)
		o.check(err)
		o.equal("policy", *got, want)
		o.equal("the queue's policy", o.queue("jobs").Policy, want.Name)
	}
	o.apply(func() (*http.Response, error) { return o.api().DeletePolicy(o.vhost, "limit") })
	o.wantGone(o.api().GetPolicy(o.vhost, "limit"))
}

func testOperatorPolicy(o *operator) {
	for i, target := range []string{"queues", "classic_queues", "streams"} {
		want := rabbithole.OperatorPolicy{Vhost: o.vhost, Name: "limit", Pattern: ".*", ApplyTo: target, Priority: i, Definition: table{"max-length-bytes": 1e10}}
		o.apply(func() (*http.Response, error) { return o.api().PutOperatorPolicy(o.vhost, want.Name, want) })
		got, err := o.api().GetOperatorPolicy(o.vhost, want.Name)
		o.check(err)
		o.equal("policy", *got, want)
	}
	o.apply(func() (*http.Response, error) { return o.api().DeleteOperatorPolicy(o.vhost, "limit") })
	o.wantGone(o.api().GetOperatorPolicy(o.vhost, "limit"))
}
