package conform

import (
	"context"
	"errors"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/internal/testwait"
	"warren/test/harness/client"
)

const (
	// waitTimeout bounds the wait for an expected event.
	waitTimeout = time.Minute
	// quietTime is how long a test waits to verify that nothing arrives.
	quietTime    = 250 * time.Millisecond
	pollInterval = 20 * time.Millisecond
)

// dial opens a new connection to the next node.
func (c *fixture) dial() *amqp.Connection {
	c.Helper()
	return client.Connect(c, c.nextAddress())
}

// testChannel is an AMQP channel whose helpers fail the test on errors.
type testChannel struct {
	*amqp.Channel
	c             *fixture
	closeErrs     chan *amqp.Error
	returns       chan amqp.Return
	inConfirmMode bool
}

// channel opens a channel on a new connection to the next node.
func (c *fixture) channel() *testChannel {
	c.Helper()
	return c.channelOn(c.dial())
}

func (c *fixture) channelOn(conn *amqp.Connection) *testChannel {
	c.Helper()
	amqpChannel := client.Open(c, conn)
	ch := &testChannel{Channel: amqpChannel, c: c}
	ch.closeErrs = amqpChannel.NotifyClose(make(chan *amqp.Error, 1))
	ch.returns = amqpChannel.NotifyReturn(make(chan amqp.Return, 16))
	return ch
}

// queue declares a durable queue with a name private to the test.
func (c *fixture) queue(what string, args amqp.Table) string {
	c.Helper()
	name := c.name(what)
	c.declare(name, args)
	return name
}

func (c *fixture) declare(name string, args amqp.Table) {
	c.Helper()
	if _, err := c.channel().QueueDeclare(name, true, false, false, false, args); err != nil {
		c.Fatalf("declare %s with %v: %v", name, args, err)
	}
	c.queues = append(c.queues, name)
}

// exchange declares a durable exchange with a name private to the test.
func (c *fixture) exchange(what, kind string, args amqp.Table) string {
	c.Helper()
	name := c.name(what)
	if err := c.channel().ExchangeDeclare(name, kind, true, false, false, false, args); err != nil {
		c.Fatalf("declare %s with %v: %v", name, args, err)
	}
	c.exchanges = append(c.exchanges, name)
	return name
}

func (c *fixture) boundQueue(label, exchange, key string, args amqp.Table) string {
	c.Helper()
	q := c.queue(label, nil)
	c.bind(q, exchange, key, args)
	return q
}

func (c *fixture) bind(queue, exchange, key string, args amqp.Table) {
	c.Helper()
	if err := c.channel().QueueBind(queue, key, exchange, false, args); err != nil {
		c.Fatalf("bind %s to %s with key %q and arguments %v: %v", queue, exchange, key, args, err)
	}
}

// textMessage returns a persistent message.
func textMessage(body string) amqp.Publishing {
	return amqp.Publishing{Body: []byte(body), DeliveryMode: amqp.Persistent}
}

// send publishes messages and waits for their confirms.
func (ch *testChannel) send(exchange, key string, ps ...amqp.Publishing) {
	ch.c.Helper()
	for _, p := range ps {
		if !ch.trySend(exchange, key, p) {
			ch.c.Fatalf("message %q to exchange %q with key %q was not confirmed", p.Body, exchange, key)
		}
	}
}

// trySend publishes a message and reports whether it was acked.
func (ch *testChannel) trySend(exchange, key string, p amqp.Publishing) bool {
	ch.c.Helper()
	return ch.publish(exchange, key, false, p)
}

// queueExists probes a queue with a mandatory message. Unlike a declare, this does not count as using the
// queue.
func (ch *testChannel) queueExists(queue string) bool {
	ch.c.Helper()
	ch.publish("", queue, true, textMessage("are you there?"))
	select {
	case <-ch.returns:
		return false
	default:
		return true
	}
}

func (ch *testChannel) publish(exchange, key string, mandatory bool, p amqp.Publishing) (acked bool) {
	ch.c.Helper()
	if !ch.inConfirmMode {
		ch.c.must(ch.Confirm(false))
		ch.inConfirmMode = true
	}
	ctx, cancel := context.WithTimeout(ch.c.Context(), waitTimeout)
	defer cancel()
	d, err := ch.PublishWithDeferredConfirm(exchange, key, mandatory, false, p)
	if err != nil {
		ch.c.Fatal(err)
	}
	acked, err = d.WaitContext(ctx)
	if err != nil {
		ch.c.Fatalf("wait for the confirm of %q: %v", p.Body, err)
	}
	return acked
}

func (ch *testChannel) sendBodies(exchange, key string, bodies ...string) {
	ch.c.Helper()
	for _, b := range bodies {
		ch.send(exchange, key, textMessage(b))
	}
}

// getAutoAck waits for a message and gets it with auto-ack.
func (ch *testChannel) getAutoAck(queue string) amqp.Delivery {
	ch.c.Helper()
	return ch.awaitGet(queue, true)
}

// awaitGet polls a queue with basic.get until it returns a message.
func (ch *testChannel) awaitGet(queue string, autoAck bool) amqp.Delivery {
	ch.c.Helper()
	var d amqp.Delivery
	ch.c.await("a message in "+queue, func() bool {
		got, ok, err := ch.Get(queue, autoAck)
		if err != nil {
			ch.c.Fatalf("get from %s: %v", queue, err)
		}
		d = got
		return ok
	})
	return d
}

// getBodies gets n messages with auto-ack and returns their bodies in order.
func (ch *testChannel) getBodies(queue string, n int) (bodies []string) {
	ch.c.Helper()
	for range n {
		bodies = append(bodies, string(ch.getAutoAck(queue).Body))
	}
	return bodies
}

// wantEmpty checks that basic.get returns no message.
func (ch *testChannel) wantEmpty(queue string) {
	ch.c.Helper()
	if d, ok, err := ch.Get(queue, true); err != nil || ok {
		ch.c.Errorf("got %q, %v from %s, want nothing", d.Body, err, queue)
	}
}

// readyCount returns the number of ready messages, from a passive declare.
func (ch *testChannel) readyCount(queue string) int {
	ch.c.Helper()
	q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
	if err != nil {
		ch.c.Fatalf("declare %s passively: %v", queue, err)
	}
	return q.Messages
}

func (ch *testChannel) consume(queue, tag string, autoAck bool, args amqp.Table) <-chan amqp.Delivery {
	ch.c.Helper()
	ds, err := ch.Consume(queue, tag, autoAck, false, false, false, args)
	if err != nil {
		ch.c.Fatalf("consume from %s: %v", queue, err)
	}
	return ds
}

// withPrefetch sets the prefetch count of subsequent consumers.
func (ch *testChannel) withPrefetch(n int) *testChannel {
	ch.c.Helper()
	if err := ch.Qos(n, 0, false); err != nil {
		ch.c.Fatal(err)
	}
	return ch
}

// receive waits for a value from a Go channel.
func receive[T any](t testing.TB, values <-chan T) (v T) {
	t.Helper()
	select {
	case v, ok := <-values:
		if !ok {
			t.Fatal("the Go channel is closed, want another value")
		}
		return v
	case <-time.After(waitTimeout):
		t.Fatalf("received nothing within %v", waitTimeout)
	}
	return v
}

// wantNothing checks that no value arrives within quietTime.
func wantNothing[T any](t testing.TB, values <-chan T) {
	t.Helper()
	select {
	case v, ok := <-values:
		if ok {
			t.Errorf("got %v, want nothing", v)
		}
	case <-time.After(quietTime):
	}
}

// await polls cond until it returns true.
func (c *fixture) await(description string, cond func() bool) {
	c.Helper()
	testwait.Poller{Interval: pollInterval, Timeout: waitTimeout}.For(c, description, cond)
}

func (c *fixture) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func equal[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// wantErrorCode checks that err is an AMQP error with the given reply code.
func wantErrorCode(t testing.TB, err error, code int) {
	t.Helper()
	var e *amqp.Error
	if !errors.As(err, &e) || e.Code != code {
		t.Errorf("got %v, want reply code %d", err, code)
	}
}
