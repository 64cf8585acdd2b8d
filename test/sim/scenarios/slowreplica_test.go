package scenarios

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/sim/cluster"
	"warren/test/sim/linktest"
)

const (
	// slowReplicaDelay is what the last node adds to each of its responses. No step may take as long.
	slowReplicaDelay = 80 * time.Millisecond
	stageDelayMs     = 5
)

// slowReplicaFixture has a last node that leads nothing, and queues that hand messages over between two groups:
//
//	input   -> output                      by atomic transactions, in the order of a key
//	work    -> retry -> work               by rejects, and by expiry
//	"later" -> dead, jobs                  after a delay
type slowReplicaFixture struct {
	instantsFixture
	slowDown func() (undo func())
}

func simulateSlowReplica(t *testing.T, test func(slowReplicaFixture)) {
	impairments := map[string]func(*linktest.Cluster) func(){
		"distant node": func(c *linktest.Cluster) func() { return c.SetDistance(c.Node(2), slowReplicaDelay/2) },
		"slow disk":    func(c *linktest.Cluster) func() { return c.SetSyncTime(c.Node(2), slowReplicaDelay) },
	}
	for name, impair := range impairments {
		t.Run(name, func(t *testing.T) {
			simulateInstants(t, 3, func(base instantsFixture) {
				f := slowReplicaFixture{base, func() func() { return impair(base.Cluster) }}
				f.Drain("jobs", 3)
				f.declareStages()
				f.drainLastNode()
				test(f)
			})
		})
	}
}

func (f slowReplicaFixture) declareStages() {
	declare := func(queue string, group int, args amqp091.Table) {
		f.DeclareQueue(queue, args)
		f.move(queue, group)
	}
	declare("input", jobsGroup, amqp091.Table{"x-atomic-transactions": true, "x-group-header": "key"})
	declare("output", deadGroup, nil)
	declare("work", jobsGroup, amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "retry"})
	declare("retry", deadGroup, amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work", "x-message-ttl": stageDelayMs})

	f.With(func(ch *amqp091.Channel) error {
		return ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "direct"})
	})
	f.Bind("dead", "dead", "later")
	f.Bind("jobs", "jobs", "later")
}

func (f slowReplicaFixture) consume(ch *amqp091.Channel, queue string) <-chan amqp091.Delivery {
	check(f.t, ch.Qos(10, 0, false))
	return must(ch.Consume(queue, "", false, false, false, false, nil))
}

// publishStaged publishes messages that have the same key and a delay, and waits for their confirms.
func (f slowReplicaFixture) publishStaged(ch *amqp091.Channel, exchange, key string, bodies ...string) {
	check(f.t, ch.Confirm(false))
	var last *amqp091.DeferredConfirmation
	for _, body := range bodies {
		m := amqp091.Publishing{Body: []byte(body), DeliveryMode: amqp091.Persistent, Headers: amqp091.Table{"key": "k", "x-delay": stageDelayMs}}
		last = must(ch.PublishWithDeferredConfirm(exchange, key, false, false, m))
	}
	checkEqual(f.t, "confirmed", last.Wait(), true)
}

func commitOutput(ch *amqp091.Channel, d amqp091.Delivery) error {
	_ = ch.Publish("", "output", false, false, amqp091.Publishing{Body: d.Body, DeliveryMode: amqp091.Persistent})
	_ = d.Ack(false)
	return ch.TxCommit() // it also fails after those
}

// expectPrompt runs a step many times in a row, and requires that none takes as long as the slow replica.
func (f slowReplicaFixture) expectPrompt(what string, step func()) {
	step() // it may open an outbox, or wait for the metadata
	var times []time.Duration
	for range 40 {
		start := time.Now()
		step()
		times = append(times, time.Since(start))
	}

	slices.Sort(times)
	f.t.Logf("%s: median %v, longest %v", what, times[len(times)/2], slices.Max(times))
	if slices.Max(times) >= slowReplicaDelay {
		f.t.Errorf("%s takes up to %v, so it waits for the slow replica", what, slices.Max(times))
	}
}

func TestHandoversDoNotWaitForASlowReplica(t *testing.T) {
	simulateSlowReplica(t, func(f slowReplicaFixture) {
		defer f.slowDown()()
		ch, worker := f.Channel(), f.Channel()

		f.publishStaged(ch, "", "input", linktest.Numbered(41)...)
		check(f.t, worker.Tx())
		input := f.consume(worker, "input")
		f.expectPrompt("the delivery and commit of a key's next message", func() { check(f.t, commitOutput(worker, <-input)) })

		f.Publish("", "jobs", linktest.Numbered(41)...)
		jobs, dead := f.consume(ch, "jobs"), f.consume(ch, "dead")
		f.expectPrompt("a dead letter", func() {
			check(f.t, (<-jobs).Reject(false))
			check(f.t, (<-dead).Ack(false))
		})

		for queue, deliveries := range map[string]<-chan amqp091.Delivery{"jobs": jobs, "dead": dead} { // one is in another group
			f.expectPrompt("a delayed message", func() {
				f.publishStaged(ch, "later", queue, "m")
				check(f.t, (<-deliveries).Ack(false))
			})
		}

		f.Publish("", "work", "m")
		work := f.consume(ch, "work")
		f.expectPrompt("a retry", func() { check(f.t, (<-work).Reject(false)) })
	})
}

// The slow node's snapshot is the latest, so every group continues from its disk, with whatever it had received.
func TestSnapshotOfASlowReplicaHasEachMessageOnce(t *testing.T) {
	skipIfShort(t, "it restores many times")
	simulateSlowReplica(t, func(f slowReplicaFixture) {
		bodies := linktest.Numbered(90)
		f.publishStaged(f.Channel(), "", "input", bodies[:40]...)
		f.Publish("", "jobs", bodies[40:80]...)
		f.Publish("", "work", bodies[80:]...)
		<-time.After(time.Second)
		early := f.SnapshotDisks()

		undo := f.slowDown()
		stop := f.startWorkers()
		var late []*cluster.DiskImage
		for range 8 {
			<-time.After(slowReplicaDelay + 7*time.Millisecond)
			late = append(late, f.SnapshotDisk(f.Node(2)))
		}
		stop()
		undo()

		slices.Sort(bodies)
		for _, image := range late {
			check(f.t, f.restore([]*cluster.DiskImage{early[0], early[1], image}))
			checkEqual(f.t, "messages", fmt.Sprint(f.drainStages()), fmt.Sprint(bodies))
		}
	})
}

// startWorkers keeps messages moving through the stages.
func (f slowReplicaFixture) startWorkers() (stop func()) {
	conn := f.Connect()
	var workers sync.WaitGroup
	start := func(ch *amqp091.Channel, queue string, handle func(amqp091.Delivery) error) {
		deliveries := f.consume(ch, queue)
		workers.Go(func() {
			for d := range deliveries {
				_ = handle(d) // it fails only after stop
				<-time.After(10 * time.Millisecond)
			}
		})
	}

	stage := must(conn.Channel())
	check(f.t, stage.Tx())
	start(stage, "input", func(d amqp091.Delivery) error { return commitOutput(stage, d) })
	for _, queue := range []string{"jobs", "work"} {
		start(must(conn.Channel()), queue, func(d amqp091.Delivery) error { return d.Reject(false) })
	}
	return func() {
		check(f.t, conn.Close())
		workers.Wait()
	}
}

// drainStages takes all messages, after the handovers have ended.
func (f slowReplicaFixture) drainStages() (bodies []string) {
	<-time.After(time.Second)
	for _, queue := range []string{"input", "output", "jobs", "dead", "work"} {
		bodies = append(bodies, linktest.Bodies(f.Drain(queue, 0))...)
	}
	slices.Sort(bodies)
	return bodies
}
