package nodetest

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/amqp/v10/v10test"
	"warren/mq"
	"warren/mq/queuearg"
	"warren/test/harness/client"
)

// Dial opens a named AMQP connection as guest.
func (r *Node) Dial(name string) *amqp091.Connection {
	r.T.Helper()
	p := amqp091.NewConnectionProperties()
	p.SetClientConnectionName(name)
	return client.ConnectConfig(r.T, "amqp://guest:guest@"+r.AMQP, amqp091.Config{Properties: p, Dial: r.DialTCP})
}

// ConnectAs opens an AMQP connection to a vhost, with credentials of the form user:password.
func (r *Node) ConnectAs(credentials, vhost string) (*amqp091.Connection, error) {
	return amqp091.DialConfig("amqp://"+credentials+"@"+r.AMQP+"/"+url.PathEscape(vhost), amqp091.Config{Dial: r.DialTCP})
}

// TryDial opens an AMQP connection with credentials of the form user:password.
func (r *Node) TryDial(credentials string) (*amqp091.Connection, error) {
	return r.ConnectAs(credentials, "/")
}

// Channel opens a channel in confirm mode, on a new connection.
func (r *Node) Channel() *amqp091.Channel {
	r.T.Helper()
	ch := client.Open(r.T, r.Dial(r.T.Name()))
	if err := ch.Confirm(false); err != nil {
		r.T.Fatal(err)
	}
	return ch
}

// Declare declares a durable queue.
func Declare(t *testing.T, ch *amqp091.Channel, queue string) {
	t.Helper()
	if _, err := ch.QueueDeclare(queue, true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
}

// Publish sends a message and waits for its confirm.
func Publish(t *testing.T, ch *amqp091.Channel, queue, body string) {
	t.Helper()
	d, err := ch.PublishWithDeferredConfirm("", queue, true, false, amqp091.Publishing{Body: []byte(body)})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), WaitTimeout)
	defer cancel()
	if ok, err := d.WaitContext(ctx); err != nil || !ok {
		t.Fatalf("%q is not confirmed: %v", body, err)
	}
}

// GetBody takes a message from a queue, and returns its body.
func GetBody(t *testing.T, ch *amqp091.Channel, queue string) string {
	t.Helper()
	d, ok, err := ch.Get(queue, true)
	if err != nil || !ok {
		t.Fatalf("nothing in %s: %v", queue, err)
	}
	return string(d.Body)
}

// ConnectAMQP10 returns an AMQP 1.0 client and the result of its handshake. It first sends the preamble.
func (r *Node) ConnectAMQP10(preamble string, login v10test.Login) (*v10test.Client, error) {
	r.T.Helper()
	nc, err := r.DialTCP("tcp", r.AMQP)
	if err != nil {
		r.T.Fatal(err)
	}
	r.T.Cleanup(func() { nc.Close() })
	_ = nc.SetDeadline(time.Now().Add(WaitTimeout))
	c := v10test.NewClient(nc)
	_, _ = io.WriteString(c, preamble)
	return c, c.Handshake(login)
}

// DeclareStream declares a stream and opens it.
func (r *Node) DeclareStream(name string, args amqp091.Table) mq.Stream {
	r.T.Helper()
	args["x-queue-type"] = "stream"
	if _, err := r.Channel().QueueDeclare(name, true, false, false, false, args); err != nil {
		r.T.Fatal(err)
	}
	s := r.Broker.Streams.Open(r.Broker.View().Queue("/", name))
	r.T.Cleanup(s.Close)
	return s
}

// DeclareFilledQueue declares a durable queue with the messages 1 to n, each with padding after its number.
func DeclareFilledQueue(t *testing.T, ch *amqp091.Channel, queue string, args amqp091.Table, n, padding int) {
	t.Helper()
	if _, err := ch.QueueDeclare(queue, true, false, false, false, args); err != nil {
		t.Fatal(err)
	}
	for i := range n {
		Publish(t, ch, queue, fmt.Sprint(i+1)+strings.Repeat(" ", padding))
	}
}

// ConsumeWithPrefetch starts a consumer with manual acknowledgements.
func ConsumeWithPrefetch(t *testing.T, ch *amqp091.Channel, queue string, prefetch int) <-chan amqp091.Delivery {
	t.Helper()
	if err := ch.Qos(prefetch, 0, false); err != nil {
		t.Fatal(err)
	}
	ds, err := ch.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	return ds
}

// DeclareWithArgs declares a durable queue with arguments.
func DeclareWithArgs(t *testing.T, ch *amqp091.Channel, queue string, args amqp091.Table) {
	t.Helper()
	_, err := ch.QueueDeclare(queue, true, false, false, false, args)
	MustSucceed(t, err)
}

// WithAtomicQueue starts a node with the queue "out", and the atomic queue "in". That has one message, and a
// consumer timeout of a second.
func WithAtomicQueue(t *testing.T, test func(t *testing.T, n *Node, ch *amqp091.Channel)) {
	RunSimulated(t, func(t *testing.T) {
		cfg := SingleNodeConfig(t, "a")
		cfg.STOMP.Listen = "127.0.0.1:0"
		n := Start(t, cfg).AwaitReady()
		ch := n.Channel()
		Declare(t, ch, "out")
		_, err := ch.QueueDeclare("in", true, false, false, false, amqp091.Table{queuearg.AtomicTransactions: true, "x-consumer-timeout": 1000})
		MustSucceed(t, err)
		Publish(t, ch, "in", "m")
		test(t, n, ch)
	})
}
