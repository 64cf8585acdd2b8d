package volumes

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/load"
)

const (
	// pairs is the number of queues that dead-letter, each into a queue of its own.
	pairs = 3
	// Pauses between the steps of an activity.
	messagePause = 4 * time.Millisecond
	declarePause = 50 * time.Millisecond
	movePause    = 100 * time.Millisecond
	// warmUpSteps is how many steps each activity takes before the first snapshot.
	warmUpSteps = 3
	delayMs     = 100
)

func jobs(i int) string { return fmt.Sprint("jobs", i) }
func dead(i int) string { return fmt.Sprint("dead", i) }

// lastingQueues returns the queues of declareTopology.
func lastingQueues() []string {
	queues := []string{"due", "input", "output"}
	for i := range pairs {
		queues = append(queues, jobs(i), dead(i))
	}
	return queues
}

// declareTopology declares each source just before its destination, which puts them into different groups.
func declareTopology(t *testing.T, ch *amqp091.Channel) {
	for i := range pairs {
		load.Declare(t, ch, jobs(i), amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead(i)})
		load.Declare(t, ch, dead(i), nil)
	}
	load.Declare(t, ch, "input", amqp091.Table{"x-atomic-transactions": true})
	load.Declare(t, ch, "output", nil)
	must(t, ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "direct"}))
	load.Declare(t, ch, "due", nil)
	must(t, ch.QueueBind("due", "due", "later", false, nil))
}

// workload keeps messages moving between groups, and removes none.
type workload struct {
	t         *testing.T
	cluster   *harness.Cluster
	book      *ledger
	name      string // the prefix of its messages and queues
	ctx       context.Context
	cancel    context.CancelFunc
	work      sync.WaitGroup
	steps     []*atomic.Int64 // of each activity
	customers []string        // the queues that it has tried to declare; valid after stop
}

func startWorkload(t *testing.T, c *harness.Cluster, book *ledger, name string) *workload {
	w := &workload{t: t, cluster: c, book: book, name: name}
	w.ctx, w.cancel = context.WithCancel(t.Context())
	for i := range pairs {
		w.keepPublishing("", jobs(i))
		w.keepConsuming(w.channel(), jobs(i), func(d amqp091.Delivery) error { return d.Reject(false) })
	}
	w.keepPublishing("later", "due")
	w.keepPublishing("", "input")
	stage := w.channel()
	must(t, stage.Tx())
	w.keepConsuming(stage, "input", func(d amqp091.Delivery) error {
		return errors.Join(stage.Publish("", "output", false, false, amqp091.Publishing{Body: d.Body}), d.Ack(false), stage.TxCommit())
	})
	w.keepDeclaring()
	w.repeat(movePause, func(int64) error {
		queues := lastingQueues()
		for w.ctx.Err() == nil { // a move is refused while a node is paused
			_, err := c.Node(1).Ctl("move_queue", queues[rand.N(len(queues))], fmt.Sprint(1+rand.N(nodes)))
			if err == nil {
				break
			}
			load.Pause(w.ctx, movePause)
		}
		return nil
	})
	return w
}

// channel opens a channel on the next node.
func (w *workload) channel() *amqp091.Channel {
	ch, err := load.Connect(w.t, w.cluster.URLs()[len(w.steps)%nodes], time.Minute).Channel()
	must(w.t, err)
	return ch
}

// repeat starts an activity, which ends with its first error.
func (w *workload) repeat(pause time.Duration, step func(n int64) error) {
	steps := new(atomic.Int64)
	w.steps = append(w.steps, steps)
	w.work.Go(func() {
		for w.ctx.Err() == nil && step(steps.Load()) == nil {
			steps.Add(1)
			load.Pause(w.ctx, pause)
		}
	})
}

// publish waits for a message's confirm, and records it. Only the exchange "later" delays it.
func (w *workload) publish(ch *amqp091.Channel, exchange, key, id string) error {
	message := amqp091.Publishing{Body: []byte(id), DeliveryMode: amqp091.Persistent, Headers: amqp091.Table{"x-delay": delayMs}}
	confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, message)
	if err != nil {
		return err
	}
	if !confirm.Wait() {
		return fmt.Errorf("message %s was not confirmed", id)
	}
	w.book.confirm(id)
	return nil
}

func (w *workload) keepPublishing(exchange, key string) {
	ch := w.channel()
	must(w.t, ch.Confirm(false))
	w.repeat(messagePause, func(n int64) error { return w.publish(ch, exchange, key, fmt.Sprintf("%s.%s.%d", w.name, key, n)) })
}

func (w *workload) keepConsuming(ch *amqp091.Channel, queue string, handle func(amqp091.Delivery) error) {
	must(w.t, ch.Qos(10, 0, false))
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	must(w.t, err)
	w.repeat(messagePause, func(int64) error {
		d, ok := <-deliveries
		if !ok {
			return amqp091.ErrClosed
		}
		return handle(d)
	})
}

func (w *workload) keepDeclaring() {
	ch := w.channel()
	must(w.t, ch.Confirm(false))
	w.repeat(declarePause, func(n int64) error {
		queue := fmt.Sprintf("%s.customer.%d", w.name, n)
		w.customers = append(w.customers, queue)
		if _, err := ch.QueueDeclare(queue, true, false, false, false, nil); err != nil {
			return err
		}
		return w.publish(ch, "", queue, queue)
	})
}

func (w *workload) awaitProgress() {
	harness.Await(w.t, "every activity makes progress", func() bool {
		return !slices.ContainsFunc(w.steps, func(n *atomic.Int64) bool { return n.Load() < warmUpSteps })
	}, nil)
}

// stop kills the nodes, and waits for the activities.
func (w *workload) stop() {
	w.cancel()
	for _, i := range w.cluster.Running() {
		w.cluster.Node(i).Kill()
	}
	w.work.Wait()
}
