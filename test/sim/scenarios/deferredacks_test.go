package scenarios

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/broker/shard/proposer"
	"warren/test/harness/fault"
)

// simulateWorker runs a test shortly after a consumer has acknowledged all messages of the queue "jobs". The
// consumer's node, which is f.Via, does not lead the queue unless it is alone.
func simulateWorker(t *testing.T, nodes int, test func(f *fixture, ch *amqp091.Channel)) {
	simulate(t, nodes, func(f *fixture) {
		<-time.After(5 * time.Second) // for the leaders to settle
		f.DeclareQueue("jobs", nil)
		var q struct{ Leader string }
		f.Do("GET", "/api/queues/%2F/jobs", nil, &q)
		f.Via = (f.NodeNamed(q.Leader) - f.Node(0) + 1) % nodes
		ch := f.Channel()
		deliveries := must(ch.Consume("jobs", "", false, false, false, false, nil))
		var last amqp091.Delivery
		for range 3 { // more publishes are then expected
			<-time.After(proposer.DeferWait / 2)
			f.Publish("", "jobs", "done")
			last = <-deliveries
		}
		check(f.t, last.Ack(true))
		<-time.After(proposer.DeferWait / 10)
		test(f, ch)
	}, withThreeGroups)
}

func TestAcknowledgementsShareTheNextEntry(t *testing.T) {
	simulate(t, 1, func(f *fixture) {
		const messages = 50
		countEntries := func() (sum uint64) {
			for _, g := range f.status().Groups[1:] {
				sum += g.CommitIndex
			}
			return sum
		}
		f.DeclareQueue("jobs", nil)
		deliveries := must(f.Channel().Consume("jobs", "", false, false, false, false, nil))
		publisher := f.Channel()
		before := countEntries()
		for range messages {
			must(publisher.QueueDeclare("jobs", true, false, false, false, nil))
			f.Publish("", "jobs", "m")
			check(f.t, (<-deliveries).Ack(false))
			<-time.After(proposer.DeferWait / 2)
		}
		entries := countEntries() - before
		if entries > messages*3/2 {
			f.t.Errorf("%d messages took %d entries", messages, entries)
		}
	})
}

func TestRequestDoesNotWaitForDeferredAcknowledgements(t *testing.T) {
	simulateWorker(t, 3, func(f *fixture, ch *amqp091.Channel) {
		began := time.Now()
		must(ch.QueuePurge("jobs", false))
		if time.Since(began) > proposer.DeferWait/4 {
			f.t.Errorf("a purge took %s", time.Since(began))
		}
	})
}

func TestCleanStopCommitsDeferredAcknowledgements(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		simulateWorker(t, nodes, func(f *fixture, _ *amqp091.Channel) {
			f.Inject(fault.Fault{Kind: fault.RestartAll, Lasts: time.Second})
			check(f.t, f.Heal())
			checkEqual(f.t, "messages after the restart", f.Ready("jobs"), 0)
		})
	}
}

func TestDeferredAcknowledgementOutlivesItsNode(t *testing.T) {
	simulateWorker(t, 3, func(f *fixture, _ *amqp091.Channel) {
		workerNode := f.Via
		f.Via = (f.Via + 1) % 3
		deliveries := must(f.Channel().Consume("jobs", "", false, false, false, false, nil))
		f.Inject(fault.Fault{Kind: fault.Kill, Node: workerNode, Lasts: time.Second})
		f.Publish("", "jobs", "next")
		checkEqual(f.t, "the other worker's first message", string((<-deliveries).Body), "next")
	})
}
