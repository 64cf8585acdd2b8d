package management

import (
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
)

func TestScheduledTasksAreStuckOnlyOnceTheyAreDue(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		task := amqp091.Publishing{Headers: amqp091.Table{"eta": time.Now().Add(12 * time.Minute).Format("2006-01-02T15:04:05.000000-07:00")}}
		for _, queue := range []string{"celery", "hung"} {
			nodetest.Declare(t, ch, queue)
			nodetest.ConsumeWithPrefetch(t, n.Channel(), queue, 500)
			nodetest.MustSucceed(t, ch.Publish("", queue, false, false, task))
		}
		nodetest.MustSucceed(t, ch.Publish("", "hung", false, false, amqp091.Publishing{Headers: amqp091.Table{"eta": nil}}))
		for range 80 {
			nodetest.MustSucceed(t, ch.Publish("", "celery", false, false, task))
			nodetest.PassTime(t, time.Second)
		}
		wantFindings(n, "stuck_consumers hung")
		nodetest.PassTime(t, 10*time.Minute)
		wantFindings(n, "stuck_consumers hung")
		nodetest.PassTime(t, 3*time.Minute)
		wantFindings(n, "stuck_consumers celery", "stuck_consumers hung")
	})
}

func TestLongJobWithABacklogGetsHalfOfItsTimeout(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.DeclareFilledQueue(t, ch, "videos", amqp091.Table{"x-consumer-timeout": 240_000}, 3, 0)
		nodetest.ConsumeWithPrefetch(t, ch, "videos", 1)
		nodetest.PassTime(t, 90*time.Second)
		wantFindings(n)
		nodetest.PassTime(t, time.Minute)
		wantFindings(n, "stuck_consumers videos")
		wantWarnings(n)
	})
}

func TestLateRepliesAreToldFromMisspeltQueues(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		const uuid = "5f0c2b9e-7d41-3a6c-9b58-0e1d2c3b4a59"
		one, two := nodetest.StartTwoVoters(t, nodetest.SingleNodeConfig(t, "one"))
		server, message := two.Channel(), amqp091.Publishing{CorrelationId: "4711"}
		nodetest.MustSucceed(t, server.ExchangeDeclare("reply.celery.pidbox", "direct", false, false, false, false, nil))
		wantRoutingWarning := func(want bool) {
			t.Helper()
			got := false
			for _, f := range diagnose(one).Findings {
				got = got || f.Kind == "unroutable" && f.Level == "warning"
			}
			if got != want {
				t.Errorf("got a warning: %v, want %v", got, want)
			}
		}
		nodetest.PassTime(t, 10*time.Second)
		for round := range 40 {
			mandatory := round%20 < 10
			for _, key := range []string{"amq.gen-gone", "amq.rabbitmq.reply-to.gone", "spring.gen-gone", uuid} {
				nodetest.MustSucceed(t, server.Publish("", key, mandatory, false, message))
			}
			nodetest.MustSucceed(t, server.Publish("reply.celery.pidbox", uuid, false, false, amqp091.Publishing{}))
			nodetest.PassTime(t, 2*time.Second)
			wantRoutingWarning(false)
		}
		_, body := one.HTTPCall("GET", "/api/exchanges/%2F/amq.default?msg_rates_age=60&msg_rates_incr=5", "guest")
		if !strings.Contains(string(body), "publish_in") || strings.Contains(string(body), "late_replies") {
			t.Errorf("the exchange has the wrong statistics: %s", body)
		}
		nodetest.MustSucceed(t, one.Channel().Publish("", "odrers", false, false, message))
		nodetest.PassTime(t, 12*time.Second)
		wantRoutingWarning(true)
	})
}
