package management

import (
	"fmt"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/diagnosis"
	"warren/node/nodetest"
)

// visit lets a worker finish some messages and leave.
func visit(n *nodetest.Node, queue string, count int) {
	nodetest.MustSucceed(n.T, work(n, queue, count, ack).Close())
}

func TestWorkerThatLeftBeforeItsFirstJobIsMissedAmongOtherBacklogs(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		for i := range 550 {
			nodetest.DeclareFilledQueue(t, ch, fmt.Sprint("archive", i), nil, 2, 0)
		}
		nodetest.Declare(t, ch, "invoices")
		visit(n, "invoices", 0)
		nodetest.Publish(t, ch, "invoices", "m")
		nodetest.PassTime(t, 90*time.Second)
		wantFindings(n, "no_consumer invoices")

		for i := range 150 {
			queue := fmt.Sprint("jobs", i)
			nodetest.Declare(t, ch, queue)
			visit(n, queue, 0)
			nodetest.Publish(t, ch, queue, "m")
		}
		nodetest.PassTime(t, 90*time.Second)
		if r := diagnose(n); len(r.Findings)+r.Omitted[diagnosis.NoConsumer] != 151 {
			t.Errorf("doctor has %d findings and omits %v, want 151 in all", len(r.Findings), r.Omitted)
		}
	})
}

func TestAbandonedQueueThatLosesMessagesWarnsAfterFiveMinutes(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		for queue, args := range map[string]amqp091.Table{"capped": {"x-max-length": 1}, "expiring": {"x-message-ttl": 500}} {
			nodetest.DeclareFilledQueue(t, ch, queue, args, 3, 0) // an early loss is no habit
			nodetest.PassTime(t, 2*time.Second)
			visit(n, queue, 0)
		}

		publishFor(t, ch, 240, "", "capped", "expiring")
		wantWarnings(n)
		n.ExpectCtl("Queue expiring is losing messages, and has no consumer: the last one left 4 min ago", "doctor")
		publishFor(t, ch, 90, "", "capped", "expiring")
		wantWarnings(n, "no_consumer capped", "no_consumer expiring")

		nodetest.ConsumeWithPrefetch(t, n.Channel(), "capped", 0)
		wantWarnings(n, "no_consumer expiring")
	})
}

func TestAbsenceCountsOnlyWhileWorkWaits(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.DeclareFilledQueue(t, ch, "on-demand", nil, 1, 0)
		visit(n, "on-demand", 1)
		nodetest.PassTime(t, 20*time.Minute)
		nodetest.Publish(t, ch, "on-demand", "m")
		nodetest.PassTime(t, time.Minute)
		wantFindings(n, "no_consumer on-demand")
		wantWarnings(n)
	})
}

func TestMessageThatCrashesItsWorkerWarnsSteadily(t *testing.T) {
	for _, c := range []struct{ alive, away int }{{0, 2}, {12, 3}, {45, 0}, {5, 200}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
				nodetest.DeclareFilledQueue(t, ch, "jobs", nil, 5, 0)
				visit(n, "jobs", 1)

				var warned []bool
				watch := func(seconds int) {
					for ; seconds > 0; seconds -= 5 {
						nodetest.PassTime(t, time.Duration(min(seconds, 5))*time.Second)
						warned = append(warned, diagnose(n).Level == diagnosis.Warning)
					}
				}
				for range max(5, 200/(c.alive+c.away)) {
					worker := n.Channel()
					<-nodetest.ConsumeWithPrefetch(t, worker, "jobs", 1)
					watch(c.alive)
					nodetest.MustSucceed(t, worker.Close())
					watch(c.away)
				}
				if got := slices.Compact(warned); !slices.Equal(got, []bool{false, true}) {
					t.Errorf("doctor has warned in these phases: %v, want one lasting warning", got)
				}

				visit(n, "jobs", 4)
				wantWarnings(n)
			})
		})
	}
}

func TestWorkerThatLeavesAfterEachJobHasNotCrashed(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.DeclareFilledQueue(t, ch, "jobs", nil, 20, 0)
		for range 5 {
			worker := n.Channel()
			job := <-nodetest.ConsumeWithPrefetch(t, worker, "jobs", 10)
			nodetest.PassTime(t, 10*time.Second)
			wantWarnings(n)

			nodetest.MustSucceed(t, job.Ack(false))
			nodetest.MustSucceed(t, worker.Close())
			nodetest.PassTime(t, 2*time.Minute)
		}
	})
}
