package migration

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	exchange  = "shop"
	bodyBytes = 200
	// rate limits the messages per second of all publishers together. It also limits the consumers until the
	// final drain, so the backlog does not shrink before then.
	rate = 200
)

// queue is a migrated queue with one publisher and one consumer, and the counts of its messages by body.
type queue struct {
	t        *testing.T
	name     string
	interval time.Duration // between two messages of a client
	// competesWithLink is set if the consumer moves to the other broker before the migration switches the
	// queue, so that it competes with the link for messages.
	competesWithLink            bool
	unthrottled                 atomic.Bool
	stopPublisher, stopConsumer func()

	mu                             sync.Mutex
	published, confirmed, received map[string]int
	lastNumber                     int
}

func newQueue(t *testing.T, name string, queues int, competesWithLink bool) *queue {
	return &queue{
		t: t, name: name, interval: time.Duration(max(queues, 20)) * time.Second / rate, competesWithLink: competesWithLink, stopPublisher: func() {}, stopConsumer: func() {},
		published: map[string]int{}, confirmed: map[string]int{}, received: map[string]int{},
	}
}

func (q *queue) incrementCount(counts map[string]int, body string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	counts[strings.TrimSpace(body)]++
}

// publish sends n messages and waits for their confirms. Every third message has the same content.
func (q *queue) publish(ch *amqp.Channel, n int) error {
	confirms := map[*amqp.DeferredConfirmation]string{}
	for range n {
		body := "same"
		if q.lastNumber++; q.lastNumber%3 != 0 {
			body = fmt.Sprint(q.lastNumber)
		}
		q.incrementCount(q.published, body)
		confirm, err := ch.PublishWithDeferredConfirm(exchange, q.name, false, false,
			amqp.Publishing{DeliveryMode: amqp.Persistent, Body: fmt.Appendf(nil, "%-*s", bodyBytes, body)})
		if err != nil {
			return err
		}
		confirms[confirm] = body
	}
	for confirm, body := range confirms {
		if confirm.Wait() {
			q.incrementCount(q.confirmed, body)
		}
	}
	return nil
}

// startClient runs a client on a new channel, and returns a function that stops it gracefully.
func (q *queue) startClient(conn *amqp.Connection, run func(ch *amqp.Channel, stop <-chan struct{}) error) func() {
	ch := confirmChannel(q.t, conn)
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		defer ch.Close()
		if err := run(ch, stop); err != nil {
			q.t.Errorf("a client of %s: %v", q.name, err)
		}
	}()
	return sync.OnceFunc(func() {
		close(stop)
		<-done
	})
}

func (q *queue) movePublisher(conn *amqp.Connection) {
	q.stopPublisher()
	q.stopPublisher = q.startClient(conn, func(ch *amqp.Channel, stop <-chan struct{}) (err error) {
		for err == nil {
			select {
			case <-stop:
				return nil
			case <-time.After(q.interval):
				err = q.publish(ch, 1)
			}
		}
		return err
	})
}

func (q *queue) moveConsumer(conn *amqp.Connection) {
	q.stopConsumer()
	q.stopConsumer = q.startClient(conn, func(ch *amqp.Channel, stop <-chan struct{}) error {
		if err := ch.Qos(10, 0, false); err != nil {
			return err
		}
		deliveries, err := ch.Consume(q.name, "test", false, false, false, false, nil)
		for err == nil {
			select {
			case <-stop:
				stop, err = nil, ch.Cancel("test", false)
			case d, open := <-deliveries:
				if !open {
					return nil
				}
				q.incrementCount(q.received, string(d.Body))
				err = d.Ack(false)
				if stop != nil && !q.unthrottled.Load() {
					<-time.After(q.interval)
				}
			}
		}
		return err
	})
}

// drain receives the messages that a broker still has.
func (q *queue) drain(ch *amqp.Channel) {
	for {
		d, ok, err := ch.Get(q.name, false) // with automatic acknowledgement, a leader change may repeat messages
		if ok {
			err = d.Ack(false)
		}
		check(q.t, err)
		if !ok {
			return
		}
		q.incrementCount(q.received, string(d.Body))
	}
}

func (q *queue) messageCounts() (confirmed, lost, duplicated int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for body, n := range q.confirmed {
		confirmed, lost = confirmed+n, lost+max(0, n-q.received[body])
	}
	for body, n := range q.received {
		duplicated += max(0, n-q.published[body])
	}
	return confirmed, lost, duplicated
}

func confirmChannel(t *testing.T, conn *amqp.Connection) *amqp.Channel {
	t.Helper()
	ch, err := conn.Channel()
	check(t, err)
	check(t, ch.Confirm(false))
	return ch
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
