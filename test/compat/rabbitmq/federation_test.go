package rabbitmq

import (
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
)

// federate federates the exchanges and queues that match a pattern, and waits for the link.
func federate(downstream, upstream *broker, pattern string, settings object) {
	downstream.t.Helper()
	settings["uri"] = strings.TrimSuffix(upstream.uri, "/"+upstream.vhost) // a URI without a vhost selects the vhost that has the downstream's name
	downstream.setParameter("federation-upstream", "up", settings)
	downstream.mustRequest(http.MethodPut, "/api/policies/"+downstream.vhost+"/federate", object{"pattern": pattern, "definition": object{"federation-upstream": "up"}}, nil)
	downstream.awaitStatus("federation-links", func(s object) bool { return s["status"] == "running" })
}

func runInBothDirections(t *testing.T, test func(t *testing.T, upstream, downstream *broker)) {
	t.Run("from RabbitMQ", func(t *testing.T) {
		rabbit, warren := newBrokers(t)
		test(t, rabbit, warren)
	})
	t.Run("from Warren", func(t *testing.T) {
		rabbit, warren := newBrokers(t)
		test(t, warren, rabbit)
	})
}

func (b *broker) clusterName() string { return b.conn.Properties["cluster_name"].(string) }

// subscribe binds the queue "out" to amq.topic.
func (b *broker) subscribe(key string) {
	b.t.Helper()
	b.declareQueue("out", nil)
	b.withChannel(func(ch *amqp091.Channel) error { return ch.QueueBind("out", key, "amq.topic", false, nil) })
}

// awaitRelayedBindings waits until the bindings from amq.topic to other exchanges have the given keys, and
// returns them. A federation link creates these bindings at the upstream.
func (b *broker) awaitRelayedBindings(want ...string) (relayed []object) {
	b.t.Helper()
	harness.Await(b.t, fmt.Sprintf("the bindings %q", want), func() bool {
		relayed = nil
		b.mustRequest(http.MethodGet, "/api/exchanges/"+b.vhost+"/amq.topic/bindings/source", nil, &relayed)
		relayed = slices.DeleteFunc(relayed, func(binding object) bool { return binding["destination_type"] == "queue" })
		var keys []string
		for _, binding := range relayed {
			keys = append(keys, binding["routing_key"].(string))
		}
		slices.Sort(keys)
		return slices.Equal(keys, want)
	}, func() string { return fmt.Sprint(relayed) })
	return relayed
}

// formatAnonymized formats v in Go syntax. It replaces the cluster names, the upstream's host and the vhost
// with placeholders, so that the results of both directions can be compared.
func formatAnonymized(v any, upstream, downstream *broker) string {
	address, _ := url.Parse(upstream.uri)
	return strings.NewReplacer(upstream.clusterName(), "UP", downstream.clusterName(), "DOWN", address.Host, "HOST", upstream.vhost, "VHOST").Replace(fmt.Sprintf("%#v", v))
}

// checkSameLinkResults checks that both brokers' links produced the same headers and topology. results has
// the description for Warren's link, followed by the one for RabbitMQ's link.
func checkSameLinkResults(t *testing.T, results []string) {
	t.Helper()
	if len(results) == 2 && results[0] != results[1] {
		t.Errorf("the links produced different headers or topology\nWarren:\n%s\nRabbitMQ:\n%s", results[0], results[1])
	}
}

func TestFederatedExchange(t *testing.T) {
	var results []string
	runInBothDirections(t, func(t *testing.T, upstream, downstream *broker) {
		downstream.subscribe("old")
		federate(downstream, upstream, `^amq\.topic$`, object{"max-hops": 2, "expires": 600_000, "message-ttl": 300_000, "queue-type": "quorum"})
		downstream.subscribe("new.*")
		downstream.withChannel(func(ch *amqp091.Channel) error { return ch.QueueUnbind("out", "old", "amq.topic", nil) })
		binding := upstream.awaitRelayedBindings("new.*")[0]

		upstream.publish("amq.topic", "old", numberedMessages(1)...)
		upstream.publish("amq.topic", "new.1", numberedMessages(3000)...)
		checkNumberedMessages(t, downstream.drain("out", 3000))
		m := messageWithAllFields()
		m.UserId = upstream.login.Username()
		upstream.publish("amq.topic", "new.2", m)
		d := downstream.drain("out", 1)[0]
		checkAllFields(t, d)

		name := "federation: amq.topic -> " + downstream.clusterName()
		var queue, relay object
		upstream.mustRequest(http.MethodGet, "/api/queues/"+upstream.vhost+"/"+url.PathEscape(name), nil, &queue)
		upstream.mustRequest(http.MethodGet, "/api/exchanges/"+upstream.vhost+"/"+url.PathEscape(name+" B"), nil, &relay)
		results = append(results, formatAnonymized([]any{
			d.Exchange, d.RoutingKey, d.UserId, d.Headers["x-received-from"], binding["destination"], binding["arguments"], queue["durable"], queue["arguments"],
			relay["type"], relay["durable"], relay["auto_delete"], relay["internal"], relay["arguments"],
		}, upstream, downstream))

		downstream.mustRequest(http.MethodDelete, "/api/policies/"+downstream.vhost+"/federate", nil, nil)
		upstream.awaitRelayedBindings()
	})
	checkSameLinkResults(t, results)
}

// RabbitMQ needs the plugin rabbitmq_recent_history_exchange.
func TestFederatedHistoryIsNotRepeated(t *testing.T) {
	upstream, downstream := newBrokers(t)
	for _, b := range []*broker{upstream, downstream} {
		b.withChannel(func(ch *amqp091.Channel) error {
			return ch.ExchangeDeclare("x", "x-recent-history", true, false, false, false, nil)
		})
	}
	downstream.declareQueue("out", nil)
	downstream.withChannel(func(ch *amqp091.Channel) error { return ch.QueueBind("out", "a", "x", false, nil) })
	federate(downstream, upstream, "^x$", object{"bind-nowait": true})
	upstream.publish("x", "a", numberedMessages(3)...)
	downstream.awaitReady("out", 3)
	downstream.declareQueue("late", nil)
	downstream.withChannel(func(ch *amqp091.Channel) error { return ch.QueueBind("late", "b", "x", false, nil) })
	harness.Await(t, "the next relayed binding", func() bool {
		var relayed []object
		upstream.mustRequest(http.MethodGet, "/api/exchanges/"+upstream.vhost+"/x/bindings/source", nil, &relayed)
		return len(relayed) == 2 && relayed[0]["destination"] == relayed[1]["destination"]
	}, func() string { return "" })
	upstream.publish("x", "a", amqp091.Publishing{Body: []byte("last")})
	if got := downstream.drain("out", 4); string(got[3].Body) != "last" {
		t.Errorf("the fourth message is %q", got[3].Body)
	}
}

func TestFederatedExchangeReboundAfterDeletion(t *testing.T) {
	upstream, downstream := newBrokers(t)
	declare := func(ch *amqp091.Channel) error {
		return ch.ExchangeDeclare("x", "topic", true, false, false, false, nil)
	}
	downstream.withChannel(declare)
	downstream.declareQueue("out", nil)
	downstream.withChannel(func(ch *amqp091.Channel) error { return ch.QueueBind("out", "k", "x", false, nil) })
	federate(downstream, upstream, "^x$", object{})
	upstream.withChannel(func(ch *amqp091.Channel) error { return ch.ExchangeDelete("x", false, false) })
	upstream.withChannel(declare)
	harness.Await(t, "the binding", func() bool {
		var relayed []object
		upstream.mustRequest(http.MethodGet, "/api/exchanges/"+upstream.vhost+"/x/bindings/source", nil, &relayed)
		return len(relayed) > 0
	}, func() string { return "" })
	downstream.mustRequest(http.MethodDelete, "/api/policies/"+downstream.vhost+"/federate", nil, nil)
	upstream.awaitReady("federation: x -> "+downstream.clusterName(), -1)
}

func TestFederatedQueueKeepsAutoDeleteUpstream(t *testing.T) {
	upstream, downstream := newBrokers(t)
	upstream.withChannel(func(ch *amqp091.Channel) error {
		_, err := ch.QueueDeclare("out", true, true, false, false, nil)
		return err
	})
	upstream.publish("", "out", numberedMessages(200)...)
	downstream.declareQueue("out", nil)
	federate(downstream, upstream, "^out$", object{"prefetch-count": 2})
	downstream.withChannel(func(ch *amqp091.Channel) error {
		downstream.check(ch.Qos(1, 0, false))
		deliveries, err := ch.Consume("out", "", false, false, false, false, nil)
		for i := 0; i < 200 && err == nil; i++ {
			select {
			case d := <-deliveries:
				err = d.Ack(false)
			case <-time.After(time.Minute):
				err = fmt.Errorf("only %d messages arrived", i)
			}
		}
		return err
	})
	upstream.awaitReady("out", 0)
}

func TestFederatedQueue(t *testing.T) {
	var results []string
	runInBothDirections(t, func(t *testing.T, upstream, downstream *broker) {
		const count = 3000
		downstream.declareQueue("out", nil)
		federate(downstream, upstream, "^out$", object{"trust-user-id": true})
		upstream.subscribe("k")
		m := messageWithAllFields()
		m.UserId, m.Headers["CC"] = upstream.login.Username(), []any{"elsewhere"}
		upstream.publish("amq.topic", "k", append(numberedMessages(count), m)...)
		upstream.awaitReady("out", count+1)

		var got []amqp091.Delivery
		downstream.withChannel(func(ch *amqp091.Channel) error {
			downstream.check(ch.Qos(10, 0, false))
			deliveries, err := ch.Consume("out", "", false, false, false, false, nil)
			for err == nil && len(got) <= count {
				select {
				case d := <-deliveries:
					got, err = append(got, d), d.Ack(false)
				case <-time.After(time.Minute):
					err = fmt.Errorf("only %d messages arrived", len(got))
				}
			}
			return err
		})
		checkNumberedMessages(t, got[:count])
		d := got[count]
		checkAllFields(t, d)
		for key := range messageWithAllFields().Headers {
			delete(d.Headers, key)
		}
		results = append(results, formatAnonymized([]any{d.Exchange, d.RoutingKey, d.UserId, d.Headers}, upstream, downstream))
	})
	checkSameLinkResults(t, results)
}

// max-hops is high enough for messages and bindings to return to their origin, so only the check of the
// cluster names prevents a loop.
func TestFederatedPairHasNoLoop(t *testing.T) {
	rabbit, warren := newBrokers(t)
	pair := []*broker{rabbit, warren}
	for i, b := range pair {
		b.subscribe("#")
		federate(b, pair[1-i], `^amq\.topic$`, object{"max-hops": 5})
	}
	for i, b := range pair {
		b.awaitRelayedBindings("#")
		// If the request looped back, it would travel over the same link as the reply and arrive first.
		// Receiving the reply therefore proves that there is no loop.
		b.publish("amq.topic", "request", numberedMessages(1)...)
		pair[1-i].drain("out", 1)
		pair[1-i].publish("amq.topic", "reply", numberedMessages(1)...)
		pair[1-i].drain("out", 1)
		var keys []string
		for _, d := range b.drain("out", 2) {
			keys = append(keys, d.RoutingKey)
		}
		if !reflect.DeepEqual(keys, []string{"request", "reply"}) {
			t.Errorf("%s received the routing keys %q, want request and reply", b.clusterName(), keys)
		}
	}
}
