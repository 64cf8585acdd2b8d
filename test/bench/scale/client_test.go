//go:build unix

package scale

import (
	"context"
	"encoding/binary"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness/client"
)

// openChannel opens a channel on a new connection, which is closed when the test ends.
func openChannel(t *testing.T, url string) *amqp091.Channel {
	t.Helper()
	return client.Open(t, client.ConnectConfig(t, url, amqp091.Config{Heartbeat: time.Minute, Locale: "en_US"}))
}

// sequenceOf returns the sequence number at the start of a body, or -1.
func sequenceOf(body []byte) int {
	if len(body) < 8 {
		return -1
	}
	return int(binary.BigEndian.Uint64(body))
}

// confirmWindow is the maximum number of unconfirmed messages per publisher.
const confirmWindow = 2000

type publisher struct {
	t         *testing.T
	ch        *amqp091.Channel
	acks      chan amqp091.Confirmation
	sent      int
	confirmed int
}

func newPublisher(t *testing.T, url string) *publisher {
	p := &publisher{t: t, ch: openChannel(t, url)}
	if err := p.ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	p.acks = p.ch.NotifyPublish(make(chan amqp091.Confirmation, confirmWindow))
	return p
}

// publish waits for space in the window, writes number to the start of the body, and sends the message.
func (p *publisher) publish(exchange, key string, number int, m amqp091.Publishing) {
	for p.sent-p.confirmed >= confirmWindow {
		p.awaitConfirm()
	}
	binary.BigEndian.PutUint64(m.Body, uint64(number))
	m.DeliveryMode = amqp091.Persistent
	if err := p.ch.PublishWithContext(context.Background(), exchange, key, false, false, m); err != nil {
		p.t.Fatalf("publish message %d: %v", number, err)
	}
	p.sent++
}

func (p *publisher) awaitConfirm() {
	a, ok := <-p.acks
	if !ok || !a.Ack {
		p.t.Fatalf("message %d was not confirmed", a.DeliveryTag)
	}
	p.confirmed++
}

func (p *publisher) awaitAllConfirms() {
	for p.confirmed < p.sent {
		p.awaitConfirm()
	}
}
