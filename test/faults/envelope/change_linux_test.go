package envelope

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
)

const (
	changedQueue = "backlog"
	// Message n has the priority n % priorityCount.
	priorityCount = 3
	fillWindow    = 1000
	// clientPause is the pause of the publisher and of the consumer after each message.
	clientPause = 5 * time.Millisecond
	// settledAfter is how many deliveries end a step, so that its pause includes work that follows the command.
	settledAfter = 200
	// A pause may be twice that of a move, plus pauseSlack. A busy machine delays either by chance.
	pauseSlack = time.Second
)

// changeRun is a cluster of small nodes with one long queue, a slow publisher and a slow consumer.
type changeRun struct {
	*transientRun
	peak atomic.Int64 // of any node's memory, in the current step

	publisher            *amqp091.Channel
	sent                 int
	confirms, deliveries pauseMeter
	lastPriority         atomic.Int64
	nextNumbers          [priorityCount]int
	received             int
	mayDrop              atomic.Bool
	steps                []changeStep
}

type changeStep struct {
	name  string
	pause time.Duration
}

// pauseMeter measures the longest time between two events.
type pauseMeter struct {
	mu      sync.Mutex
	count   int
	last    time.Time
	longest time.Duration
}

func (m *pauseMeter) record() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.count++; m.count > 1 {
		m.longest = max(m.longest, time.Since(m.last))
	}
	m.last = time.Now()
}

// awaitMore waits for further events.
func (m *pauseMeter) awaitMore(t *testing.T, events int) {
	count := func() int {
		m.mu.Lock()
		defer m.mu.Unlock()
		return m.count
	}
	target := count() + events
	harness.Await(t, "the clients go on", func() bool { return t.Failed() || count() >= target }, nil)
}

func (m *pauseMeter) takeLongest() (longest time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	longest, m.longest = m.longest, 0
	return longest.Round(time.Millisecond)
}

// TestMillionMessagesChange is run by ./test.sh changes. MESSAGES sets another length of the queue.
func TestMillionMessagesChange(t *testing.T) {
	messages := int(envUint(t, "MESSAGES", 1_000_000))
	r := startChangeRun(t)
	r.fill(messages)
	stopClients := r.startClients()

	r.step("no command")
	r.changePriorities("transient")
	r.change("transient to durable", "--durable")
	movePause := r.step("move", "move_queue", changedQueue)
	r.changePriorities("durable")
	r.change("single active consumer on", "--set", "x-single-active-consumer=true")
	r.change("single active consumer off", "--unset", "x-single-active-consumer")
	r.mayDrop.Store(true)
	r.change("length limit", "--set", fmt.Sprint("x-max-length=", messages/2))

	r.drain(stopClients(), messages/2)
	for _, s := range r.steps {
		if s.pause > 2*movePause+pauseSlack {
			t.Errorf("%s: the clients paused for %v, but for only %v in a move", s.name, s.pause, movePause)
		}
	}
}

func startChangeRun(t *testing.T) *changeRun {
	r := &changeRun{transientRun: startTransientRun(t, 3)}

	var watcher sync.WaitGroup
	watcher.Go(func() {
		for sleep(t.Context(), memoryPeriod) {
			for _, i := range []int{1, 2, 3} {
				r.peak.Store(max(r.peak.Load(), harness.Memory(r.cluster.Node(i).PID(), "RssAnon")))
			}
		}
	})
	t.Cleanup(watcher.Wait)

	r.publisher = r.channel(1)
	r.declare(r.publisher, changedQueue, false)
	for priority := range r.nextNumbers {
		r.nextNumbers[priority] = priority
	}
	return r
}

func (r *changeRun) send() (*amqp091.DeferredConfirmation, error) {
	p := amqp091.Publishing{Body: fmt.Appendf(nil, "%0100d", r.sent), Priority: uint8(r.sent % priorityCount), DeliveryMode: amqp091.Persistent}
	r.sent++
	return r.publisher.PublishWithDeferredConfirm("", changedQueue, false, false, p)
}

func (r *changeRun) fill(messages int) {
	for r.sent < messages {
		confirm, err := r.send()
		r.must(err)
		if r.sent%fillWindow == 0 || r.sent == messages {
			r.awaitConfirm(confirm)
		}
	}
	r.Logf("%d messages: %d MiB", messages, r.peak.Swap(0)>>20)
}

// startClients starts the publisher and the consumer. The function that it returns stops them, and returns the channel
// of the consumer, which has one unacknowledged message at most.
func (r *changeRun) startClients() (stop func() *amqp091.Channel) {
	ch := r.channel(2)
	r.must(ch.Qos(1, 0, false))
	deliveries, err := ch.Consume(changedQueue, "slow", false, false, false, false, nil)
	r.must(err)

	ctx, cancel := context.WithCancel(r.Context())
	var clients sync.WaitGroup
	clients.Go(func() { r.publishSlowly(ctx) })
	clients.Go(func() { r.consumeSlowly(ctx, deliveries) })
	r.Cleanup(clients.Wait)
	r.Cleanup(cancel)

	return func() *amqp091.Channel {
		cancel()
		clients.Wait()
		return ch
	}
}

func (r *changeRun) publishSlowly(ctx context.Context) {
	for sleep(ctx, clientPause) {
		confirm, err := r.send()
		acked := false
		if err == nil {
			acked, err = confirm.WaitContext(r.Context())
		}
		if !acked {
			r.Errorf("message %d was not confirmed: %v", r.sent-1, err)
			return
		}
		r.confirms.record()
	}
}

func (r *changeRun) consumeSlowly(ctx context.Context, deliveries <-chan amqp091.Delivery) {
	for sleep(ctx, clientPause) {
		d, err := r.receive(deliveries)
		if err == nil {
			err = d.Ack(false)
		}
		if err != nil {
			r.Errorf("the consumer: %v", err)
			return
		}
		r.lastPriority.Store(int64(d.Priority))
		r.deliveries.record()
	}
}

// receive requires that each priority's messages arrive in order, and that only the length limit leaves gaps.
func (r *changeRun) receive(deliveries <-chan amqp091.Delivery) (d amqp091.Delivery, err error) {
	select {
	case d = <-deliveries:
	case <-time.After(harness.WaitTimeout):
	}
	number, err := strconv.Atoi(string(d.Body))
	if err != nil {
		return d, fmt.Errorf("no message arrived; the next ones are %v", r.nextNumbers)
	}

	next := &r.nextNumbers[number%priorityCount]
	if number < *next || number > *next && !r.mayDrop.Load() {
		return d, fmt.Errorf("got message %d in place of %d", number, *next)
	}
	*next = number + priorityCount
	r.received++
	return d, nil
}

// step runs a command, and returns the clients' longest pause.
func (r *changeRun) step(name string, command ...string) time.Duration {
	start := time.Now()
	if command != nil {
		r.cluster.Node(1).MustCtl(command...)
	}
	took := time.Since(start)

	r.deliveries.awaitMore(r.T, settledAfter)
	r.confirms.awaitMore(r.T, 1)
	if r.Failed() {
		r.FailNow()
	}

	publisher, consumer := r.confirms.takeLongest(), r.deliveries.takeLongest()
	r.Logf("%-28s took %5.1f s, %3d MiB; the publisher paused for %v, the consumer for %v", name, took.Seconds(), r.peak.Swap(0)>>20, publisher, consumer)
	return max(publisher, consumer)
}

func (r *changeRun) change(name string, flags ...string) {
	pause := r.step(name, append([]string{"change_queue", changedQueue}, flags...)...)
	r.steps = append(r.steps, changeStep{name, pause})
}

// changePriorities requires that the present messages are sorted by their priorities, and then are no longer.
func (r *changeRun) changePriorities(kind string) {
	const highest = priorityCount - 1
	r.change("priorities on, "+kind, "--set", fmt.Sprint("x-max-priority=", highest))
	for range 2 * priorityCount {
		r.deliveries.awaitMore(r.T, 1)
		if priority := r.lastPriority.Load(); priority != highest {
			r.Fatalf("got a message of priority %d while those of priority %d wait", priority, highest)
		}
	}

	r.change("priorities off, "+kind, "--unset", "x-max-priority")
	harness.Await(r, "a message of a lower priority arrives", func() bool { return r.lastPriority.Load() < highest }, nil)
}

// drain requires every message that the limit has not dropped.
func (r *changeRun) drain(slow *amqp091.Channel, limit int) {
	// The limit would drop the message that the slow consumer holds when it returns.
	r.cluster.Node(1).MustCtl("change_queue", changedQueue, "--unset", "x-max-length")
	r.must(slow.Close())

	var q struct {
		Ready    int `json:"messages_ready"`
		Unacked  int `json:"messages_unacknowledged"`
		Removals struct{ Enqueued int }
	}
	harness.Await(r, "the queue counts all messages, and none is unacknowledged", func() bool {
		client.Guest(r.cluster.Node(1).HTTP()).Decode(r, http.StatusOK, http.MethodGet, "/api/queues/%2F/"+changedQueue, nil, &q)
		return q.Unacked == 0 && q.Removals.Enqueued == r.sent
	}, func() string { return fmt.Sprintf("%+v of %d", q, r.sent) })

	// The consumer has taken at most what it has received in all, and one message has returned.
	if q.Ready > limit+1 || q.Ready < limit-r.received {
		r.Errorf("%d messages are left under a limit of %d", q.Ready, limit)
	}

	ch := r.channel(2)
	r.must(ch.Qos(2*fillWindow, 0, false))
	deliveries, err := ch.Consume(changedQueue, "", false, false, false, false, nil)
	r.must(err)
	for i := range q.Ready {
		d, err := r.receive(deliveries)
		r.must(err)
		if i%fillWindow == 0 {
			r.must(d.Ack(true))
		}
	}

	for _, next := range r.nextNumbers {
		if next < r.sent {
			r.Errorf("message %d of %d did not arrive", next, r.sent)
		}
	}
	r.Logf("drained %d messages: %d MiB", q.Ready, r.peak.Load()>>20)
}
