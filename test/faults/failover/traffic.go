package failover

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
)

const (
	// publishInterval is the interval at which each publisher sends to one of queueSubsets subsets of the
	// queues. Each queue therefore receives one message per publisher every publishInterval*queueSubsets.
	publishInterval = 5 * time.Millisecond
	queueSubsets    = 10
	bodyBytes       = 200
)

// traffic runs clients at all nodes but one and records their confirm times.
type traffic struct {
	t     testing.TB
	stop  context.CancelFunc
	wg    sync.WaitGroup
	conns []*amqp091.Connection

	mu    sync.Mutex
	sent  map[string][]*message // by queue
	nacks int
}

// message is a published message. confirmedAt is zero until it is acked.
type message struct{ sentAt, confirmedAt time.Time }

// declareQueues declares durable queues across all groups and returns their names.
func declareQueues(t testing.TB, c *harness.Cluster, count int) (queues []string) {
	t.Helper()
	conn, ch := dial(t, c, 1)
	defer conn.Close()
	for i := range count {
		q, err := ch.QueueDeclare(fmt.Sprintf("failover.%d", i), true, false, false, false, amqp091.Table{"x-queue-leader-locator": "balanced"})
		if err != nil {
			t.Fatalf("declare a queue: %v", err)
		}
		queues = append(queues, q.Name)
	}
	return queues
}

func dial(t testing.TB, c *harness.Cluster, node int) (*amqp091.Connection, *amqp091.Channel) {
	t.Helper()
	conn, err := amqp091.Dial(c.Node(node).URL())
	if err != nil {
		t.Fatalf("connect to node %d: %v", node, err)
	}
	ch, err := conn.Channel()
	if err != nil {
		t.Fatalf("open a channel at node %d: %v", node, err)
	}
	return conn, ch
}

// startTraffic starts a publisher and consumers at every running node other than except.
func startTraffic(t testing.TB, c *harness.Cluster, except int, queues []string) *traffic {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	tr := &traffic{t: t, stop: stop, sent: map[string][]*message{}}
	for _, node := range c.Running() {
		if node == except {
			continue
		}
		consumeConn, consumeCh := dial(t, c, node)
		publishConn, publishCh := dial(t, c, node)
		tr.conns = append(tr.conns, consumeConn, publishConn)
		for _, q := range queues {
			deliveries, err := consumeCh.Consume(q, "", true, false, false, false, nil)
			if err != nil {
				t.Fatalf("consume: %v", err)
			}
			go func() { // ends with the connection
				for range deliveries {
				}
			}()
		}
		if err := publishCh.Confirm(false); err != nil {
			t.Fatalf("enable confirms: %v", err)
		}
		tr.wg.Go(func() { tr.publish(ctx, publishCh, queues) })
	}
	return tr
}

func (tr *traffic) publish(ctx context.Context, ch *amqp091.Channel, queues []string) {
	ticker := time.NewTicker(publishInterval)
	defer ticker.Stop()
	for turn := 0; ; turn++ {
		for i := turn % queueSubsets; i < len(queues); i += queueSubsets {
			m := &message{sentAt: time.Now()}
			confirm, err := ch.PublishWithDeferredConfirmWithContext(ctx, "", queues[i], false, false,
				amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: make([]byte, bodyBytes)})
			if err != nil {
				if ctx.Err() == nil {
					tr.t.Errorf("publish at a healthy node: %v", err)
				}
				return
			}
			tr.mu.Lock()
			tr.sent[queues[i]] = append(tr.sent[queues[i]], m)
			tr.mu.Unlock()
			tr.wg.Go(func() {
				<-confirm.Done()
				tr.recordConfirm(m, confirm.Acked())
			})
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

func (tr *traffic) recordConfirm(m *message, ack bool) {
	now := time.Now()
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if !ack {
		tr.nacks++
		return
	}
	m.confirmedAt = now
}

// awaitRecovery waits until each queue confirms a message that was sent after faultEnd. It returns, for each
// queue, how long publishers had to wait.
func (tr *traffic) awaitRecovery(queues []string, faultStart, faultEnd time.Time, graceful bool) (waits []time.Duration) {
	tr.t.Helper()
	for _, q := range queues {
		harness.Await(tr.t, q+" confirms again", func() bool { return !tr.firstConfirm(q, faultEnd).IsZero() }, nil)
	}
	for _, q := range queues {
		if graceful {
			waits = append(waits, tr.longestWait(q, faultStart))
		} else {
			waits = append(waits, tr.firstConfirm(q, faultStart).Sub(faultStart))
		}
	}
	return waits
}

// firstConfirm returns the earliest confirm of a message sent after the given time, or zero if there is none.
func (tr *traffic) firstConfirm(queue string, after time.Time) (first time.Time) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, m := range tr.sent[queue] {
		if m.sentAt.After(after) && !m.confirmedAt.IsZero() && (first.IsZero() || m.confirmedAt.Before(first)) {
			first = m.confirmedAt
		}
	}
	return first
}

// longestWait returns the highest latency among messages confirmed after the given time.
func (tr *traffic) longestWait(queue string, after time.Time) (longest time.Duration) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, m := range tr.sent[queue] {
		if m.confirmedAt.After(after) {
			longest = max(longest, m.confirmedAt.Sub(m.sentAt))
		}
	}
	return longest
}

// finish waits for all confirms, closes the connections and returns the number of nacks.
func (tr *traffic) finish() (nacks int) {
	tr.t.Helper()
	tr.stop()
	done := make(chan struct{})
	go func() { tr.wg.Wait(); close(done) }()
	select {
	case <-done:
	case <-time.After(harness.WaitTimeout):
		tr.t.Errorf("messages still unconfirmed after %v", harness.WaitTimeout)
	}
	tr.mu.Lock()
	nacks = tr.nacks // read first, because closing a connection nacks its pending messages
	tr.mu.Unlock()
	for _, conn := range tr.conns {
		if err := conn.Close(); err != nil {
			tr.t.Errorf("close a connection to a healthy node: %v", err)
		}
	}
	return nacks
}
