package client

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// Connect opens an AMQP connection with the library's defaults. It is closed when the test ends.
func Connect(t testing.TB, url string) *amqp091.Connection {
	t.Helper()
	return ConnectConfig(t, url, amqp091.Config{Locale: "en_US"})
}

// ConnectConfig opens an AMQP connection with the given configuration. It is closed when the test ends.
func ConnectConfig(t testing.TB, url string, config amqp091.Config) *amqp091.Connection {
	t.Helper()
	conn, err := amqp091.DialConfig(url, config)
	if err != nil {
		t.Fatalf("dial %s: %v", url, err)
	}
	t.Cleanup(func() { _ = conn.Close() }) // the test or the server may have closed it
	return conn
}

// Open opens a channel on conn.
func Open(t testing.TB, conn *amqp091.Connection) *amqp091.Channel {
	t.Helper()
	ch, err := conn.Channel()
	if err != nil {
		t.Fatalf("open a channel: %v", err)
	}
	return ch
}

// Channel opens a channel on a new connection.
func Channel(t testing.TB, url string) *amqp091.Channel {
	t.Helper()
	return Open(t, Connect(t, url))
}
