package node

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
	"warren/internal/simtime"
	"warren/management/diagnosis"
)

func (r *testNode) diagnosis() (report diagnosis.Report) {
	r.t.Helper()
	r.getJSON("/api/warren/findings", &report)
	return report
}

// wantFindings compares the kind and the object of each finding.
func (r *testNode) wantFindings(want ...string) {
	r.t.Helper()
	var got []string
	report := r.diagnosis()
	for _, f := range report.Findings {
		got = append(got, strings.TrimSpace(fmt.Sprint(f.Kind, " ", f.Object)))
	}
	if !slices.Equal(got, want) {
		r.t.Errorf("findings = %q, want %q\n%+v", got, want, report.Findings)
	}
}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func declareWithArgs(t *testing.T, ch *amqp091.Channel, queue string, args amqp091.Table) {
	t.Helper()
	_, err := ch.QueueDeclare(queue, true, false, false, false, args)
	mustSucceed(t, err)
}

func deadLetterTo(queue string) amqp091.Table {
	return amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue, "x-message-ttl": int32(0)}
}

func TestDeadLettersAreToldFromBacklogByTheirMessages(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		ch := n.channel()
		for _, queue := range []string{"backlog", "dead", "mixed"} {
			declare(t, ch, queue)
			declareWithArgs(t, ch, "to-"+queue, deadLetterTo(queue))
		}
		for i := range 40 {
			publish(t, ch, "backlog", "m")
			publish(t, ch, "to-dead", "m")
			if 10 <= i && i < 30 { // only the middle of the queue is an ordinary backlog
				publish(t, ch, "mixed", "m")
			} else {
				publish(t, ch, "to-mixed", "m")
			}
			passTime(t, time.Second)
		}
		n.wantFindings("no_consumer backlog", "no_consumer mixed", "dead_letters dead")
	})
}

func TestIdleConsumersAreReportedUntilTheySettle(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		ch := n.channel()
		consume := func(queue string) <-chan amqp091.Delivery {
			c := n.channel()
			mustSucceed(t, c.Qos(1, 0, false))
			deliveries, err := c.Consume(queue, "", false, false, false, false, nil)
			mustSucceed(t, err)
			return deliveries
		}
		declareWithArgs(t, ch, "long-jobs", amqp091.Table{"x-consumer-timeout": int32(3600_000)})
		for _, queue := range []string{"alone", "fetched", "long-jobs", "requeued", "shared"} {
			if queue != "long-jobs" {
				declare(t, ch, queue)
			}
			publish(t, ch, queue, "m")
		}
		fetched, _, err := ch.Get("fetched", false)
		mustSucceed(t, err)
		held := []amqp091.Delivery{fetched, <-consume("alone"), <-consume("long-jobs"), <-consume("shared")}
		working, failing := consume("shared"), consume("requeued")
		for range 70 {
			publish(t, ch, "shared", "m")
			mustSucceed(t, (<-working).Ack(false))
			mustSucceed(t, (<-failing).Nack(false, true))
			passTime(t, time.Second)
		}
		n.wantFindings("stuck_consumers alone", "stuck_consumers fetched", "stuck_consumers requeued", "stuck_consumers shared")
		for _, d := range append(held, <-failing) {
			mustSucceed(t, d.Ack(false))
		}
		passTime(t, 4*time.Second) // until the next observation of stalls
		n.wantFindings()
	})
}

func TestMessagesThatWaitForAFullQueueAreReported(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		ch := n.channel()
		declareWithArgs(t, ch, "full", amqp091.Table{"x-max-length": int32(1), "x-overflow": "reject-publish"})
		declareWithArgs(t, ch, "source", deadLetterTo("full"))
		mustSucceed(t, ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "fanout"}))
		mustSucceed(t, ch.QueueBind("full", "", "later", false, nil))
		publish(t, ch, "full", "m")
		publish(t, ch, "source", "m")
		mustSucceed(t, ch.Publish("later", "", false, false, amqp091.Publishing{Headers: amqp091.Table{"x-delay": int32(100)}}))
		passTime(t, 25*time.Second)
		n.wantFindings("handover_stalled later", "handover_stalled source", "queue_full full")
		_, err := ch.Consume("full", "", true, false, false, false, nil)
		mustSucceed(t, err)
		passTime(t, 45*time.Second)
		n.wantFindings()
	})
}

func TestOutageIsDiagnosedAndLoggedOnce(t *testing.T) {
	longtest.Require(t, "spreads ten groups over five nodes")
	runSimulated(t, func(t *testing.T) {
		log := &logBuffer{}
		cfg := singleNodeConfig(t, "one")
		one := startLogging(t, cfg, slog.New(slog.NewTextHandler(log, nil)), func(*Node) {}).awaitReady()
		twoCfg, threeCfg := joinConfig(t, "two", one), joinConfig(t, "three", one)
		two, three := start(t, twoCfg).awaitReady(), start(t, threeCfg).awaitReady()
		twoCfg.ClusterListen, threeCfg.ClusterListen = two.address(), three.address()
		declare(t, one.channel(), "orders")
		awaitTolerance := func(nodes int, level diagnosis.Level) {
			t.Helper()
			passTime(t, 30*time.Second)
			await(t, fmt.Sprint("a tolerance of ", nodes), func() bool { r := one.diagnosis(); return r.Tolerance.Nodes == nodes && r.Level == level })
		}
		awaitTolerance(1, diagnosis.OK)
		log.take()

		three.stop()
		awaitTolerance(0, diagnosis.Warning)
		if text := log.take(); strings.Contains(text, "unavailable") {
			t.Errorf("a failover was logged as an outage:\n%s", text)
		}

		two.stop()
		passTime(t, 20*time.Second)
		text := log.take()
		if strings.Count(text, `queues are unavailable"`) != 1 || !strings.Contains(text, "examples=[orders]") || !strings.Contains(text, `nodes_down="[three two]"`) {
			t.Errorf("want one line that names the queue and the nodes:\n%s", text)
		}
		var logins sync.WaitGroup
		for range 20 {
			logins.Go(func() {
				if _, err := one.tryDial("guest:guest"); err == nil {
					t.Error("a login succeeded without a majority")
				}
			})
		}
		logins.Wait()
		passTime(t, 2*time.Minute)
		if text := log.take(); strings.Count(text, "\n") > 3 {
			t.Errorf("the log repeats itself during an outage:\n%s", text)
		}

		start(t, twoCfg)
		start(t, threeCfg)
		awaitTolerance(1, diagnosis.OK)
		if text := log.take(); strings.Count(text, `queues are available again"`) != 1 || !strings.Contains(text, "duration=2m") {
			t.Errorf("want one line with the duration of the outage:\n%s", text)
		}
	})
}

// passTime lets simulated time pass. Findings depend on how long a state has lasted.
func passTime(t *testing.T, d time.Duration) {
	t.Helper()
	if !simtime.Active() {
		t.Fatal("the test must run in simulated time")
	}
	time.Sleep(d)
}
