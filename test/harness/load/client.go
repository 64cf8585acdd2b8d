package load

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// connectTimeout is longer than DialTimeout, because Connect fails the test instead of trying another node.
const connectTimeout = time.Minute

// Connect opens a connection that is closed when the test ends.
func Connect(t testing.TB, url string, heartbeat time.Duration) *amqp091.Connection {
	t.Helper()
	conn, err := amqp091.DialConfig(url, amqp091.Config{Heartbeat: heartbeat, Dial: amqp091.DefaultDial(connectTimeout)})
	if err != nil {
		t.Fatalf("dial %s: %v", url, err)
	}
	t.Cleanup(func() { _ = conn.CloseDeadline(time.Now().Add(closeTimeout)) })
	return conn
}

// Channel opens a channel in confirm mode on a new connection, which is closed when the test ends.
func Channel(t testing.TB, url string) *amqp091.Channel {
	t.Helper()
	return ChannelOn(t, Connect(t, url, DefaultHeartbeat))
}

// ChannelOn opens a channel with confirms on a connection.
func ChannelOn(t testing.TB, conn *amqp091.Connection) *amqp091.Channel {
	t.Helper()
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Confirm(false)
	}
	if err != nil {
		t.Fatalf("open a channel at %s: %v", conn.RemoteAddr(), err)
	}
	return ch
}

// Declare declares a durable queue.
func Declare(t testing.TB, ch *amqp091.Channel, queue string, args amqp091.Table) {
	t.Helper()
	if _, err := ch.QueueDeclare(queue, true, false, false, false, args); err != nil {
		t.Fatalf("declare %s: %v", queue, err)
	}
}

// arrivalTimeout ends the wait for a confirmed message that never becomes visible to basic.get.
const arrivalTimeout = 45 * time.Second

// TakeAll empties a queue, and keeps polling for up to arrivalTimeout until enough returns true. It
// acknowledges manually, so a duplicate in the result was a duplicate in the queue. With automatic
// acknowledgement, a leader change could deliver the last messages twice.
func TakeAll(t testing.TB, ch *amqp091.Channel, queue string, enough func(got []amqp091.Delivery) bool) (got []amqp091.Delivery) {
	t.Helper()
	for start := time.Now(); ; {
		d, ok, err := ch.Get(queue, false)
		if ok {
			err = d.Ack(false)
		}
		switch {
		case err != nil:
			t.Fatalf("get from %s: %v", queue, err)
		case ok:
			got = append(got, d)
		case enough(got) || time.Since(start) > arrivalTimeout:
			return got
		default:
			Pause(t.Context(), getPause)
		}
	}
}
