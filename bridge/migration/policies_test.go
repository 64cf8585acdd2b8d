package migration_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/internal/longtest"
	"warren/management/api"
	"warren/node/settings"
	"warren/test/sim/linktest"
)

// limitAllExceptOrders gives RabbitMQ a length limit for all queues, and a policy of higher priority that exempts the
// queue "orders".
func (p brokerPair) limitAllExceptOrders(definition linktest.Object) {
	p.rabbit.Do(http.MethodPut, "/api/policies/%2F/orders", linktest.Object{"pattern": "^orders$", "priority": 1, "definition": definition}, nil)
	p.rabbit.SetPolicy("all", "^[^w]", "queues", linktest.Object{"max-length": 1})
}

func TestPoliciesImportedAtomically(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.rabbit.Publish("", "orders", linktest.Numbered(20)...)
		p.warren.AwaitReady("orders", 20)
		p.rabbit.Do(http.MethodPut, "/api/users/leaver", linktest.Object{"password": "x", "tags": ""}, nil)
		p.warren.Await("the user to be imported", func() bool { return exists(p.warren, "/api/users/leaver") })
		<-time.After(time.Second)
		p.warren.Do(http.MethodDelete, "/api/users/leaver", nil, nil)
		p.rabbit.Do(http.MethodPut, "/api/permissions/%2F/leaver", linktest.Object{"configure": "", "write": "", "read": ""}, nil)
		p.limitAllExceptOrders(linktest.Object{"dead-letter-exchange": "amq.fanout"})
		p.checkOrdersNotLimited()
	})
}

func TestUnsupportedPolicyStillHidesLimit(t *testing.T) {
	longtest.Require(t, "runs two brokers through a long migration")
	unsupported := linktest.Object{"ha-mode": "all"}
	for name, changes := range map[string]struct{ before, during func(brokerPair) }{
		"exemption set before the start":        {func(p brokerPair) { p.limitAllExceptOrders(unsupported) }, func(brokerPair) {}},
		"exemption set together with the limit": {func(brokerPair) {}, func(p brokerPair) { p.limitAllExceptOrders(unsupported) }},
		"pattern of the exemption edited": {
			func(p brokerPair) { p.setPolicyWithPriority(p.rabbit, "orders", "^invoices$", 1, unsupported) },
			func(p brokerPair) { p.limitAllExceptOrders(unsupported) },
		},
		"keys of the exemption edited": {
			func(p brokerPair) { p.limitAllExceptOrders(linktest.Object{"ha-mode": "all", "max-length": 1}) },
			func(p brokerPair) { p.limitAllExceptOrders(unsupported) },
		},
		"exemption added above an existing limit": {
			func(p brokerPair) { p.rabbit.SetPolicy("all", "^[^w]", "queues", linktest.Object{"max-length": 1}) },
			func(p brokerPair) { p.limitAllExceptOrders(unsupported) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			withBrokers(t, func(p brokerPair) {
				changes.before(p)
				p.migrate("start", p.source)
				p.migrate("switch", api.MigrationSelection{})
				changes.during(p)
				<-time.After(10 * time.Second)
				p.warren.Publish("", "orders", linktest.Numbered(20)...)
				p.checkOrdersNotLimited()
				p.migrate("finish", nil)
			})
		})
	}
}

// checkOrdersNotLimited waits until the limit set by limitAllExceptOrders is imported, and checks that the
// queue "orders" keeps its 20 messages.
func (p brokerPair) checkOrdersNotLimited() {
	p.t.Helper()
	p.warren.Await("the limiting policy to be imported", func() bool { return exists(p.warren, "/api/policies/%2F/all") })
	<-time.After(10 * time.Second)
	if n := p.warren.Ready("orders"); n != 20 {
		p.t.Errorf("%d of 20 messages are left", n)
	}
}

func TestLimitOnExistingQueueNotImported(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		limit := linktest.Object{"max-length": 5}
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.warren.Publish("", "orders", linktest.Numbered(20)...)
		p.rabbit.SetPolicy("short", "^orders$", "queues", limit)
		p.expectRefusal("finish", nil, "would change the max-length of queue 'orders'")
		if n := p.warren.Ready("orders"); n != 20 {
			t.Errorf("%d of 20 messages are left", n)
		}
		p.warren.SetPolicy("short", "^orders$", "queues", limit)
		p.migrate("finish", nil)
	})
}

func TestLimitImportedWithNewQueue(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.migrate("start", p.source)
		repair := p.warren.Cut(p.rabbit)
		p.rabbit.DeclareQueue("logs", nil)
		p.rabbit.SetPolicy("short", "^logs$", "queues", linktest.Object{"max-length": 5})
		repair()
		p.warren.Await("the policy to be imported", func() bool { return exists(p.warren, "/api/policies/%2F/short") })
	})
}

func TestStatusReportsStricterLocalQueue(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.SetPolicy("short", "^orders$", "queues", linktest.Object{"max-length": 5})
		p.migrate("start", p.source)
		p.rabbit.Do(http.MethodDelete, "/api/policies/%2F/short", nil, nil)
		p.warren.Await("the status to report the problem", func() bool { return strings.Contains(fmt.Sprint(p.status()), "the max-length of queue 'orders'") })
	})
}

// breakImport makes the import of a queue fail from now on.
func (p brokerPair) breakImport() {
	p.warren.Do(http.MethodPut, "/api/vhost-limits/%2F/max-queues", linktest.Object{"value": 0}, nil)
	p.rabbit.DeclareQueue("unrelated", nil)
}

func (p brokerPair) setPolicyWithPriority(c *linktest.Cluster, name, pattern string, priority int, definition linktest.Object) {
	c.Do(http.MethodPut, "/api/policies/%2F/"+name, linktest.Object{"pattern": pattern, "priority": priority, "definition": definition}, nil)
}

func TestVHostKeepsPoliciesWhileImportFails(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.Do(http.MethodPut, "/api/vhosts/other", nil, nil)
		p.migrate("start", p.source)
		p.breakImport()
		p.limitAllExceptOrders(linktest.Object{"dead-letter-exchange": "amq.fanout"})
		p.rabbit.Do(http.MethodPut, "/api/policies/other/p", linktest.Object{"pattern": "^q", "definition": linktest.Object{"max-length": 1}}, nil)
		p.warren.Await("the other vhost's policy to be imported", func() bool { return exists(p.warren, "/api/policies/other/p") })
		p.expectRefusal("finish", nil, "vhost '/' keeps its former policies")
		if exists(p.warren, "/api/policies/%2F/orders") || exists(p.warren, "/api/policies/%2F/all") {
			t.Error("a policy was imported although the vhost's import fails")
		}
		p.warren.Do(http.MethodDelete, "/api/vhost-limits/%2F/max-queues", nil, nil)
		p.warren.Await("the policies to be imported", func() bool { return exists(p.warren, "/api/policies/%2F/all") })
	})
}

func TestExemptionKeptWhileLimitEditPending(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		exempt := linktest.Object{"dead-letter-exchange": "amq.fanout"}
		p.rabbit.DeclareQueue("logs", nil)
		p.limitAllExceptOrders(exempt)
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.warren.Publish("", "orders", linktest.Numbered(20)...)
		p.breakImport()
		p.setPolicyWithPriority(p.rabbit, "all", "^logs$", 0, linktest.Object{"max-length": 0})
		p.setPolicyWithPriority(p.rabbit, "orders", "^invoices$", 1, exempt)
		p.checkOrdersNotLimited()
	})
}

func TestTooManyPolicyChangesRejected(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		const policiesPerStep = 1000
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.warren.Publish("", "orders", linktest.Numbered(20)...)
		policy := func(name, pattern string, priority, limit int) linktest.Object {
			return linktest.Object{"vhost": "/", "name": name, "pattern": pattern, "priority": priority, "definition": linktest.Object{"max-length": limit}}
		}
		policies := []linktest.Object{policy("orders", "^orders$", 1, 1000), policy("all", "^[^w]", 0, 1)}
		for i := range policiesPerStep {
			policies = append(policies, policy(fmt.Sprint("logs", i), "^logs$", 0, 1))
		}
		repair := p.warren.Cut(p.rabbit)
		p.rabbit.Do(http.MethodPost, "/api/definitions", linktest.Object{"policies": policies}, nil)
		repair()
		p.expectRefusal("finish", nil, "1002 changes are too many")
		if n := p.warren.Ready("orders"); n != 20 {
			t.Errorf("%d of 20 messages are left", n)
		}
	})
}

func TestStartKeepsLocalExemption(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		exempt := linktest.Object{"dead-letter-exchange": "amq.fanout"}
		p.setPolicyWithPriority(p.warren, "exempt", "^audit$", 1, exempt)
		p.setPolicyWithPriority(p.warren, "all", "^audit", 0, linktest.Object{"max-length": 1})
		p.warren.DeclareQueue("audit", nil)
		p.warren.Publish("", "audit", linktest.Numbered(20)...)
		p.setPolicyWithPriority(p.rabbit, "exempt", "^orders$", 1, exempt)
		p.expectRefusal("start", p.source, "would change the max-length of queue 'audit'")
		<-time.After(10 * time.Second)
		if n := p.warren.Ready("audit"); n != 20 {
			t.Errorf("%d of 20 messages are left", n)
		}
	})
}

func TestStartKeepsLocalDeadLetterExchange(t *testing.T) {
	for _, name := range []string{"ha", "dead-letters"} { // the policy hides Warren's, or replaces it
		t.Run(name, func(t *testing.T) {
			withBrokers(t, func(p brokerPair) {
				p.setPolicyWithPriority(p.warren, "dead-letters", "^retry$", 0, linktest.Object{"dead-letter-exchange": "amq.fanout"})
				p.warren.DeclareQueue("retry", amqp.Table{"x-message-ttl": 30_000})
				p.warren.DeclareQueue("work", nil)
				p.warren.Bind("work", "", "amq.fanout")
				p.warren.Publish("", "retry", linktest.Numbered(20)...)
				p.setPolicyWithPriority(p.rabbit, name, ".*", 1, linktest.Object{"ha-mode": "all"})
				_, response := p.warren.Request(http.MethodPost, api.MigrationPath+"/start", p.source)
				<-time.After(time.Minute)
				if n := p.warren.Ready("work"); n != 20 {
					t.Errorf("%d of 20 messages are left after the response %s", n, response)
				}
			})
		})
	}
}

// declareRetryQueue declares a queue whose policy dead-letters its expired messages to the queue "orders".
func (p brokerPair) declareRetryQueue(c *linktest.Cluster, args amqp.Table, policy linktest.Object) {
	policy["dead-letter-exchange"] = "amq.fanout"
	p.setPolicyWithPriority(c, "dead-letters", "^(retry|audit)$", 0, policy)
	c.DeclareQueue("retry", args)
	c.Bind("orders", "", "amq.fanout")
}

// checkDeadLettersArrived checks that 20 messages reach the queue "orders".
func (p brokerPair) checkDeadLettersArrived() {
	p.t.Helper()
	<-time.After(2 * time.Minute)
	if n := p.rabbit.Ready("orders") + p.warren.Ready("orders"); n != 20 {
		p.t.Errorf("%d of 20 messages are left", n)
	}
}

func TestBackKeepsRemoteDeadLetterExchange(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.declareRetryQueue(p.rabbit, amqp.Table{"x-message-ttl": 30_000}, linktest.Object{})
		p.migrate("start", p.source)
		p.rabbit.Publish("", "retry", linktest.Numbered(20)...)
		p.setPolicyWithPriority(p.warren, "own", ".*", 1, linktest.Object{"overflow": "reject-publish"})
		p.migrate("back", api.MigrationSelection{Queues: []string{"orders"}})
		p.checkDeadLettersArrived()
	})
}

func TestLocalPolicyCannotHideImportedDeadLetterExchange(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.declareRetryQueue(p.rabbit, amqp.Table{"x-message-ttl": 30_000}, linktest.Object{})
		p.setPolicyWithPriority(p.warren, "own", ".*", 1, linktest.Object{"overflow": "reject-publish"})
		p.expectRefusal("start", p.source, "because of the dead-letter-exchange of queue 'retry'")
		p.setPolicyWithPriority(p.warren, "own", "^own", 1, linktest.Object{"overflow": "reject-publish"})
		p.migrate("start", p.source)
		p.warren.Publish("", "retry", linktest.Numbered(20)...)
		p.checkDeadLettersArrived()
	})
}

func TestExpiringMessagesWaitForDeadLetterExchange(t *testing.T) {
	longtest.Require(t, "runs two brokers through a long migration")
	for name, args := range map[string]amqp.Table{"message-ttl": {"x-message-ttl": 30_000}, "expiration": nil} {
		t.Run(name, func(t *testing.T) {
			withBrokers(t, func(p brokerPair) {
				p.rabbit.DeclareQueue("audit", nil)
				p.migrate("start", p.source)
				p.declareRetryQueue(p.warren, args, linktest.Object{"max-length": 1000}) // "back" does not export this policy, because it would limit the queue "audit"
				var message amqp.Publishing
				if args == nil {
					message.Expiration = "30000"
				}
				ch := p.warren.Channel()
				for range 20 {
					if err := ch.Publish("", "retry", false, false, message); err != nil {
						t.Fatal(err)
					}
				}
				p.warren.AwaitReady("retry", 20)
				p.warren.Request(http.MethodPost, api.MigrationPath+"/back", api.MigrationSelection{})
				<-time.After(time.Minute)
				p.migrate("abandon", nil) // the waiting link holds one message
				p.checkDeadLettersArrived()
			})
		})
	}
}

type network interface {
	Listen(ctx context.Context, addr string) (net.Listener, error)
	ListenPacket(ctx context.Context, addr string) (net.PacketConn, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// version3Network is a network on which the management API of another cluster identifies itself as RabbitMQ 3.
type version3Network struct{ network }

func (n version3Network) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := n.network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return version3Conn{conn}, nil
}

// internalExchanges matches the exchange list of a definitions file if its only entry is an internal
// exchange, which RabbitMQ would omit.
var internalExchanges = regexp.MustCompile(`"exchanges":\[\{[^{]*"internal":true,"arguments":\{[^}]*\}\}\]`)

type version3Conn struct{ net.Conn }

func (c version3Conn) Write(b []byte) (int, error) { // Read needs uncompressed responses
	return c.Conn.Write(bytes.ReplaceAll(b, []byte("Accept-Encoding: gzip"), []byte("Accept-Encoding: none")))
}

func (c version3Conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	copy(b, bytes.ReplaceAll(b[:n], []byte(`"product_name":"Warren"`), []byte(`"product_name":"Rabbit"`)))
	copy(b, bytes.ReplaceAll(b[:n], []byte(`_version":"4.3.5"`), []byte(`_version":"3.12."`)))
	copy(b, internalExchanges.ReplaceAllFunc(b[:n], func(list []byte) []byte { return fmt.Appendf(nil, "%-*s", len(list), `"exchanges":[]`) }))
	return n, err
}

func withRabbitMQ3(t *testing.T, test func(brokerPair)) {
	linktest.RunWith(t, []int{1, 1}, func(cluster int, cfg *settings.Config) {
		if cluster == 1 {
			cfg.Network = version3Network{cfg.Network}
		}
	}, func(t *testing.T, c []*linktest.Cluster) { test(newBrokerPair(t, c)) })
}

func TestBackKeepsWarrenOnlyExemption(t *testing.T) {
	withRabbitMQ3(t, func(p brokerPair) {
		p.rabbit.DeclareQueue("audit", nil)
		p.rabbit.SetPolicy("all", "^orders$", "queues", linktest.Object{"max-length": 1})
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.setPolicyWithPriority(p.warren, "exempt", "^orders$", 1, linktest.Object{"delivery-limit": 5})
		p.warren.Publish("", "orders", linktest.Numbered(20)...)
		p.migrate("back", api.MigrationSelection{Queues: []string{"audit"}})
		p.checkOrdersNotLimited()
	})
}

func TestV3LeaderLocatorExcludesClassicQueues(t *testing.T) {
	limit := linktest.Object{"queue-leader-locator": "balanced", "max-length-bytes": 5}
	withRabbitMQ3(t, func(p brokerPair) {
		p.setPolicyWithPriority(p.rabbit, "all", "^orders", 0, limit)
		p.rabbit.DeclareQueue("orders.log", amqp.Table{"x-queue-type": "stream"})
		if status, _ := p.warren.Request(http.MethodPost, api.MigrationPath+"/start", p.source); status < 400 {
			t.Error("start accepted a policy that RabbitMQ applies to streams but not to classic queues")
			p.migrate("abandon", nil)
		}
		p.rabbit.Do(http.MethodDelete, "/api/queues/%2F/orders.log", nil, nil)
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		<-time.After(10 * time.Second)
		p.warren.Publish("", "orders", linktest.Numbered(20)...)
		p.checkOrdersNotLimited()
	})
}

func TestInternalDeadLetterExchangeImported(t *testing.T) {
	withRabbitMQ3(t, func(p brokerPair) {
		p.rabbit.Do(http.MethodPut, "/api/exchanges/%2F/dead", linktest.Object{"type": "fanout", "durable": true, "internal": true}, nil)
		p.rabbit.Bind("orders", "", "dead")
		p.rabbit.DeclareQueue("retry", amqp.Table{"x-message-ttl": 30_000, "x-dead-letter-exchange": "dead"})
		p.rabbit.Publish("", "retry", linktest.Numbered(20)...)
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.checkDeadLettersArrived()
	})
}

func TestSwitchRefusedWithoutDeadLetterRoute(t *testing.T) {
	for _, missing := range []string{"exchanges/%2F/dead", "exchanges/%2F/rest", "queues/%2F/kept"} {
		t.Run(missing, func(t *testing.T) {
			withBrokers(t, func(p brokerPair) {
				p.rabbit.DeclareExchange("dead", "direct")
				p.rabbit.DeclareExchange("rest", "fanout")
				p.rabbit.SetPolicy("rest", "^dead$", "exchanges", linktest.Object{"alternate-exchange": "rest"})
				p.rabbit.DeclareQueue("kept", nil)
				p.rabbit.Bind("kept", "", "rest")
				p.rabbit.DeclareQueue("retry", amqp.Table{"x-message-ttl": 30_000, "x-dead-letter-exchange": "dead"})
				p.migrate("start", p.source)
				p.warren.Do(http.MethodDelete, "/api/"+missing, nil, nil)
				<-time.After(10 * time.Second)
				p.expectRefusal("switch", api.MigrationSelection{Queues: []string{"retry"}}, "Warren lacks")
				p.migrate("switch", api.MigrationSelection{Queues: []string{"orders"}})
			})
		})
	}
}

func TestStatusReportsHiddenAlternateExchange(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.SetPolicy("rest", `^amq\.topic$`, "exchanges", linktest.Object{"alternate-exchange": "amq.fanout"})
		p.migrate("start", p.source)
		p.setPolicyWithPriority(p.warren, "own", "^amq", 1, linktest.Object{"max-length": 1})
		p.warren.Await("the status to report the problem", func() bool {
			return strings.Contains(fmt.Sprint(p.status()), "the alternate-exchange of exchange 'amq.topic'")
		})
	})
}

func TestBackDoesNotLimitExclusiveQueue(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.migrate("start", p.source)
		ch := p.rabbit.Channel()
		if _, err := ch.QueueDeclare("replies", false, false, true, false, nil); err != nil {
			t.Fatal(err)
		}
		p.rabbit.Publish("", "replies", linktest.Numbered(20)...)
		p.warren.SetPolicy("short", "^replies", "queues", linktest.Object{"max-length": 1})
		p.migrate("back", api.MigrationSelection{})
		<-time.After(10 * time.Second)
		if q, err := ch.QueueDeclarePassive("replies", false, false, true, false, nil); q.Messages != 20 {
			t.Errorf("%d of 20 messages are left: %v", q.Messages, err)
		}
	})
}

func TestBackKeepsBuiltInAlternateExchange(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.SetPolicy("rest", `^amq\.topic$`, "exchanges", linktest.Object{"alternate-exchange": "amq.fanout"})
		p.rabbit.Bind("orders", "", "amq.fanout")
		p.migrate("start", p.source)
		p.setPolicyWithPriority(p.warren, "own", ".*", 1, linktest.Object{"overflow": "reject-publish"})
		p.migrate("back", api.MigrationSelection{})
		p.rabbit.Publish("amq.topic", "unbound", linktest.Numbered(20)...)
		p.checkDeadLettersArrived()
	})
}
