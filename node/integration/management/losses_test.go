package management

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/diagnosis"
	"warren/node/nodetest"
)

func withSingleNode(t *testing.T, test func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel)) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		test(t, n, n.Channel())
	})
}

// wantWarnings is like wantFindings, but ignores notices.
func wantWarnings(n *nodetest.Node, want ...string) {
	n.T.Helper()
	var got []string
	for _, f := range diagnose(n).Findings {
		if f.Level != diagnosis.Notice {
			got = append(got, fmt.Sprint(f.Kind, " ", f.Object))
		}
	}
	if !slices.Equal(got, want) {
		n.T.Errorf("warnings = %q, want %q", got, want)
	}
}

func TestLossesAreReportedUntilTheyEnd(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.DeclareFilledQueue(t, ch, "unbound", amqp091.Table{"x-dead-letter-exchange": "amq.direct", "x-message-ttl": 0}, 1, 0)
		nodetest.DeclareFilledQueue(t, ch, "poison", amqp091.Table{"x-delivery-limit": 0}, 1, 0)
		nodetest.MustSucceed(t, (<-nodetest.ConsumeWithPrefetch(t, n.Channel(), "poison", 1)).Reject(true))
		nodetest.DeclareFilledQueue(t, ch, "rejected", nil, 10, 0)
		rejected := nodetest.ConsumeWithPrefetch(t, n.Channel(), "rejected", 1)
		for range 10 {
			nodetest.MustSucceed(t, (<-rejected).Reject(false))
		}
		nodetest.DeclareFilledQueue(t, ch, "capped", nil, 5, 0)
		n.ExpectCtl("", "set_policy", "p", "capped", `{"max-length":1}`)
		nodetest.PassTime(t, 2*time.Second)
		nodetest.MustSucceed(t, (<-nodetest.ConsumeWithPrefetch(t, n.Channel(), "capped", 1)).Ack(false))
		nodetest.MustSucceed(t, ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "direct"}))
		nodetest.MustSucceed(t, ch.Publish("later", "", false, false, amqp091.Publishing{Headers: amqp091.Table{"x-delay": 100}}))
		nodetest.PassTime(t, 5*time.Second)
		wantWarnings(n, "messages_lost capped", "messages_lost later", "messages_lost poison", "messages_lost rejected", "messages_lost unbound")

		n.ExpectCtl("", "add_user", "stranger", "stranger-secret")
		n.ExpectCtl("", "set_user_tags", "stranger", "monitoring")
		code, body := n.RequestAs("stranger", "GET", "/api/warren/findings", "")
		if code != 200 || strings.Contains(body, "messages_lost") {
			t.Errorf("a user without access to the vhost got %d %s", code, body)
		}
		nodetest.PassTime(t, 2*time.Minute)
		wantFindings(n)
	})
}

func TestMistakesInDeclarationsAreReportedUntilCorrected(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.DeclareWithArgs(t, ch, "a", amqp091.Table{"x-dead-letter-exchange": "missing"})
		nodetest.DeclareWithArgs(t, ch, "b", deadLetterTo("missing"))
		nodetest.MustSucceed(t, ch.ExchangeDeclare("c", "direct", true, false, false, false, amqp091.Table{"alternate-exchange": "missing"}))
		nodetest.DeclareWithArgs(t, ch, "d", amqp091.Table{"x-mesage-ttl": 5})
		nodetest.MustSucceed(t, ch.ExchangeDeclare("e", "direct", true, false, false, false, amqp091.Table{"x-alternate-exchange": "missing"}))
		nodetest.PassTime(t, 3*time.Second)
		wantWarnings(n, "missing_destination a", "missing_destination b", "missing_destination c", "unknown_argument d", "unknown_argument e")
		nodetest.Declare(t, ch, "missing")
		nodetest.MustSucceed(t, ch.ExchangeDeclare("missing", "fanout", true, false, false, false, nil))
		n.ExpectCtl("", "set_policy", "p", "^[de]$", `{"message-ttl":5,"alternate-exchange":"missing"}`)
		wantFindings(n)
	})
}

func TestConsumerThatTakesAllWorkIsReported(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		var workers []<-chan amqp091.Delivery
		for queue, prefetch := range map[string]int{"unlimited": 0, "large": 250, "single-active": 0} {
			nodetest.DeclareFilledQueue(t, ch, queue, amqp091.Table{"x-single-active-consumer": queue == "single-active"}, 70, 0)
			workers = append(workers, nodetest.ConsumeWithPrefetch(t, n.Channel(), queue, prefetch))
			nodetest.PassTime(t, time.Second)
			nodetest.ConsumeWithPrefetch(t, n.Channel(), queue, 1)
		}
		work := func(seconds int) {
			for range seconds {
				for _, deliveries := range workers {
					nodetest.MustSucceed(t, (<-deliveries).Ack(false))
				}
				nodetest.PassTime(t, time.Second)
			}
		}
		work(45)
		wantFindings(n, "uneven_consumers large", "uneven_consumers unlimited")
		work(25)
		wantFindings(n)
	})
}

func TestHealthyPatternsCauseNoWarning(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		queues := map[string]amqp091.Table{
			"cache":  {"x-message-ttl": 60_000, "x-owner": "shop"},
			"capped": {"x-max-length": 50},
			"retry":  {"x-message-ttl": 60_000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work"},
			"stream": {"x-queue-type": "stream", "x-max-age": "10s"},
			"work":   nil,
		}
		for queue, args := range queues {
			nodetest.DeclareWithArgs(t, ch, queue, args)
		}
		nodetest.MustSucceed(t, ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "fanout"}))
		nodetest.MustSucceed(t, ch.QueueBind("work", "", "later", false, nil))
		_, err := ch.Consume("work", "", true, false, false, false, nil)
		nodetest.MustSucceed(t, err)
		// Celery's workers listen only to the events of other workers.
		_, err = ch.QueueDeclare("gossip", false, true, true, false, nil)
		nodetest.MustSucceed(t, err)
		nodetest.MustSucceed(t, ch.QueueBind("gossip", "worker.#", "amq.topic", false, nil))
		for second := range 81 {
			for queue := range queues {
				nodetest.Publish(t, ch, queue, "m")
			}
			nodetest.MustSucceed(t, ch.Publish("amq.topic", "task.multi", false, false, amqp091.Publishing{}))
			nodetest.MustSucceed(t, ch.Publish("later", "", false, false, amqp091.Publishing{Headers: amqp091.Table{"x-delay": 50_000}}))
			nodetest.PassTime(t, time.Second)
			if second%10 == 0 {
				wantWarnings(n)
			}
		}
		wantLevel(n, "unroutable", "amq.topic", diagnosis.Notice)
	})
}

func TestOldMessageInAnAbandonedQueueIsReported(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.DeclareFilledQueue(t, ch, "abandoned", nil, 2, 0)
		nodetest.DeclareFilledQueue(t, ch, "cache", amqp091.Table{"x-max-length": 5}, 2, 0)
		worker := n.Channel()
		nodetest.MustSucceed(t, (<-nodetest.ConsumeWithPrefetch(t, worker, "abandoned", 1)).Ack(false))
		nodetest.MustSucceed(t, worker.Close())
		nodetest.PassTime(t, 14*time.Minute)
		wantFindings(n, "no_consumer abandoned")
		wantWarnings(n)
		nodetest.PassTime(t, 2*time.Minute)
		wantWarnings(n, "no_consumer abandoned")
	})
}

func TestLimitsThatDropJobsAreReportedWithoutTheirWorkers(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.DeclareFilledQueue(t, ch, "cache", amqp091.Table{"x-max-length": 1}, 2, 0)
		for queue, args := range map[string]amqp091.Table{"capped": {"x-max-length": 1}, "expiring": {"x-message-ttl": 3000}} {
			nodetest.DeclareFilledQueue(t, ch, queue, args, 1, 0)
			worker := n.Channel()
			nodetest.MustSucceed(t, (<-nodetest.ConsumeWithPrefetch(t, worker, queue, 1)).Ack(false))
			nodetest.MustSucceed(t, worker.Close())
		}
		for second := range 360 {
			nodetest.Publish(t, ch, "capped", "m")
			nodetest.Publish(t, ch, "expiring", "m")
			nodetest.PassTime(t, time.Second)
			if second == 120 { // the workers may be cron jobs
				wantWarnings(n)
			}
		}
		wantWarnings(n, "no_consumer capped", "no_consumer expiring")
	})
}
