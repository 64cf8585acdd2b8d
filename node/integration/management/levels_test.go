package management

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/diagnosis"
	"warren/management/timeline"
	"warren/node/nodetest"
)

// wantLevel checks that doctor has a finding, and that the object's latest loss or finding in the timeline has its level.
func wantLevel(n *nodetest.Node, kind diagnosis.Kind, object string, want diagnosis.Level) {
	n.T.Helper()
	findings := diagnose(n).Findings
	if !slices.ContainsFunc(findings, func(f diagnosis.Finding) bool { return f.Kind == kind && f.Object == object && f.Level == want }) {
		n.T.Errorf("doctor has no %s %s about %s: %+v", want, kind, object, findings)
	}

	var listing timeline.Listing
	getJSON(n, "/api/warren/timeline", &listing)
	var got diagnosis.Level
	for _, x := range listing.Entries {
		if x.Object == object && (x.Kind == timeline.Dropped || x.Reason == string(kind)) {
			got = x.Level
		}
	}
	if got != want {
		n.T.Errorf("the timeline has the level %q for %s, want %s", got, object, want)
	}
}

func wantNoIncident(n *nodetest.Node) {
	n.T.Helper()
	wantWarnings(n)
	var listing timeline.Listing
	getJSON(n, "/api/warren/timeline?incidents=true", &listing)
	for _, x := range listing.Entries {
		n.T.Errorf("the timeline has an incident: %s", x.Text)
	}
}

// publishFor publishes with each key once a second.
func publishFor(t *testing.T, ch *amqp091.Channel, seconds int, exchange string, keys ...string) {
	for range seconds {
		for _, key := range keys {
			publishWithID(t, ch, exchange, key, key)
		}
		nodetest.PassTime(t, time.Second)
	}
}

// work settles the next messages of a queue, and returns the worker's channel.
func work(n *nodetest.Node, queue string, count int, settle func(amqp091.Delivery) error) *amqp091.Channel {
	worker := n.Channel()
	deliveries := nodetest.ConsumeWithPrefetch(n.T, worker, queue, 1)
	for range count {
		nodetest.MustSucceed(n.T, settle(<-deliveries))
	}
	return worker
}

func ack(d amqp091.Delivery) error { return d.Ack(false) }

func TestEachLossHasOneLevelAndLeadsToItsCause(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n, log := startWithLog(t, nodetest.SingleNodeConfig(t, "one"))
		ch := n.Channel()
		nodetest.PassTime(t, 10*time.Second)
		losses := []struct {
			queue  string
			args   amqp091.Table
			settle func(amqp091.Delivery) error
			kind   diagnosis.Kind
			level  diagnosis.Level
			cause  string
		}{
			{"ttl", amqp091.Table{"x-message-ttl": 10}, nil, diagnosis.MessagesLost, diagnosis.Notice, "expired"},
			{"short", amqp091.Table{"x-max-length": 0}, nil, diagnosis.MessagesLost, diagnosis.Notice, "length limit"},
			{"full", amqp091.Table{"x-max-length": 0, "x-overflow": "reject-publish"}, nil, diagnosis.QueueFull, diagnosis.Notice, "refused"},
			{"picky", nil, func(d amqp091.Delivery) error { return d.Reject(false) }, diagnosis.MessagesLost, diagnosis.Notice, "rejected"},
			{"poison", amqp091.Table{"x-delivery-limit": 0}, func(d amqp091.Delivery) error { return d.Reject(true) }, diagnosis.MessagesLost, diagnosis.Warning, "delivery limit"},
			{"unbound", amqp091.Table{"x-message-ttl": 0, "x-dead-letter-exchange": "amq.direct"}, nil, diagnosis.MessagesLost, diagnosis.Warning, "dead-letter exchange"},
		}
		for _, x := range losses {
			nodetest.DeclareWithArgs(t, ch, x.queue, x.args)
			publishWithID(t, ch, "", x.queue, x.queue)
			if x.settle != nil {
				work(n, x.queue, 1, x.settle)
			}
		}
		publishWithID(t, ch, "", "odrers", "misspelt")
		publishWithID(t, ch, "amq.direct", "unheard", "event")
		nodetest.PassTime(t, 55*time.Second)

		logged := log.Take()
		for _, x := range losses {
			wantLevel(n, x.kind, x.queue, x.level)
			n.ExpectCtl(x.cause, "find_message", x.queue)
			isWarned := slices.ContainsFunc(strings.Split(logged, "\n"), func(line string) bool {
				return strings.Contains(line, "level=WARN") && strings.Contains(line, "last_queue="+x.queue)
			})
			if isWarned != (x.level == diagnosis.Warning) {
				t.Errorf("the log does not give %s the level %s:\n%s", x.queue, x.level, logged)
			}
		}
		if got := nodetest.SumMetric(t, []*nodetest.Node{n}, "/metrics", "warren_messages_misrouted_total"); got != 1 {
			t.Errorf("%d messages count as misrouted, want 1", got)
		}
		wantLevel(n, diagnosis.Unroutable, "amq.default", diagnosis.Warning)
		wantLevel(n, diagnosis.Unroutable, "amq.direct", diagnosis.Notice)
		n.ExpectCtl("routing_key=odrers", "find_message", "misspelt")
		n.ExpectCtl("routing_key=unheard", "find_message", "event")

		nodetest.PassTime(t, time.Minute)
		wantFindings(n)
	})
}

func TestExchangeThatLosesItsRouteIsAnIncidentUntilItIsRepaired(t *testing.T) {
	for name, removeRoute := range map[string]func(*amqp091.Channel) error{
		"unbind": func(ch *amqp091.Channel) error { return ch.QueueUnbind("orders", "order.*", "shop", nil) },
		"delete the queue": func(ch *amqp091.Channel) error {
			_, err := ch.QueueDelete("orders", false, false, false)
			return err
		},
		"replace the exchange": func(ch *amqp091.Channel) error {
			_ = ch.ExchangeDelete("shop", false, false) // an error closes the channel
			return ch.ExchangeDeclare("shop", "topic", true, false, false, false, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.RunSimulated(t, func(t *testing.T) {
				one, two := nodetest.StartTwoVoters(t, nodetest.SingleNodeConfig(t, "one"))
				admin, publisher := one.Channel(), two.Channel()
				nodetest.MustSucceed(t, admin.ExchangeDeclare("shop", "topic", true, false, false, false, nil))
				bind := func() {
					nodetest.Declare(t, admin, "orders")
					nodetest.MustSucceed(t, admin.QueueBind("orders", "order.*", "shop", false, nil))
				}
				bind()
				publishFor(t, publisher, 6, "shop", "page.viewed", "order.paid")
				wantLevel(one, diagnosis.Unroutable, "shop", diagnosis.Notice)

				nodetest.MustSucceed(t, removeRoute(admin))
				publishFor(t, publisher, 6, "shop", "page.viewed", "order.paid")
				wantLevel(one, diagnosis.Unroutable, "shop", diagnosis.Warning)
				expectEvent(t, one, "key: order.paid")

				bind()
				publishFor(t, publisher, 80, "shop", "page.viewed", "order.paid")
				wantLevel(one, diagnosis.Unroutable, "shop", diagnosis.Notice)
			})
		})
	}
}

func TestLostRouteOutlastsARestart(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.Declare(t, ch, "orders")
		nodetest.MustSucceed(t, ch.QueueBind("orders", "paid", "amq.direct", false, nil))
		nodetest.MustSucceed(t, ch.QueueUnbind("orders", "paid", "amq.direct", nil))
		publishFor(t, ch, 3, "amq.direct", "paid")

		cfg := n.RestartConfig()
		n.Stop()
		n = nodetest.Start(t, cfg).AwaitReady()
		publishFor(t, n.Channel(), 70, "amq.direct", "paid")
		wantLevel(n, diagnosis.Unroutable, "amq.direct", diagnosis.Warning)
	})
}

func TestSubscriberThatLeavesIsNoIncident(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		subscriber := n.Dial("subscriber")
		own, err := subscriber.Channel()
		nodetest.MustSucceed(t, err)
		_, err = own.QueueDeclare("client-7", false, false, true, false, nil)
		nodetest.MustSucceed(t, err)
		nodetest.MustSucceed(t, own.QueueBind("client-7", "", "amq.fanout", false, nil))
		publishFor(t, ch, 3, "amq.fanout", slices.Repeat([]string{""}, 20)...)

		nodetest.MustSucceed(t, subscriber.Close())
		publishFor(t, ch, 30, "amq.fanout", "")
		publishFor(t, ch, 3, "", "client-7") // replies
		wantNoIncident(n)
	})
}

func TestDeliberateLimitIsNoIncidentWithOrWithoutConsumers(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		n.ExpectCtl("", "set_policy", "fresh", "^quotes$", `{"message-ttl":500}`)
		nodetest.DeclareFilledQueue(t, ch, "quotes", nil, 2, 0)
		display := work(n, "quotes", 1, ack)
		publishFor(t, ch, 10, "", "quotes")
		nodetest.MustSucceed(t, display.Close())
		publishFor(t, ch, 50, "", "quotes")
		wantLevel(n, diagnosis.MessagesLost, "quotes", diagnosis.Notice)
		wantNoIncident(n)
	})
}

func TestLimitOfACronConsumerOrAnAutoDeleteQueueIsANotice(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.DeclareFilledQueue(t, ch, "last10", amqp091.Table{"x-max-length": 10}, 2, 0)
		nodetest.MustSucceed(t, work(n, "last10", 2, ack).Close())
		_, err := ch.QueueDeclare("full", true, true, false, false, amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
		nodetest.MustSucceed(t, err)

		publishFor(t, ch, 60, "", "last10", "full")
		wantLevel(n, diagnosis.MessagesLost, "last10", diagnosis.Notice)
		n.ExpectCtl("Queue full has reached its length limit", "doctor")
		wantNoIncident(n)
	})
}

func TestOperatorPolicyWarnsOnlyOfItsOwnLengthLimit(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		n.ExpectCtl("", "set_operator_policy", "cap", ".*", `{"max-length":5,"message-ttl":86400000}`)
		for queue, args := range map[string]amqp091.Table{"capped": nil, "same": {"x-max-length": 5}, "fresh": nil} {
			nodetest.DeclareFilledQueue(t, ch, queue, args, 2, 0)
			work(n, queue, 1, ack)
		}

		nodetest.MustSucceed(t, ch.Publish("", "fresh", false, false, amqp091.Publishing{Expiration: "500"}))
		publishFor(t, ch, 10, "", "capped", "same")
		wantLevel(n, diagnosis.MessagesLost, "fresh", diagnosis.Notice)
		wantWarnings(n, "messages_lost capped")
	})
}

func TestConsumerThatBeginsToRejectEverythingIsAnIncident(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.DeclareFilledQueue(t, ch, "jobs", nil, 130, 0)
		nodetest.MustSucceed(t, work(n, "jobs", 100, ack).Close())
		work(n, "jobs", 30, func(d amqp091.Delivery) error {
			nodetest.PassTime(t, time.Second)
			return d.Reject(false)
		})
		wantLevel(n, diagnosis.MessagesLost, "jobs", diagnosis.Warning)
	})
}

// Each bug is named within two minutes. One that looks like a healthy application becomes a warning when it lasts.
func TestBugsOfConsumersAreNamedAndBecomeWarnings(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		queues := []string{"dead", "forgetful", "hung", "slow", "unstarted"}
		for _, queue := range queues {
			nodetest.DeclareFilledQueue(t, ch, queue, nil, 30, 0)
		}
		nodetest.MustSucceed(t, work(n, "dead", 25, ack).Close())
		nodetest.ConsumeWithPrefetch(t, n.Channel(), "forgetful", 0)
		work(n, "hung", 25, ack)
		slow := nodetest.ConsumeWithPrefetch(t, n.Channel(), "slow", 1)
		run := func(d time.Duration) {
			for range d / (5 * time.Second) {
				for _, queue := range []string{"slow", "slow", "slow", "unstarted"} {
					nodetest.Publish(t, ch, queue, "m")
				}
				nodetest.MustSucceed(t, (<-slow).Ack(false))
				nodetest.PassTime(t, 5*time.Second)
			}
		}

		run(2 * time.Minute)
		wantFindings(n, "stuck_consumers forgetful", "stuck_consumers hung", "falling_behind slow", "no_consumer dead", "no_consumer unstarted")
		wantWarnings(n)
		run(21 * time.Minute)
		wantWarnings(n, "stuck_consumers forgetful", "stuck_consumers hung", "falling_behind slow", "no_consumer dead")
		wantLevel(n, diagnosis.NoConsumer, "dead", diagnosis.Warning)
	})
}

func TestCronConsumerBecomesAHabit(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.DeclareFilledQueue(t, ch, "reports", nil, 1, 0)
		for range 3 {
			nodetest.MustSucceed(t, work(n, "reports", 1, ack).Close())
			nodetest.PassTime(t, 30*time.Second)
			nodetest.Publish(t, ch, "reports", "m")
			nodetest.PassTime(t, 17*time.Minute)
		}
		wantLevel(n, diagnosis.NoConsumer, "reports", diagnosis.Notice)
		nodetest.PassTime(t, 15*time.Minute)
		wantWarnings(n, "no_consumer reports")
	})
}

func TestPlannedRestartIsNoIncidentUntilItIsOverdue(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		_, nodes := nodetest.StartOnOwnHosts(t, 3)
		nodetest.Declare(t, nodes[1].Channel(), "q")
		nodetest.PassTime(t, 70*time.Second)
		nodes[0].Stop()
		nodetest.PassTime(t, time.Minute)
		wantNoIncident(nodes[1])

		nodetest.PassTime(t, 5*time.Minute)
		wantWarnings(nodes[1], fmt.Sprint("node_down ", nodes[0].Config.Name))
		expectEvent(t, nodes[1], "warning   "+nodes[0].Config.Name+" was unreachable")
	})
}
