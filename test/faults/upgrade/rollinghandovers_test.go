package upgrade

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
	"warren/test/harness/load"
	"warren/test/harness/past"
)

const (
	handoverGroups = 3
	// With these pauses, the sources are faster than the readers of the full queues.
	sourcePause, readerPause = 100 * time.Millisecond, 15 * time.Millisecond
)

// handoverRun is a cluster in which each Raft group passes dead letters and the output of atomic transactions to a full
// queue in every group, and to one without a limit. Delayed messages go there too.
//
// Its clients avoid the node that restarts. They therefore know every outcome, and no duplicate has an excuse.
type handoverRun struct {
	*rollingRun
	destinations []string

	mu       sync.Mutex
	sent     []string
	received map[[2]string]int // by queue and message ID
}

// TestLongRollingHandovers upgrades, downgrades and upgrades a cluster with its level held, and then releases the level.
func TestLongRollingHandovers(t *testing.T) {
	oldBinary, oldLevel := baseRelease(t)
	c := startCluster(t, oldBinary, "WARREN_HOLD_FEATURE_LEVEL=true", fmt.Sprint("WARREN_GROUPS=", handoverGroups))
	awaitLevel(t, c, oldLevel)
	r := &handoverRun{rollingRun: &rollingRun{t: t, cluster: c, history: &past.Record{}}, received: map[[2]string]int{}}
	r.declare()
	for _, binary := range []string{harness.Binary(t), oldBinary, harness.Binary(t)} {
		for i := 1; i <= 3; i++ {
			r.withClientsAt(c.Node(i%3+1), func() {
				r.restart(i, binary)
				r.awaitLeaderWith(binary)
			})
		}
		awaitLevel(t, c, oldLevel)
	}
	r.withClientsAt(c.Node(1), func() {
		ctl(t, c.Node(1), "release_feature_level")
		awaitLevel(t, c, workingTreeLevel(t))
	})
	r.check()
}

func (r *handoverRun) declare() {
	c := newHandoverClient(r.t, r.cluster.Node(1))
	c.declareExchange("out", "fanout")
	c.declareExchange("delayed", delayedType)
	for group := 1; group <= handoverGroups; group++ {
		c.declare(fmt.Sprint(group, ".rejected"), group, amqp091.Table{"x-dead-letter-exchange": "out"})
		c.declare(fmt.Sprint(group, ".expired"), group, amqp091.Table{"x-dead-letter-exchange": "out", "x-dead-letter-strategy": "at-least-once", "x-message-ttl": int32(300)})
		c.declare(fmt.Sprint(group, ".committed"), group, amqp091.Table{"x-atomic-transactions": true})
		c.declare(fmt.Sprint(group, ".full"), group, nil)
		r.destinations = append(r.destinations, fmt.Sprint(group, ".full"))
	}
	c.declare("free", 1, nil)
	r.destinations = append(r.destinations, "free")
	for _, queue := range r.destinations {
		c.must(c.ch.QueueBind(queue, "", "out", false, nil))
		c.must(c.ch.QueueBind(queue, "", "delayed", false, nil))
	}
}

// awaitLeaderWith waits until a build leads a group. After a round's first restart, both builds then send to each other.
func (r *handoverRun) awaitLeaderWith(binary string) {
	harness.Await(r.t, "the restarted build leads a queue", func() bool {
		return slices.ContainsFunc(r.destinations, func(queue string) bool { return r.cluster.Node(r.cluster.Leader(1, queue)).Exe() == binary })
	}, nil)
}

// withClientsAt runs all clients at one node before, during and after an action.
func (r *handoverRun) withClientsAt(n *harness.Node, action func()) {
	conn := client.Connect(r.t, n.URL())
	defer conn.Close()
	sources := []clientStep{func(ch *amqp091.Channel) error { return r.send(ch, "delayed", "") }}
	for group := 1; group <= handoverGroups; group++ {
		sources = append(sources,
			func(ch *amqp091.Channel) error { return r.send(ch, "", fmt.Sprint(group, ".expired")) },
			func(ch *amqp091.Channel) error { return r.sendAndReject(ch, fmt.Sprint(group, ".rejected")) },
			func(ch *amqp091.Channel) error { return r.sendAndCommit(conn, ch, fmt.Sprint(group, ".committed")) })
	}
	stopReaders := r.repeat(conn, readerPause, r.readers())
	defer stopReaders() // after the sources, because a commit waits for the full queues
	stopSources := r.repeat(conn, sourcePause, sources)
	defer stopSources()
	load.Pause(r.t.Context(), steadyTime/2)
	action()
	load.Pause(r.t.Context(), steadyTime/2)
}

type clientStep func(*amqp091.Channel) error

// repeat runs each step again and again on a channel of its own.
func (r *handoverRun) repeat(conn *amqp091.Connection, pause time.Duration, steps []clientStep) (stop func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	var clients sync.WaitGroup
	for _, step := range steps {
		ch := client.Open(r.t, conn)
		clients.Go(func() {
			err := ch.Confirm(false)
			for err == nil && ctx.Err() == nil {
				err = step(ch)
				load.Pause(ctx, pause)
			}
			if err := errors.Join(err, ch.Close()); err != nil {
				r.t.Error(err)
			}
		})
	}
	return func() {
		cancel()
		timeout := time.AfterFunc(harness.WaitTimeout, func() { _ = conn.CloseDeadline(time.Now()) }) // fails the steps that wait
		defer timeout.Stop()
		clients.Wait()
	}
}

func (r *handoverRun) send(ch *amqp091.Channel, exchange, key string) error {
	r.mu.Lock()
	id := fmt.Sprintf("%s%s-%d", exchange, key, len(r.sent))
	r.sent = append(r.sent, id)
	r.mu.Unlock()
	return publishConfirmed(ch, exchange, key, amqp091.Publishing{MessageId: id, Headers: amqp091.Table{"x-delay": int32(300)}})
}

func (r *handoverRun) sendAndReject(ch *amqp091.Channel, queue string) error {
	if err := r.send(ch, "", queue); err != nil {
		return err
	}
	d, err := getSent(ch, queue)
	if err != nil {
		return err
	}
	return d.Reject(false)
}

// sendAndCommit repeats a transaction that a failover has refused.
func (r *handoverRun) sendAndCommit(conn *amqp091.Connection, ch *amqp091.Channel, queue string) error {
	if err := r.send(ch, "", queue); err != nil {
		return err
	}
	for {
		err := relayAtomically(conn, queue)
		var refusal *amqp091.Error
		if !errors.As(err, &refusal) || refusal.Code != amqp091.PreconditionFailed {
			return err
		}
	}
}

func relayAtomically(conn *amqp091.Connection, queue string) error {
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	defer ch.Close()
	d, err := getSent(ch, queue)
	if err != nil {
		return err
	}
	return errors.Join(ch.Tx(), d.Ack(false), ch.Publish("out", "", false, false, amqp091.Publishing{MessageId: d.MessageId}), ch.TxCommit())
}

// getSent polls a queue that has a message. A new leader may not offer it at once.
func getSent(ch *amqp091.Channel, queue string) (amqp091.Delivery, error) {
	for {
		d, ok, err := ch.Get(queue, false)
		if ok || err != nil {
			return d, err
		}
		load.Pause(context.Background(), readerPause)
	}
}

// readers returns a step for each destination, which takes one message.
func (r *handoverRun) readers() (steps []clientStep) {
	for _, queue := range r.destinations {
		steps = append(steps, func(ch *amqp091.Channel) error {
			d, ok, err := ch.Get(queue, false)
			if !ok {
				return err
			}
			r.mu.Lock()
			r.received[[2]string{queue, d.MessageId}]++
			r.mu.Unlock()
			return d.Ack(false)
		})
	}
	return steps
}

// wrongCounts describes the messages that a destination has not delivered exactly once.
func (r *handoverRun) wrongCounts() (wrong []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, queue := range r.destinations {
		for _, id := range r.sent {
			count := r.received[[2]string{queue, id}]
			if count != 1 {
				wrong = append(wrong, fmt.Sprintf("%s delivered %s %d times;", queue, id, count))
			}
		}
	}
	return wrong
}

func (r *handoverRun) check() {
	n := r.cluster.Node(1)
	stop := r.repeat(client.Connect(r.t, n.URL()), time.Millisecond, r.readers())
	defer stop()
	harness.Await(r.t, "each message has arrived once", func() bool { return len(r.wrongCounts()) == 0 }, func() string { return fmt.Sprint(r.wrongCounts()) })
	newHandoverClient(r.t, n).awaitEmptyQueues()
	for _, text := range r.wrongCounts() {
		r.t.Error(text)
	}
	r.t.Logf("%d messages went to each of %d queues", len(r.sent), len(r.destinations))
}
