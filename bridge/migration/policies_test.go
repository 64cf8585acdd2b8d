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

	"warren/management/api"
	"warren/node"
	"warren/test/sim/linktest"
)

// exemptOrders gives RabbitMQ a length limit for all queues, and a policy of higher priority that exempts the
// queue "orders".
func (p pair) exemptOrders(definition linktest.Object) {
	p.old.Do(http.MethodPut, "/api/policies/%2F/orders", linktest.Object{"pattern": "^orders$", "priority": 1, "definition": definition}, nil)
	p.old.SetPolicy("all", "^[^w]", "queues", linktest.Object{"max-length": 1})
}

func TestPoliciesImportedAtomically(t *testing.T) {
	run(t, func(p pair) {
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		p.old.Publish("", "orders", linktest.Numbered(20)...)
		p.new.AwaitReady("orders", 20)
		p.old.Do(http.MethodPut, "/api/users/leaver", linktest.Object{"password": "x", "tags": ""}, nil)
		p.new.Await("the user to be imported", func() bool { return exists(p.new, "/api/users/leaver") })
		<-time.After(time.Second)
		p.new.Do(http.MethodDelete, "/api/users/leaver", nil, nil)
		p.old.Do(http.MethodPut, "/api/permissions/%2F/leaver", linktest.Object{"configure": "", "write": "", "read": ""}, nil)
		p.exemptOrders(linktest.Object{"dead-letter-exchange": "amq.fanout"})
		p.checkExemption()
	})
}

func TestUnsupportedPolicyStillHidesLimit(t *testing.T) {
	unsupported := linktest.Object{"ha-mode": "all"}
	for name, changes := range map[string]struct{ before, during func(pair) }{
		"exemption set before the start":        {func(p pair) { p.exemptOrders(unsupported) }, func(pair) {}},
		"exemption set together with the limit": {func(pair) {}, func(p pair) { p.exemptOrders(unsupported) }},
		"pattern of the exemption edited": {
			func(p pair) { p.setPolicyWithPriority(p.old, "orders", "^invoices$", 1, unsupported) },
			func(p pair) { p.exemptOrders(unsupported) },
		},
		"keys of the exemption edited": {
			func(p pair) { p.exemptOrders(linktest.Object{"ha-mode": "all", "max-length": 1}) },
			func(p pair) { p.exemptOrders(unsupported) },
		},
		"exemption added above an existing limit": {
			func(p pair) { p.old.SetPolicy("all", "^[^w]", "queues", linktest.Object{"max-length": 1}) },
			func(p pair) { p.exemptOrders(unsupported) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(p pair) {
				changes.before(p)
				p.do("start", p.source)
				p.do("switch", api.MigrationSelection{})
				changes.during(p)
				<-time.After(10 * time.Second)
				p.new.Publish("", "orders", linktest.Numbered(20)...)
				p.checkExemption()
				p.do("finish", nil)
			})
		})
	}
}

// checkExemption waits until the limit set by exemptOrders is imported, and checks that the queue "orders"
// keeps its 20 messages.
func (p pair) checkExemption() {
	p.t.Helper()
	p.new.Await("the limiting policy to be imported", func() bool { return exists(p.new, "/api/policies/%2F/all") })
	<-time.After(10 * time.Second)
	if n := p.new.Ready("orders"); n != 20 {
		p.t.Errorf("%d of 20 messages are left", n)
	}
}

func TestLimitOnExistingQueueNotImported(t *testing.T) {
	run(t, func(p pair) {
		limit := linktest.Object{"max-length": 5}
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		p.new.Publish("", "orders", linktest.Numbered(20)...)
		p.old.SetPolicy("short", "^orders$", "queues", limit)
		p.expectRefusal("finish", nil, "would change the max-length of queue 'orders'")
		if n := p.new.Ready("orders"); n != 20 {
			t.Errorf("%d of 20 messages are left", n)
		}
		p.new.SetPolicy("short", "^orders$", "queues", limit)
		p.do("finish", nil)
	})
}

func TestLimitImportedWithNewQueue(t *testing.T) {
	run(t, func(p pair) {
		p.do("start", p.source)
		repair := p.new.Cut(p.old)
		p.old.DeclareQueue("logs", nil)
		p.old.SetPolicy("short", "^logs$", "queues", linktest.Object{"max-length": 5})
		repair()
		p.new.Await("the policy to be imported", func() bool { return exists(p.new, "/api/policies/%2F/short") })
	})
}

func TestStatusReportsStricterLocalQueue(t *testing.T) {
	run(t, func(p pair) {
		p.old.SetPolicy("short", "^orders$", "queues", linktest.Object{"max-length": 5})
		p.do("start", p.source)
		p.old.Do(http.MethodDelete, "/api/policies/%2F/short", nil, nil)
		p.new.Await("the status to report the problem", func() bool { return strings.Contains(fmt.Sprint(p.status()), "the max-length of queue 'orders'") })
	})
}

// breakImport makes the import of a queue fail from now on.
func (p pair) breakImport() {
	p.new.Do(http.MethodPut, "/api/vhost-limits/%2F/max-queues", linktest.Object{"value": 0}, nil)
	p.old.DeclareQueue("unrelated", nil)
}

func (p pair) setPolicyWithPriority(c *linktest.Cluster, name, pattern string, priority int, definition linktest.Object) {
	c.Do(http.MethodPut, "/api/policies/%2F/"+name, linktest.Object{"pattern": pattern, "priority": priority, "definition": definition}, nil)
}

func TestVHostKeepsPoliciesWhileImportFails(t *testing.T) {
	run(t, func(p pair) {
		p.old.Do(http.MethodPut, "/api/vhosts/other", nil, nil)
		p.do("start", p.source)
		p.breakImport()
		p.exemptOrders(linktest.Object{"dead-letter-exchange": "amq.fanout"})
		p.old.Do(http.MethodPut, "/api/policies/other/p", linktest.Object{"pattern": "^q", "definition": linktest.Object{"max-length": 1}}, nil)
		p.new.Await("the policy of the other vhost", func() bool { return exists(p.new, "/api/policies/other/p") })
		p.expectRefusal("finish", nil, "vhost '/' keeps its former policies")
		if exists(p.new, "/api/policies/%2F/orders") || exists(p.new, "/api/policies/%2F/all") {
			t.Error("a policy was imported although the vhost's import fails")
		}
		p.new.Do(http.MethodDelete, "/api/vhost-limits/%2F/max-queues", nil, nil)
		p.new.Await("the policies to be imported", func() bool { return exists(p.new, "/api/policies/%2F/all") })
	})
}

func TestExemptionKeptWhileLimitEditPending(t *testing.T) {
	run(t, func(p pair) {
		exempt := linktest.Object{"dead-letter-exchange": "amq.fanout"}
		p.old.DeclareQueue("logs", nil)
		p.exemptOrders(exempt)
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		p.new.Publish("", "orders", linktest.Numbered(20)...)
		p.breakImport()
		p.setPolicyWithPriority(p.old, "all", "^logs$", 0, linktest.Object{"max-length": 0})
		p.setPolicyWithPriority(p.old, "orders", "^invoices$", 1, exempt)
		p.checkExemption()
	})
}

func TestTooManyPolicyChangesRejected(t *testing.T) {
	run(t, func(p pair) {
		const policiesPerStep = 1000
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		p.new.Publish("", "orders", linktest.Numbered(20)...)
		policy := func(name, pattern string, priority, limit int) linktest.Object {
			return linktest.Object{"vhost": "/", "name": name, "pattern": pattern, "priority": priority, "definition": linktest.Object{"max-length": limit}}
		}
		policies := []linktest.Object{policy("orders", "^orders$", 1, 1000), policy("all", "^[^w]", 0, 1)}
		for i := range policiesPerStep {
			policies = append(policies, policy(fmt.Sprint("logs", i), "^logs$", 0, 1))
		}
		repair := p.new.Cut(p.old)
		p.old.Do(http.MethodPost, "/api/definitions", linktest.Object{"policies": policies}, nil)
		repair()
		p.expectRefusal("finish", nil, "1002 changes are too many")
		if n := p.new.Ready("orders"); n != 20 {
			t.Errorf("%d of 20 messages are left", n)
		}
	})
}

func TestStartKeepsLocalExemption(t *testing.T) {
	run(t, func(p pair) {
		exempt := linktest.Object{"dead-letter-exchange": "amq.fanout"}
		p.setPolicyWithPriority(p.new, "exempt", "^audit$", 1, exempt)
		p.setPolicyWithPriority(p.new, "all", "^audit", 0, linktest.Object{"max-length": 1})
		p.new.DeclareQueue("audit", nil)
		p.new.Publish("", "audit", linktest.Numbered(20)...)
		p.setPolicyWithPriority(p.old, "exempt", "^orders$", 1, exempt)
		p.expectRefusal("start", p.source, "would change the max-length of queue 'audit'")
		<-time.After(10 * time.Second)
		if n := p.new.Ready("audit"); n != 20 {
			t.Errorf("%d of 20 messages are left", n)
		}
	})
}

func TestStartKeepsLocalDeadLetterExchange(t *testing.T) {
	for _, name := range []string{"ha", "dead-letters"} { // the policy hides Warren's, or replaces it
		t.Run(name, func(t *testing.T) {
			run(t, func(p pair) {
				p.setPolicyWithPriority(p.new, "dead-letters", "^retry$", 0, linktest.Object{"dead-letter-exchange": "amq.fanout"})
				p.new.DeclareQueue("retry", amqp.Table{"x-message-ttl": 30_000})
				p.new.DeclareQueue("work", nil)
				p.new.Bind("work", "", "amq.fanout")
				p.new.Publish("", "retry", linktest.Numbered(20)...)
				p.setPolicyWithPriority(p.old, name, ".*", 1, linktest.Object{"ha-mode": "all"})
				_, response := p.new.Request(http.MethodPost, api.MigrationPath+"/start", p.source)
				<-time.After(time.Minute)
				if n := p.new.Ready("work"); n != 20 {
					t.Errorf("%d of 20 messages are left after the response %s", n, response)
				}
			})
		})
	}
}

// declareRetry declares a queue whose policy dead-letters its expired messages to the queue "orders".
func (p pair) declareRetry(c *linktest.Cluster, args amqp.Table, policy linktest.Object) {
	policy["dead-letter-exchange"] = "amq.fanout"
	p.setPolicyWithPriority(c, "dead-letters", "^(retry|audit)$", 0, policy)
	c.DeclareQueue("retry", args)
	c.Bind("orders", "", "amq.fanout")
}

// checkRetried checks that 20 messages reach the queue "orders".
func (p pair) checkRetried() {
	p.t.Helper()
	<-time.After(2 * time.Minute)
	if n := p.old.Ready("orders") + p.new.Ready("orders"); n != 20 {
		p.t.Errorf("%d of 20 messages are left", n)
	}
}

func TestBackKeepsRemoteDeadLetterExchange(t *testing.T) {
	run(t, func(p pair) {
		p.declareRetry(p.old, amqp.Table{"x-message-ttl": 30_000}, linktest.Object{})
		p.do("start", p.source)
		p.old.Publish("", "retry", linktest.Numbered(20)...)
		p.setPolicyWithPriority(p.new, "own", ".*", 1, linktest.Object{"overflow": "reject-publish"})
		p.do("back", api.MigrationSelection{Queues: []string{"orders"}})
		p.checkRetried()
	})
}

func TestLocalPolicyCannotHideImportedDeadLetterExchange(t *testing.T) {
	run(t, func(p pair) {
		p.declareRetry(p.old, amqp.Table{"x-message-ttl": 30_000}, linktest.Object{})
		p.setPolicyWithPriority(p.new, "own", ".*", 1, linktest.Object{"overflow": "reject-publish"})
		p.expectRefusal("start", p.source, "because of the dead-letter-exchange of queue 'retry'")
		p.setPolicyWithPriority(p.new, "own", "^own", 1, linktest.Object{"overflow": "reject-publish"})
		p.do("start", p.source)
		p.new.Publish("", "retry", linktest.Numbered(20)...)
		p.checkRetried()
	})
}

func TestExpiringMessagesWaitForDeadLetterExchange(t *testing.T) {
	for name, args := range map[string]amqp.Table{"message-ttl": {"x-message-ttl": 30_000}, "expiration": nil} {
		t.Run(name, func(t *testing.T) {
			run(t, func(p pair) {
				p.old.DeclareQueue("audit", nil)
				p.do("start", p.source)
				p.declareRetry(p.new, args, linktest.Object{"max-length": 1000}) // "back" does not export this policy, because it would limit the queue "audit"
				var message amqp.Publishing
				if args == nil {
					message.Expiration = "30000"
				}
				ch := p.new.Channel()
				for range 20 {
					if err := ch.Publish("", "retry", false, false, message); err != nil {
						t.Fatal(err)
					}
				}
				p.new.AwaitReady("retry", 20)
				p.new.Request(http.MethodPost, api.MigrationPath+"/back", api.MigrationSelection{})
				<-time.After(time.Minute)
				p.do("abandon", nil) // the waiting link holds one message
				p.checkRetried()
			})
		})
	}
}

type network interface {
	Listen(ctx context.Context, addr string) (net.Listener, error)
	ListenPacket(ctx context.Context, addr string) (net.PacketConn, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// toVersion3 is a network on which the management API of another cluster identifies itself as RabbitMQ 3.
type toVersion3 struct{ network }

func (n toVersion3) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := n.network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return fromVersion3{conn}, nil
}

// internalExchanges matches the exchange list of a definitions file if its only entry is an internal
// exchange, which RabbitMQ would omit.
var internalExchanges = regexp.MustCompile(`"exchanges":\[\{[^{]*"internal":true,"arguments":\{[^}]*\}\}\]`)

type fromVersion3 struct{ net.Conn }

func (c fromVersion3) Write(b []byte) (int, error) { // Read needs uncompressed responses
	return c.Conn.Write(bytes.ReplaceAll(b, []byte("Accept-Encoding: gzip"), []byte("Accept-Encoding: none")))
}

func (c fromVersion3) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	copy(b, bytes.ReplaceAll(b[:n], []byte(`"product_name":"Warren"`), []byte(`"product_name":"Rabbit"`)))
	copy(b, bytes.ReplaceAll(b[:n], []byte(`_version":"4.3.5"`), []byte(`_version":"3.12."`)))
	copy(b, internalExchanges.ReplaceAllFunc(b[:n], func(list []byte) []byte { return fmt.Appendf(nil, "%-*s", len(list), `"exchanges":[]`) }))
	return n, err
}

func runFromVersion3(t *testing.T, test func(pair)) {
	linktest.RunWith(t, []int{1, 1}, func(cluster int, cfg *node.Config) {
		if cluster == 1 {
			cfg.Network = toVersion3{cfg.Network}
		}
	}, func(t *testing.T, c []*linktest.Cluster) { test(newPair(t, c)) })
}

func TestBackKeepsWarrenOnlyExemption(t *testing.T) {
	runFromVersion3(t, func(p pair) {
		p.old.DeclareQueue("audit", nil)
		p.old.SetPolicy("all", "^orders$", "queues", linktest.Object{"max-length": 1})
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		p.setPolicyWithPriority(p.new, "exempt", "^orders$", 1, linktest.Object{"delivery-limit": 5})
		p.new.Publish("", "orders", linktest.Numbered(20)...)
		p.do("back", api.MigrationSelection{Queues: []string{"audit"}})
		p.checkExemption()
	})
}

func TestV3LeaderLocatorExcludesClassicQueues(t *testing.T) {
	limit := linktest.Object{"queue-leader-locator": "balanced", "max-length-bytes": 5}
	runFromVersion3(t, func(p pair) {
		p.setPolicyWithPriority(p.old, "all", "^orders", 0, limit)
		p.old.DeclareQueue("orders.log", amqp.Table{"x-queue-type": "stream"})
		if status, _ := p.new.Request(http.MethodPost, api.MigrationPath+"/start", p.source); status < 400 {
			t.Error("a policy that must reach a stream, but not a classic queue, was accepted")
			p.do("abandon", nil)
		}
		p.old.Do(http.MethodDelete, "/api/queues/%2F/orders.log", nil, nil)
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		<-time.After(10 * time.Second)
		p.new.Publish("", "orders", linktest.Numbered(20)...)
		p.checkExemption()
	})
}

func TestInternalDeadLetterExchangeImported(t *testing.T) {
	runFromVersion3(t, func(p pair) {
		p.old.Do(http.MethodPut, "/api/exchanges/%2F/dead", linktest.Object{"type": "fanout", "durable": true, "internal": true}, nil)
		p.old.Bind("orders", "", "dead")
		p.old.DeclareQueue("retry", amqp.Table{"x-message-ttl": 30_000, "x-dead-letter-exchange": "dead"})
		p.old.Publish("", "retry", linktest.Numbered(20)...)
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		p.checkRetried()
	})
}

func TestSwitchRefusedWithoutDeadLetterRoute(t *testing.T) {
	for _, missing := range []string{"exchanges/%2F/dead", "exchanges/%2F/rest", "queues/%2F/kept"} {
		t.Run(missing, func(t *testing.T) {
			run(t, func(p pair) {
				p.old.DeclareExchange("dead", "direct")
				p.old.DeclareExchange("rest", "fanout")
				p.old.SetPolicy("rest", "^dead$", "exchanges", linktest.Object{"alternate-exchange": "rest"})
				p.old.DeclareQueue("kept", nil)
				p.old.Bind("kept", "", "rest")
				p.old.DeclareQueue("retry", amqp.Table{"x-message-ttl": 30_000, "x-dead-letter-exchange": "dead"})
				p.do("start", p.source)
				p.new.Do(http.MethodDelete, "/api/"+missing, nil, nil)
				<-time.After(10 * time.Second)
				p.expectRefusal("switch", api.MigrationSelection{Queues: []string{"retry"}}, "Warren lacks")
				p.do("switch", api.MigrationSelection{Queues: []string{"orders"}})
			})
		})
	}
}

func TestStatusReportsHiddenAlternateExchange(t *testing.T) {
	run(t, func(p pair) {
		p.old.SetPolicy("rest", `^amq\.topic$`, "exchanges", linktest.Object{"alternate-exchange": "amq.fanout"})
		p.do("start", p.source)
		p.setPolicyWithPriority(p.new, "own", "^amq", 1, linktest.Object{"max-length": 1})
		p.new.Await("the status to report the problem", func() bool {
			return strings.Contains(fmt.Sprint(p.status()), "the alternate-exchange of exchange 'amq.topic'")
		})
	})
}

func TestBackDoesNotLimitExclusiveQueue(t *testing.T) {
	run(t, func(p pair) {
		p.do("start", p.source)
		ch := p.old.Channel()
		if _, err := ch.QueueDeclare("replies", false, false, true, false, nil); err != nil {
			t.Fatal(err)
		}
		p.old.Publish("", "replies", linktest.Numbered(20)...)
		p.new.SetPolicy("short", "^replies", "queues", linktest.Object{"max-length": 1})
		p.do("back", api.MigrationSelection{})
		<-time.After(10 * time.Second)
		if q, err := ch.QueueDeclarePassive("replies", false, false, true, false, nil); q.Messages != 20 {
			t.Errorf("%d of 20 messages are left: %v", q.Messages, err)
		}
	})
}

func TestBackKeepsBuiltInAlternateExchange(t *testing.T) {
	run(t, func(p pair) {
		p.old.SetPolicy("rest", `^amq\.topic$`, "exchanges", linktest.Object{"alternate-exchange": "amq.fanout"})
		p.old.Bind("orders", "", "amq.fanout")
		p.do("start", p.source)
		p.setPolicyWithPriority(p.new, "own", ".*", 1, linktest.Object{"overflow": "reject-publish"})
		p.do("back", api.MigrationSelection{})
		p.old.Publish("amq.topic", "unbound", linktest.Numbered(20)...)
		p.checkRetried()
	})
}
