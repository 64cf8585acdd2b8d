package envelope

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/test/harness"
	"warren/test/harness/client"
)

const (
	waitingLetters = 1_000_000
	// letterWindow is the length limit of the full queues, and the number of messages that a client handles at once.
	letterWindow = 1000
	healthyQueue = "healthy"
)

// letterRun is a cluster whose queue "source" dead-letters to its full queues in turn, or to none.
type letterRun struct {
	*smallCluster
	full []string
}

// TestMillionWaitingDeadLetters is run by ./test.sh deadletters.
func TestMillionWaitingDeadLetters(t *testing.T) {
	t.Run("beside a healthy destination", func(t *testing.T) {
		r := startLetterRun(t, "full")
		r.declareDestination(healthyQueue, "#", nil)
		r.phase("rejecting", r.rejectAll)
		r.phase("reading the healthy queue", func() { r.read(healthyQueue, 0, 1) })
		r.phase("failing over", r.killSourceLeader)
		r.phase("draining", r.drain)
	})
	t.Run("for two queues in turn", func(t *testing.T) {
		r := startLetterRun(t, "even", "odd")
		r.phase("rejecting", r.rejectAll)
		r.phase("failing over", r.killSourceLeader)
		r.phase("draining", r.drain)
	})
	t.Run("without a destination", func(t *testing.T) {
		r := startLetterRun(t)
		r.phase("rejecting", r.rejectAll)
		r.phase("undoing", r.undoGivenUp)
		r.phase("reading", func() { r.read(healthyQueue, 0, 1) })
	})
}

func startLetterRun(t *testing.T, full ...string) *letterRun {
	r := &letterRun{startSmallCluster(t), full}
	ch := r.channel()
	args := amqp091.Table{"x-dead-letter-exchange": "amq.topic"}
	if len(full) > 0 {
		args["x-dead-letter-strategy"] = "at-least-once"
	}
	_, err := ch.QueueDeclare("source", true, false, false, false, args)
	r.must(err)
	r.must(ch.QueueBind("source", "", "amq.fanout", false, nil))
	for _, queue := range full {
		r.declareDestination(queue, queue, amqp091.Table{"x-max-length": int32(letterWindow), "x-overflow": "reject-publish"})
	}
	return r
}

func (r *letterRun) declareDestination(queue, key string, args amqp091.Table) {
	ch := client.Channel(r, r.cluster.Node(2).URL()) // so that another node leads it
	_, err := ch.QueueDeclare(queue, true, false, false, false, args)
	r.must(err)
	r.must(ch.QueueBind(queue, key, "amq.topic", false, nil))
}

func (r *letterRun) consume(ch *amqp091.Channel, queue string) <-chan amqp091.Delivery {
	r.must(ch.Qos(2*letterWindow, 0, false))
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	r.must(err)
	return deliveries
}

// receiveWindow requires letterWindow messages whose numbers rise by step, and returns the last one.
func (r *letterRun) receiveWindow(deliveries <-chan amqp091.Delivery, first, step int) (d amqp091.Delivery) {
	timeout := time.After(harness.WaitTimeout)
	for i := range letterWindow {
		want := strconv.Itoa(first + i*step)
		select {
		case d = <-deliveries:
		case <-timeout:
			r.Fatalf("message %s did not arrive; the memory has peaked at %d MiB", want, r.peak.Load()>>20)
		}
		if string(d.Body) != want {
			r.Fatalf("got message %q in place of %s", d.Body, want)
		}
	}
	return d
}

func (r *letterRun) rejectAll() {
	publisher, deliveries := r.channel(), r.consume(r.channel(), "source")
	keys := r.full
	if len(keys) == 0 {
		keys = []string{"unbound"}
	}

	for first := 0; first < waitingLetters; first += letterWindow {
		for n := first; n < first+letterWindow; n++ {
			r.must(publisher.Publish("amq.fanout", keys[n%len(keys)], false, false, amqp091.Publishing{Body: []byte(strconv.Itoa(n))}))
		}
		r.must(r.receiveWindow(deliveries, first, 1).Nack(true, false))
	}
}

// undoGivenUp requires that all dead letters are in one entry of the trash, and sends them to a new queue.
func (r *letterRun) undoGivenUp() {
	var entries []struct {
		ID       string
		Messages int
	}
	harness.Await(r, "the trash has all dead letters", func() bool {
		listing, err := r.cluster.Node(1).Ctl("list_trash", "--formatter", "json")
		r.must(err)
		r.must(json.Unmarshal([]byte(listing), &entries))
		return len(entries) == 1 && entries[0].Messages == waitingLetters
	}, func() string { return fmt.Sprintf("%+v", entries) })
	r.cluster.WaitReady()

	r.declareDestination(healthyQueue, "#", nil)
	r.cluster.Node(1).MustCtl("undo", entries[0].ID)
}

func (r *letterRun) awaitAllWaiting(node int) {
	r.cluster.Node(node).AwaitWaitingMessages(waitingLetters - len(r.full)*letterWindow)
}

func (r *letterRun) killSourceLeader() {
	r.awaitAllWaiting(1)
	leader := r.cluster.Leader(1, "source")
	r.killNode(leader)
	r.awaitAllWaiting(leader%len(r.pids) + 1)
	r.startNode(leader)
	r.cluster.WaitReady()
}

// read consumes all messages of a queue, whose numbers rise by step.
func (r *letterRun) read(queue string, first, step int) {
	ch := r.channel()
	deliveries := r.consume(ch, queue)
	for n := first; n < waitingLetters; n += letterWindow * step {
		r.must(r.receiveWindow(deliveries, n, step).Ack(true))
	}
	r.must(ch.Close())
}

// drain reads one full queue after the other, so that the first must not wait for the second. No message may remain.
func (r *letterRun) drain() {
	for i, queue := range r.full {
		r.read(queue, i, len(r.full))
	}
	var queues []api.Queue
	harness.Await(r, "all queues are empty", func() bool {
		status, err := r.cluster.Status(1)
		queues = status.Queues
		return err == nil && !slices.ContainsFunc(queues, func(q api.Queue) bool { return q.Ready+q.Unacked > 0 })
	}, func() string { return fmt.Sprintf("%+v", queues) })
}
