package migration_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/internal/longtest"
	"warren/management/api"
	"warren/test/sim/linktest"
)

func TestScopeLeavesOutVHostsAndQueues(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.Do(http.MethodPut, "/api/vhosts/other", linktest.Object{}, nil)
		p.rabbit.Do(http.MethodPut, "/api/users/stranger", linktest.Object{"password": "x", "tags": ""}, nil)
		p.rabbit.Do(http.MethodPut, "/api/permissions/other/stranger", linktest.Object{"configure": "", "write": "", "read": ""}, nil)
		p.rabbit.DeclareQueue("tmp-1", amqp.Table{"x-expires": 20_000_000})
		p.rabbit.DeclareQueue("keep-tmp-1", nil)
		p.rabbit.Publish("", "tmp-1", "stays")
		p.source.VHosts = []string{"typo"}
		p.expectRefusal("plan", p.source, "no vhost 'typo'")
		p.source.VHosts, p.source.Exclude = []string{"/"}, []string{"tmp"}
		p.expectRefusal("plan", p.source, "matches no queue")

		p.source.Exclude = []string{"tmp-.*"}
		p.migrate("start", p.source)
		p.rabbit.DeclareQueue("tmp-2", nil)
		p.warren.Do(http.MethodPut, "/api/vhosts/own", linktest.Object{}, nil)
		p.migrate("back", api.MigrationSelection{})
		p.migrate("switch", api.MigrationSelection{})
		p.wantOnWarren("keep-tmp-1", "orders")
		if exists(p.warren, "/api/vhosts/other") || exists(p.warren, "/api/users/stranger") || exists(p.rabbit, "/api/vhosts/own") || !exists(p.warren, "/api/queues/%2F/tmp-2") {
			t.Error("the definitions were not copied according to the scope")
		}
		for command, text := range map[string]string{"status": fmt.Sprint(p.status().LeftOut), "finish": p.migrate("finish", nil)} {
			if !strings.Contains(text, "'tmp-1' in vhost '/' is excluded, and has 1 message") || !strings.Contains(text, "vhost 'other'") || strings.Contains(text, "Stop RabbitMQ") {
				t.Errorf("%s: %s", command, text)
			}
		}
	})
}

func TestStatusCountsMessagesAtOnce(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.migrate("start", p.source)
		p.awaitSide("orders", api.SideRabbitMQ)
		p.rabbit.Publish("", "orders", linktest.Numbered(3)...)
		if q := p.status().Queues[0]; q.RabbitMQMessages != 3 {
			t.Errorf("got %+v", q)
		}
	})
}

func TestFinishNoticesPublisherThatConnectsForEachMessage(t *testing.T) {
	longtest.Require(t, "runs two brokers for minutes of simulated time")
	for _, interval := range []time.Duration{2 * time.Second, time.Minute} {
		withBrokers(t, func(p brokerPair) {
			p.migrate("start", p.source)
			p.migrate("switch", api.MigrationSelection{})
			stop, stopped := make(chan struct{}), make(chan struct{})
			go func() {
				defer close(stopped)
				for {
					select {
					case <-stop:
						return
					case <-time.After(interval):
						p.rabbit.Publish("", "orders", "order")
					}
				}
			}()
			<-time.After(2*interval + interval/2)
			p.expectRefusal("finish", nil, "still in use")
			close(stop)
			<-stopped
			<-time.After(2 * interval)
			p.migrate("finish", nil)
		})
	}
}

func TestFinishLeavesUnlinkedMessagesOnlyIfAccepted(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.Do(http.MethodPut, "/api/queues/%2F/passing", linktest.Object{"durable": true, "auto_delete": true}, nil)
		p.rabbit.Publish("", "passing", "unread")
		p.rabbit.Publish("", "orders", "unmoved")
		p.migrate("start", p.source)
		p.expectRefusal("finish", api.MigrationFinish{AcceptRisk: true}, "is on RabbitMQ's side")
		p.migrate("switch", api.MigrationSelection{})
		<-time.After(10 * time.Second)
		p.expectRefusal("finish", nil, "has 1 message, and no link")
		if notes := p.migrate("finish", api.MigrationFinish{AcceptRisk: true}); strings.Contains(notes, "Stop RabbitMQ") || !strings.Contains(notes, "'passing'") {
			t.Errorf("finish: %s", notes)
		}
	})
}
