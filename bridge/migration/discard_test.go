package migration_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/internal/longtest"
	"warren/management/api"
	"warren/test/sim/linktest"
	simnet "warren/test/sim/network"
)

const shortestAllowedExpiry = 30 * time.Second

func (p brokerPair) awaitBlockedReason(text string) {
	p.t.Helper()
	p.warren.Await("the link's blocked reason to contain "+text, func() bool { return strings.Contains(p.status().Queues[0].Reason, text) })
}

func TestLinkedQueueExpiryRestartsAfterFinish(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.Publish("", "orders", linktest.Numbered(3)...)
		p.migrate("start", p.source)
		p.warren.SetPolicy("brief", "^orders$", "queues", linktest.Object{"expires": 20_000})
		p.migrate("switch", api.MigrationSelection{})
		<-time.After(55 * time.Second)
		p.migrate("finish", nil)
		<-time.After(19 * time.Second)
		p.warren.AwaitReady("orders", 3)
		<-time.After(22 * time.Second)
		if exists(p.warren, "/api/queues/%2F/orders") {
			t.Error("the queue did not expire after the migration")
		}
	})
}

func TestLinkedQueueDoesNotExpireAtSource(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.SetPolicy("brief", "^orders$", "queues", linktest.Object{"expires": shortestAllowedExpiry.Milliseconds()})
		p.rabbit.Publish("", "orders", linktest.Numbered(3)...)
		p.migrate("start", p.source)
		<-time.After(shortestAllowedExpiry + 45*time.Second)
		if !exists(p.rabbit, "/api/queues/%2F/orders") {
			t.Fatal("the queue expired during the migration")
		}
	})
}

func TestShortExpiryBlocksLink(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		shortExpiry := linktest.Object{"expires": shortestAllowedExpiry.Milliseconds() - 1}
		p.rabbit.SetPolicy("brief", "^orders$", "queues", shortExpiry)
		p.expectRefusal("start", p.source, "raise expires")
		p.rabbit.Do(http.MethodDelete, "/api/policies/%2F/brief", nil, nil)
		p.migrate("start", p.source)
		p.awaitSide("orders", api.SideRabbitMQ)
		p.rabbit.SetPolicy("brief", "^orders$", "queues", shortExpiry)
		<-time.After(10 * time.Second)
		p.expectRefusal("back", api.MigrationSelection{}, "add --accept-risk")
		p.warren.Publish("", "orders", "0")
		p.awaitBlockedReason("warren migrate back --accept-risk --vhost '/' 'orders'")
		p.migrate("back", api.MigrationSelection{AcceptRisk: true})
		p.rabbit.AwaitReady("orders", 1)
	})
}

func TestStartAcceptsOnlyNamedRisks(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		shortExpiry := amqp.Table{"x-expires": 20_000}
		p.rabbit.DeclareQueue("sessions", shortExpiry)
		p.expectRefusal("start", p.source, "add --accept-risk:\\n  queue 'sessions'")
		p.source.AcceptRisk = true
		if notes := p.migrate("start", p.source); !strings.Contains(notes, "Accepted risks:\n  queue 'sessions'") {
			t.Errorf("start: %s", notes)
		}
		p.rabbit.DeclareQueue("later", shortExpiry)
		p.awaitSide("later", api.SideRabbitMQ)
		p.warren.Publish("", "sessions", "0")
		p.warren.Publish("", "later", "0")
		p.rabbit.AwaitReady("sessions", 1)
		p.awaitBlockedReason("--accept-risk")
	})
}

func TestLinkDoesNotConsumeAutoDeleteQueue(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.migrate("start", p.source)
		p.awaitSide("orders", api.SideRabbitMQ)
		p.warren.Do(http.MethodDelete, "/api/queues/%2F/orders", nil, nil)
		p.warren.Do(http.MethodPut, "/api/queues/%2F/orders", linktest.Object{"durable": true, "auto_delete": true}, nil)
		p.warren.Publish("", "orders", linktest.Numbered(3)...)
		p.awaitBlockedReason("auto-delete")
		p.migrate("abandon", nil)
		p.warren.AwaitReady("orders", 3)
	})
}

func TestDestinationLimitKeepsBacklog(t *testing.T) {
	longtest.Require(t, "runs six migrations")
	for key, value := range map[string]int{"max-length": 5, "max-length-bytes": 5, "message-ttl": 1000} {
		for _, command := range []string{"switch", "back"} {
			t.Run(key+" "+command, func(t *testing.T) {
				withBrokers(t, func(p brokerPair) {
					p.migrate("start", p.source)
					p.migrate(command, api.MigrationSelection{})
					from, to, side := p.rabbit, p.warren, api.SideWarren
					if command == "back" {
						from, to, side = to, from, api.SideRabbitMQ
					}
					p.awaitSide("orders", side)
					from.Publish("", "orders", linktest.Numbered(20)...)
					to.AwaitReady("orders", 20)
					to.Drain("orders", 20)

					// The limit appears during a session. Only the destination has it.
					to.SetPolicy("short", "^orders$", "queues", linktest.Object{key: value})
					<-time.After(10 * time.Second)
					from.Publish("", "orders", linktest.Numbered(20)...)
					p.awaitBlockedReason(key)
					to.Do(http.MethodDelete, "/api/policies/%2F/short", nil, nil)
					to.AwaitReady("orders", 20)
				})
			})
		}
	}
}

func TestFullQueueDoesNotDeadLetterRetries(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.Publish("", "orders", linktest.Numbered(3)...)
		p.migrate("start", p.source)
		p.warren.DeclareQueue("refused", amqp.Table{})
		p.warren.SetPolicy("short", "^orders$", "queues", linktest.Object{
			"max-length": 1, "overflow": "reject-publish-dlx", "dead-letter-exchange": "", "dead-letter-routing-key": "refused",
		})
		p.migrate("switch", api.MigrationSelection{})
		<-time.After(10 * time.Second)
		p.warren.AwaitReady("orders", 1)
		p.warren.AwaitReady("refused", 0)
	})
}

func TestStoppedLinkDoesNotCountAsDelivery(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.DeclareQueue("once", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 0})
		p.migrate("start", p.source)
		p.awaitSide("once", api.SideRabbitMQ)
		p.rabbit.SetPolicy("full", "^once$", "queues", linktest.Object{"max-length": 0})
		<-time.After(10 * time.Second)
		p.warren.Publish("", "once", linktest.Numbered(3)...)
		p.awaitBlockedReason("max-length")
		p.migrate("abandon", nil)
		p.warren.AwaitReady("once", 3)
	})
}

func TestLinkDoesNotDisplaceDelayedMessages(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.DeclareQueue("work", amqp.Table{"x-queue-type": "quorum"})
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.awaitSide("work", api.SideWarren)
		p.warren.SetPolicy("short", "^work$", "queues", linktest.Object{"max-length": 4, "delayed-retry-type": "all", "delayed-retry-min": 20_000})
		p.warren.Publish("", "work", linktest.Numbered(3)...)
		conn := p.warren.Connect()
		defer conn.Close()
		ch, err := conn.Channel()
		if err != nil {
			t.Fatal(err)
		}
		for range 3 {
			if d, ok, err := ch.Get("work", false); !ok || d.Nack(false, true) != nil {
				t.Fatalf("no message was returned: %v", err)
			}
		}
		p.warren.AwaitReady("work", 0)
		p.rabbit.Publish("", "work", linktest.Numbered(4)...)
		<-time.After(10 * time.Second)
		p.warren.Do(http.MethodDelete, "/api/policies/%2F/short", nil, nil)
		<-time.After(15 * time.Second)
		p.warren.AwaitReady("work", 7)
	})
}

func TestBackSkipsDiscardingPolicy(t *testing.T) {
	for key, kind := range map[string]string{"max-length": "policies", "expires": "policies", "message-ttl": "operator-policies"} {
		t.Run(key, func(t *testing.T) {
			withBrokers(t, func(p brokerPair) {
				p.rabbit.Publish("", "orders", linktest.Numbered(20)...)
				p.migrate("start", p.source)
				p.warren.Do(http.MethodPut, "/api/"+kind+"/%2F/short", linktest.Object{"pattern": "^orders$", "apply-to": "queues", "definition": linktest.Object{key: 5}}, nil)
				p.warren.SetPolicy("other", "^later$", "queues", linktest.Object{key: 5})
				_, response := p.warren.Request(http.MethodPost, api.MigrationPath+"/back", api.MigrationSelection{})
				<-time.After(5 * time.Second)
				if !exists(p.rabbit, "/api/queues/%2F/orders") || p.rabbit.Ready("orders") != 20 {
					t.Fatalf("the backlog was discarded: %s", response)
				}
				if !strings.Contains(string(response), "policy 'short'") || !exists(p.rabbit, "/api/policies/%2F/other") {
					t.Errorf("want a note on one policy, and the other exported: %s", response)
				}
			})
		})
	}
}

func TestBackSkipsPolicyWithDeliveryRate(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.migrate("start", p.source)
		p.warren.SetPolicy("slow", "^later$", "queues", linktest.Object{"max-delivery-rate": 5})
		_, response := p.warren.Request(http.MethodPost, api.MigrationPath+"/back", api.MigrationSelection{})
		if !strings.Contains(string(response), "RabbitMQ refuses the key max-delivery-rate") || exists(p.rabbit, "/api/policies/%2F/slow") {
			t.Errorf("want a note instead of the policy: %s", response)
		}
	})
}

func TestStartRejectsDiscardingPolicy(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.warren.DeclareQueue("orders", nil)
		p.warren.Publish("", "orders", linktest.Numbered(20)...)
		p.rabbit.SetPolicy("short", "^orders$", "queues", linktest.Object{"max-length": 5})
		p.rabbit.SetPolicy("other", "^later$", "queues", linktest.Object{"max-length": 5})
		p.expectRefusal("start", p.source, "policy 'short'")
		p.warren.AwaitReady("orders", 20)
		p.warren.SetPolicy("short", "^orders$", "queues", linktest.Object{"max-length": 5})
		p.migrate("start", p.source)
	})
}

// A queue remembers only 65536 deduplication keys of closed channels, so a link must not close its channel at
// each refusal.
func TestRefusalsBeforeDelayedRedeliveryCauseNoDuplicates(t *testing.T) {
	longtest.Require(t, "moves 80,000 messages")
	withBrokers(t, func(p brokerPair) {
		const count, delay = 80_000, 10 * time.Minute
		p.rabbit.DeclareQueue("retried", amqp.Table{"x-queue-type": "quorum", "x-delayed-retry-type": "all", "x-delayed-retry-min": delay.Milliseconds()})
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.awaitSide("retried", api.SideWarren)
		conn, deliveries := p.consume(p.warren, "retried")
		repair := p.warren.Impair(p.rabbit.Cluster, simnet.Impairment{Latency: time.Second})
		p.rabbit.Publish("", "retried", "first")
		<-deliveries
		p.warren.Reset(p.rabbit) // before the acknowledgement arrives
		repair()
		conn.Close()

		p.warren.SetPolicy("full", "^retried$", "queues", linktest.Object{"max-length": 400, "overflow": "reject-publish"})
		p.rabbit.Publish("", "retried", linktest.Numbered(count)...)
		ch, arrived := p.warren.Channel(), 0
		for deadline := time.Now().Add(delay / 2); arrived < count && time.Now().Before(deadline); <-time.After(200 * time.Millisecond) {
			n, err := ch.QueuePurge("retried", false)
			if arrived += n; err != nil {
				t.Fatal(err)
			}
		}
		<-time.After(delay + time.Minute)
		if duplicates, left := p.warren.Ready("retried"), p.rabbit.Ready("retried"); arrived != count || duplicates+left > 0 {
			t.Errorf("%d of %d messages arrived, with %d duplicates and %d left at the source: %+v", arrived, count, duplicates, left, p.status().Queues)
		}
	})
}

// Without the deduplication plugin, RabbitMQ accepts the argument but keeps duplicates.
func TestPlanWarnsOfDeduplicatingQueue(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.DeclareQueue("unique", amqp.Table{"x-message-deduplication": true})
		var plan api.MigrationPlan
		p.warren.Do(http.MethodPost, api.MigrationPath+"/plan", p.source, &plan)
		for _, o := range plan.Obstacles {
			if strings.Contains(o.Text, "'unique'") && strings.Contains(o.Text, "deduplicates") {
				return
			}
		}
		t.Errorf("obstacles = %+v, want a deduplication warning", plan.Obstacles)
	})
}
