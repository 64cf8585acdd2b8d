package management

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/internal/longtest"
	"warren/management/diagnosis"
	"warren/node"
	"warren/node/nodetest"
)

func diagnose(r *nodetest.Node) (report diagnosis.Report) {
	r.T.Helper()
	getJSON(r, "/api/warren/findings", &report)
	return report
}

// wantFindings compares the kind and the object of each finding.
func wantFindings(r *nodetest.Node, want ...string) {
	r.T.Helper()
	var got []string
	report := diagnose(r)
	for _, f := range report.Findings {
		got = append(got, strings.TrimSpace(fmt.Sprint(f.Kind, " ", f.Object)))
	}
	if !slices.Equal(got, want) {
		r.T.Errorf("findings = %q, want %q\n%+v", got, want, report.Findings)
	}
}

func deadLetterTo(queue string) amqp091.Table {
	return amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue, "x-message-ttl": int32(0)}
}

func TestDeadLettersAreToldFromBacklogByTheirMessages(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		ch := n.Channel()
		for _, queue := range []string{"backlog", "dead", "mixed"} {
			nodetest.Declare(t, ch, queue)
			nodetest.DeclareWithArgs(t, ch, "to-"+queue, deadLetterTo(queue))
		}
		for i := range 40 {
			nodetest.Publish(t, ch, "backlog", "m")
			nodetest.Publish(t, ch, "to-dead", "m")
			if 10 <= i && i < 30 { // only the middle of the queue is an ordinary backlog
				nodetest.Publish(t, ch, "mixed", "m")
			} else {
				nodetest.Publish(t, ch, "to-mixed", "m")
			}
			nodetest.PassTime(t, time.Second)
		}
		wantFindings(n, "no_consumer backlog", "no_consumer mixed", "dead_letters dead")
	})
}

func TestIdleConsumersAreReportedUntilTheySettle(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		ch := n.Channel()
		consume := func(queue string) <-chan amqp091.Delivery {
			c := n.Channel()
			nodetest.MustSucceed(t, c.Qos(1, 0, false))
			deliveries, err := c.Consume(queue, "", false, false, false, false, nil)
			nodetest.MustSucceed(t, err)
			return deliveries
		}
		nodetest.DeclareWithArgs(t, ch, "long-jobs", amqp091.Table{"x-consumer-timeout": int32(3600_000)})
		for _, queue := range []string{"alone", "fetched", "long-jobs", "requeued", "shared"} {
			if queue != "long-jobs" {
				nodetest.Declare(t, ch, queue)
			}
			nodetest.Publish(t, ch, queue, "m")
		}
		fetched, _, err := ch.Get("fetched", false)
		nodetest.MustSucceed(t, err)
		held := []amqp091.Delivery{fetched, <-consume("alone"), <-consume("long-jobs"), <-consume("shared")}
		working, failing := consume("shared"), consume("requeued")
		for range 70 {
			nodetest.Publish(t, ch, "shared", "m")
			nodetest.MustSucceed(t, (<-working).Ack(false))
			nodetest.MustSucceed(t, (<-failing).Nack(false, true))
			nodetest.PassTime(t, time.Second)
		}
		wantFindings(n, "stuck_consumers requeued", "stuck_consumers alone", "stuck_consumers fetched", "stuck_consumers shared")
		for _, d := range append(held, <-failing) {
			nodetest.MustSucceed(t, d.Ack(false))
		}
		nodetest.PassTime(t, 4*time.Second) // until the next observation of stalls
		wantFindings(n)
	})
}

func TestMessagesThatWaitForAFullQueueAreReported(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		ch := n.Channel()
		nodetest.DeclareWithArgs(t, ch, "full", amqp091.Table{"x-max-length": int32(1), "x-overflow": "reject-publish"})
		nodetest.DeclareWithArgs(t, ch, "source", deadLetterTo("full"))
		nodetest.MustSucceed(t, ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "fanout"}))
		nodetest.MustSucceed(t, ch.QueueBind("full", "", "later", false, nil))
		nodetest.Publish(t, ch, "full", "m")
		nodetest.Publish(t, ch, "source", "m")
		nodetest.MustSucceed(t, ch.Publish("later", "", false, false, amqp091.Publishing{Headers: amqp091.Table{"x-delay": int32(100)}}))
		nodetest.PassTime(t, 25*time.Second)
		wantFindings(n, "handover_stalled later", "handover_stalled source")
		_, err := ch.Consume("full", "", true, false, false, false, nil)
		nodetest.MustSucceed(t, err)
		nodetest.PassTime(t, 45*time.Second)
		wantFindings(n)
	})
}

func TestOutageIsDiagnosedAndLoggedOnce(t *testing.T) {
	longtest.Require(t, "spreads ten groups over five nodes")
	nodetest.RunSimulated(t, func(t *testing.T) {
		log := &nodetest.LogBuffer{}
		cfg := nodetest.SingleNodeConfig(t, "one")
		one := nodetest.StartLogging(t, cfg, slog.New(slog.NewTextHandler(log, nil)), func(*node.Parts) {}).AwaitReady()
		twoCfg, threeCfg := nodetest.JoinConfig(t, "two", one), nodetest.JoinConfig(t, "three", one)
		two, three := nodetest.Start(t, twoCfg).AwaitReady(), nodetest.Start(t, threeCfg).AwaitReady()
		twoCfg.ClusterListen, threeCfg.ClusterListen = two.Address(), three.Address()
		nodetest.Declare(t, one.Channel(), "orders")
		awaitTolerance := func(nodes int, level diagnosis.Level) {
			t.Helper()
			nodetest.PassTime(t, 30*time.Second)
			nodetest.Await(t, fmt.Sprint("a tolerance of ", nodes), func() bool { r := diagnose(one); return r.Tolerance.Nodes == nodes && r.Level == level })
		}
		awaitTolerance(1, diagnosis.OK)
		log.Take()

		three.Stop()
		awaitTolerance(0, diagnosis.OK)
		if text := log.Take(); strings.Contains(text, "unavailable") {
			t.Errorf("a failover was logged as an outage:\n%s", text)
		}

		two.Stop()
		nodetest.PassTime(t, 20*time.Second)
		text := log.Take()
		if strings.Count(text, `queues are unavailable"`) != 1 || !strings.Contains(text, "examples=[orders]") || !strings.Contains(text, `nodes_down="[three two]"`) {
			t.Errorf("want one line that names the queue and the nodes:\n%s", text)
		}
		var logins sync.WaitGroup
		for range 20 {
			logins.Go(func() {
				if _, err := one.TryDial("guest:guest"); err == nil {
					t.Error("a login succeeded without a majority")
				}
			})
		}
		logins.Wait()
		nodetest.PassTime(t, 2*time.Minute)
		if text := log.Take(); strings.Count(text, "\n") > 3 {
			t.Errorf("the log repeats itself during an outage:\n%s", text)
		}

		nodetest.Start(t, twoCfg)
		nodetest.Start(t, threeCfg)
		awaitTolerance(1, diagnosis.OK)
		if text := log.Take(); strings.Count(text, `queues are available again"`) != 1 || !strings.Contains(text, "duration=2m") {
			t.Errorf("want one line with the duration of the outage:\n%s", text)
		}
	})
}
