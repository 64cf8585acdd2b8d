package migration_test

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/internal/longtest"
	"warren/management/api"
	"warren/test/sim/linktest"
)

func TestFederationDownstreamGetsWarrenPublishes(t *testing.T) {
	const queue, relay = "federation: amq.fanout -> west", "federation: amq.fanout -> west B"
	withRabbitMQ3(t, func(p brokerPair) {
		p.rabbit.DeclareQueue(queue, amqp.Table{"x-internal-purpose": "federation"})
		p.rabbit.With(func(ch *amqp.Channel) error {
			args := amqp.Table{"x-internal-purpose": "federation", "x-max-hops": 1, "x-downstream-name": "west"}
			return errors.Join(ch.ExchangeDeclare(relay, "x-federation-upstream", true, true, true, false, args),
				ch.ExchangeBind(relay, "", "amq.fanout", false, nil), ch.QueueBind(queue, "", relay, false, nil))
		})
		p.migrate("start", p.source)
		p.rabbit.Publish("amq.fanout", "", "old")
		p.warren.Publish("amq.fanout", "", "moved")
		<-time.After(10 * time.Second)
		if n := p.rabbit.Ready(queue); n != 2 {
			t.Errorf("the downstream's queue has %d messages, want 2", n)
		}
	})
}

// addVHost creates the vhost "b" at the source, with the queue "orders".
func (p brokerPair) addVHost() {
	p.rabbit.Do(http.MethodPut, "/api/vhosts/b", linktest.Object{}, nil)
	for _, user := range []string{"mover", "guest"} {
		p.rabbit.Do(http.MethodPut, "/api/permissions/b/"+user, linktest.Object{"configure": ".*", "write": ".*", "read": ".*"}, nil)
	}
	p.rabbit.Do(http.MethodPut, "/api/queues/b/orders", linktest.Object{"durable": true}, nil)
}

// federateVHost federates the exchanges of one vhost at the source with those of another. Both vhost names
// must be URL-escaped.
func (p brokerPair) federateVHost(down, up, pattern string) {
	p.federate(down, "exchanges", pattern, linktest.Object{"uri": "amqp:///" + up})
}

func (p brokerPair) federate(vhost, applyTo, pattern string, upstream linktest.Object) {
	p.rabbit.Do(http.MethodPut, "/api/parameters/federation-upstream/"+vhost+"/up", linktest.Object{"value": upstream}, nil)
	p.rabbit.Do(http.MethodPut, "/api/policies/"+vhost+"/federate", linktest.Object{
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

func TestFederationDoesNotCopyMovedMessage(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.addVHost()
		p.federateVHost("b", "%2F", `^(?!amq\.)`)
		p.migrate("start", p.source)
		p.warren.Do(http.MethodPost, "/api/exchanges/b/amq.default/publish", linktest.Object{
			"routing_key": "orders", "payload": "own", "payload_encoding": "string", "properties": linktest.Object{},
		}, nil)
		<-time.After(10 * time.Second)
		p.warren.Publish("", "orders", "foreign")
		<-time.After(10 * time.Second)
		if got := takeOrders(p.rabbit); !slices.Equal(got, []string{"own"}) {
			t.Errorf("got %q", got)
		}
	})
}

// Each link has an exchange, for which federation declares a queue in the other vhost.
func TestFederatedLinkExchangesAddNoLinks(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.addVHost()
		p.federateVHost("b", "%2F", `^(?!amq\.)`)
		p.federateVHost("%2F", "b", `^(?!amq\.)`)
		p.migrate("start", p.source)
		<-time.After(6 * time.Second)
		if n := len(p.status().Queues); n != 2 {
			t.Errorf("%d queues have a link, want 2", n)
		}
	})
}

// The name of a federation link's queue contains the name of the downstream cluster.
func TestVHostFederationResumesUnderOldClusterName(t *testing.T) {
	withRabbitMQ3(t, func(p brokerPair) {
		p.addVHost()
		p.rabbit.Do(http.MethodPut, "/api/cluster-name", linktest.Object{"name": "east"}, nil)
		p.rabbit.Do(http.MethodPost, "/api/bindings/b/e/amq.fanout/q/orders", linktest.Object{}, nil)
		p.federateVHost("b", "%2F", `^amq\.fanout$`)
		<-time.After(5 * time.Second)
		var plan api.MigrationPlan
		p.warren.Do(http.MethodPost, api.MigrationPath+"/plan", p.source, &plan)
		if !strings.Contains(fmt.Sprint(plan.Obstacles), "cluster name") {
			t.Errorf("the plan does not mention the cluster name: %v", plan.Obstacles)
		}
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		<-time.After(5 * time.Second)
		p.warren.Publish("amq.fanout", "", "during")
		p.rabbit.Do(http.MethodDelete, "/api/parameters/federation-upstream/b/up", nil, nil)
		p.warren.Do(http.MethodPut, "/api/cluster-name", linktest.Object{"name": "east"}, nil)
		<-time.After(10 * time.Second)
		p.migrate("finish", nil)
		p.warren.Publish("amq.fanout", "", "after")
		<-time.After(10 * time.Second)
		if got := takeOrders(p.warren); !slices.Equal(got, []string{"during", "after"}) {
			t.Errorf("got %q", got)
		}
	})
}

func TestLedgerNotFilledByQueueFederation(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.addVHost()
		p.federate("b", "queues", `^(?!amq\.)`, linktest.Object{"uri": "amqp:///%2F", "queue": "orders"})
		p.rabbit.Publish("", "orders", linktest.Numbered(3)...)
		p.migrate("start", p.source)
		<-time.After(2 * time.Minute)
		if n := p.rabbit.Ready("orders") + p.warren.Ready("orders") + len(takeOrders(p.rabbit)) + len(takeOrders(p.warren)); n != 3 {
			t.Errorf("%d of 3 messages are left", n)
		}
	})
}

// Queues of the same name have ledgers of the same name.
func TestLedgerNotConsumedByFederation(t *testing.T) {
	longtest.Require(t, "runs two brokers for minutes of simulated time")
	withBrokers(t, func(p brokerPair) {
		const limitPath = "/api/vhost-limits/%2F/max-connections"
		p.addVHost()
		p.federate("b", "queues", `^(?!amq\.)`, linktest.Object{"uri": "amqp:///%2F"})
		p.migrate("start", p.source)
		<-time.After(time.Minute)
		p.warren.Do(http.MethodPut, limitPath, linktest.Object{"value": 0}, nil) // delays one link
		p.warren.Reset(p.rabbit)
		<-time.After(time.Minute)
		p.warren.Do(http.MethodDelete, limitPath, nil, nil)
		p.warren.Publish("", "orders", "moved")
		<-time.After(time.Minute)
		if status := p.status(); p.rabbit.Ready("orders") != 1 || status.Queues[0].InDoubt+status.Queues[1].InDoubt > 0 {
			t.Errorf("the message has not moved, or a manifest is lost: %+v", status.Queues)
		}
	})
}

func TestLinkExchangeNotFederated(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.addVHost()
		p.rabbit.Do(http.MethodPut, "/api/exchanges/b/events", linktest.Object{"type": "fanout", "durable": true}, nil)
		p.rabbit.Do(http.MethodPost, "/api/bindings/b/e/events/q/orders", linktest.Object{}, nil)
		p.federate("b", "exchanges", `^(?!amq\.)`, linktest.Object{"uri": "amqp:///%2F", "exchange": "amq.fanout"})
		p.migrate("start", p.source)
		p.warren.Do(http.MethodPost, "/api/exchanges/b/amq.default/publish", linktest.Object{
			"routing_key": "orders", "payload": "moved", "payload_encoding": "string", "properties": linktest.Object{},
		}, nil)
		<-time.After(10 * time.Second)
		p.rabbit.Publish("amq.fanout", "", "federated")
		<-time.After(10 * time.Second)
		if got := takeOrders(p.rabbit); !slices.Equal(got, []string{"moved", "federated"}) {
			t.Errorf("got %q", got)
		}
	})
}

func TestNamedExchangeFederationAddsNoLinks(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.addVHost()
		p.federate("b", "exchanges", `^(?!amq\.)`, linktest.Object{"uri": "amqp:///%2F", "exchange": "amq.fanout"})
		p.federate("%2F", "exchanges", `^(?!amq\.)`, linktest.Object{"uri": "amqp:///b", "exchange": "amq.fanout"})
		p.migrate("start", p.source)
		<-time.After(6 * time.Second)
		if n := len(p.status().Queues); n != 2 {
			t.Errorf("%d queues have a link, want 2", n)
		}
	})
}
