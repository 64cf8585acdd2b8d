package migration_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/test/sim/linktest"
	simnet "warren/test/sim/network"
)

// These tests cover the rules by which either broker discards messages.

const expiry = 5 * time.Minute

func (p pair) awaitReason(text string) {
	p.t.Helper()
	p.new.Await("a reason with "+text, func() bool { return strings.Contains(p.status().Queues[0].Reason, text) })
}

func TestLinkedQueueExpiryRestartsAfterFinish(t *testing.T) {
	run(t, func(p pair) {
		p.old.Publish("", "orders", linktest.Numbered(3)...)
		p.do("start", p.source)
		p.new.SetPolicy("brief", "^orders$", "queues", linktest.Object{"expires": 20_000})
		p.do("switch", api.MigrationSelection{})
		<-time.After(55 * time.Second)
		p.do("finish", nil)
		<-time.After(19 * time.Second)
		p.new.AwaitReady("orders", 3)
		<-time.After(22 * time.Second)
		if exists(p.new, "/api/queues/%2F/orders") {
			t.Error("the queue does not expire after the migration")
		}
	})
}

func TestLinkedQueueDoesNotExpireAtSource(t *testing.T) {
	run(t, func(p pair) {
		p.old.SetPolicy("brief", "^orders$", "queues", linktest.Object{"expires": expiry.Milliseconds()})
		p.old.Publish("", "orders", linktest.Numbered(3)...)
		p.do("start", p.source)
		<-time.After(expiry + 45*time.Second)
		if !exists(p.old, "/api/queues/%2F/orders") {
			t.Fatal("the queue has expired")
		}
	})
}

func TestShortExpiryBlocksLink(t *testing.T) {
	run(t, func(p pair) {
		brief := linktest.Object{"expires": expiry.Milliseconds() - 1}
		p.old.SetPolicy("brief", "^orders$", "queues", brief)
		p.expectRefusal("start", p.source, "raise expires")
		p.old.Do(http.MethodDelete, "/api/policies/%2F/brief", nil, nil)
		p.do("start", p.source)
		p.awaitSide("orders", api.SideRabbitMQ)
		p.old.SetPolicy("brief", "^orders$", "queues", brief)
		<-time.After(10 * time.Second)
		p.expectRefusal("back", api.MigrationSelection{}, "raise expires")
		p.new.Publish("", "orders", "0")
		p.awaitReason("raise expires")
		p.do("switch", api.MigrationSelection{})
		p.new.AwaitReady("orders", 1)
	})
}

func TestLinkDoesNotConsumeAutoDeleteQueue(t *testing.T) {
	run(t, func(p pair) {
		p.do("start", p.source)
		p.awaitSide("orders", api.SideRabbitMQ)
		p.new.Do(http.MethodDelete, "/api/queues/%2F/orders", nil, nil)
		p.new.Do(http.MethodPut, "/api/queues/%2F/orders", linktest.Object{"durable": true, "auto_delete": true}, nil)
		p.new.Publish("", "orders", linktest.Numbered(3)...)
		p.awaitReason("auto-delete")
		p.do("abandon", nil)
		p.new.AwaitReady("orders", 3)
	})
}

func TestDestinationLimitKeepsBacklog(t *testing.T) {
	for key, value := range map[string]int{"max-length": 5, "max-length-bytes": 5, "message-ttl": 1000} {
		for _, command := range []string{"switch", "back"} {
			t.Run(key+" "+command, func(t *testing.T) {
				run(t, func(p pair) {
					p.do("start", p.source)
					p.do(command, api.MigrationSelection{})
					from, to, side := p.old, p.new, api.SideWarren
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
					p.awaitReason(key)
					to.Do(http.MethodDelete, "/api/policies/%2F/short", nil, nil)
					to.AwaitReady("orders", 20)
				})
			})
		}
	}
}

func TestFullQueueDoesNotDeadLetterRetries(t *testing.T) {
	run(t, func(p pair) {
		p.old.Publish("", "orders", linktest.Numbered(3)...)
		p.do("start", p.source)
		p.new.DeclareQueue("refused", amqp.Table{})
		p.new.SetPolicy("short", "^orders$", "queues", linktest.Object{
			"max-length": 1, "overflow": "reject-publish-dlx", "dead-letter-exchange": "", "dead-letter-routing-key": "refused",
		})
		p.do("switch", api.MigrationSelection{})
		<-time.After(10 * time.Second)
		p.new.AwaitReady("orders", 1)
		p.new.AwaitReady("refused", 0)
	})
}

func TestStoppedLinkDoesNotCountAsDelivery(t *testing.T) {
	run(t, func(p pair) {
		p.old.DeclareQueue("once", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 0})
		p.do("start", p.source)
		p.awaitSide("once", api.SideRabbitMQ)
		p.old.SetPolicy("full", "^once$", "queues", linktest.Object{"max-length": 0})
		<-time.After(10 * time.Second)
		p.new.Publish("", "once", linktest.Numbered(3)...)
		p.awaitReason("max-length")
		p.do("abandon", nil)
		p.new.AwaitReady("once", 3)
	})
}

func TestLinkDoesNotDisplaceDelayedMessages(t *testing.T) {
	run(t, func(p pair) {
		p.old.DeclareQueue("work", amqp.Table{"x-queue-type": "quorum"})
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		p.awaitSide("work", api.SideWarren)
		p.new.SetPolicy("short", "^work$", "queues", linktest.Object{"max-length": 4, "delayed-retry-type": "all", "delayed-retry-min": 20_000})
		p.new.Publish("", "work", linktest.Numbered(3)...)
		conn := p.new.Connect()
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
		p.new.AwaitReady("work", 0)
		p.old.Publish("", "work", linktest.Numbered(4)...)
		<-time.After(10 * time.Second)
		p.new.Do(http.MethodDelete, "/api/policies/%2F/short", nil, nil)
		<-time.After(15 * time.Second)
		p.new.AwaitReady("work", 7)
	})
}

func TestBackSkipsDiscardingPolicy(t *testing.T) {
	for key, kind := range map[string]string{"max-length": "policies", "expires": "policies", "message-ttl": "operator-policies"} {
		t.Run(key, func(t *testing.T) {
			run(t, func(p pair) {
				p.old.Publish("", "orders", linktest.Numbered(20)...)
				p.do("start", p.source)
				p.new.Do(http.MethodPut, "/api/"+kind+"/%2F/short", linktest.Object{"pattern": "^orders$", "apply-to": "queues", "definition": linktest.Object{key: 5}}, nil)
				p.new.SetPolicy("other", "^later$", "queues", linktest.Object{key: 5})
				_, response := p.new.Request(http.MethodPost, api.MigrationPath+"/back", api.MigrationSelection{})
				<-time.After(5 * time.Second)
				if !exists(p.old, "/api/queues/%2F/orders") || p.old.Ready("orders") != 20 {
					t.Fatalf("the backlog was discarded: %s", response)
				}
				if !strings.Contains(string(response), "policy 'short'") || !exists(p.old, "/api/policies/%2F/other") {
					t.Errorf("want a note on one policy, and the other exported: %s", response)
				}
			})
		})
	}
}

func TestStartRejectsDiscardingPolicy(t *testing.T) {
	run(t, func(p pair) {
		p.new.DeclareQueue("orders", nil)
		p.new.Publish("", "orders", linktest.Numbered(20)...)
		p.old.SetPolicy("short", "^orders$", "queues", linktest.Object{"max-length": 5})
		p.old.SetPolicy("other", "^later$", "queues", linktest.Object{"max-length": 5})
		p.expectRefusal("start", p.source, "policy 'short'")
		p.new.AwaitReady("orders", 20)
		p.new.SetPolicy("short", "^orders$", "queues", linktest.Object{"max-length": 5})
		p.do("start", p.source)
	})
}

// A queue remembers only 65536 deduplication keys of closed channels, so a link must not close its channel at
// each refusal.
func TestRefusalsBeforeDelayedRedeliveryCauseNoDuplicates(t *testing.T) {
	run(t, func(p pair) {
		const count, delay = 80_000, 10 * time.Minute
		p.old.DeclareQueue("retried", amqp.Table{"x-queue-type": "quorum", "x-delayed-retry-type": "all", "x-delayed-retry-min": delay.Milliseconds()})
		p.do("start", p.source)
		p.do("switch", api.MigrationSelection{})
		p.awaitSide("retried", api.SideWarren)
		conn, deliveries := p.consume(p.new, "retried")
		repair := p.new.Impair(p.old.Cluster, simnet.Impairment{Latency: time.Second})
		p.old.Publish("", "retried", "first")
		<-deliveries
		p.new.Reset(p.old) // before the acknowledgement arrives
		repair()
		conn.Close()

		p.new.SetPolicy("full", "^retried$", "queues", linktest.Object{"max-length": 400, "overflow": "reject-publish"})
		p.old.Publish("", "retried", linktest.Numbered(count)...)
		ch, arrived := p.new.Channel(), 0
		for until := time.Now().Add(delay / 2); arrived < count && time.Now().Before(until); <-time.After(200 * time.Millisecond) {
			n, err := ch.QueuePurge("retried", false)
			if arrived += n; err != nil {
				t.Fatal(err)
			}
		}
		<-time.After(delay + time.Minute)
		if again, left := p.new.Ready("retried"), p.old.Ready("retried"); arrived != count || again+left > 0 {
			t.Errorf("%d of %d messages arrived, %d came again and %d are left: %+v", arrived, count, again, left, p.status().Queues)
		}
	})
}

// Without the deduplication plugin, RabbitMQ accepts the argument but keeps duplicates.
func TestPlanWarnsOfDeduplicatingQueue(t *testing.T) {
	run(t, func(p pair) {
		p.old.DeclareQueue("unique", amqp.Table{"x-message-deduplication": true})
		var plan api.MigrationPlan
		p.new.Do(http.MethodPost, api.MigrationPath+"/plan", p.source, &plan)
		for _, o := range plan.Obstacles {
			if strings.Contains(o.Text, "'unique'") && strings.Contains(o.Text, "deduplicates") {
				return
			}
		}
		t.Errorf("got the obstacles %+v", plan.Obstacles)
	})
}
