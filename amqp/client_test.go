package amqp_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/amqp/amqptest"
	"warren/frontend/frontendtest"
	"warren/internal/testwait"
)

// dial connects with amqp091-go, the most widely used Go client for RabbitMQ.
func dial(t *testing.T, s *amqptest.Server) *amqp091.Connection {
	t.Helper()
	c, err := amqp091.Dial("amqp://guest:guest@" + s.Addr + "/")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func openChannel(t *testing.T, c *amqp091.Connection) *amqp091.Channel {
	t.Helper()
	ch, err := c.Channel()
	if err != nil {
		t.Fatal(err)
	}
	return ch
}

func must[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func TestGoClientPublishConsumeGet(t *testing.T) {
	s := amqptest.Serve(t, frontendtest.New(), amqptest.Config{})
	ch := openChannel(t, dial(t, s))
	q := must[amqp091.Queue](t)(ch.QueueDeclare("", true, false, false, false, nil))
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	const messages = 5000
	var confirms []*amqp091.DeferredConfirmation
	for n := range messages {
		d := must[*amqp091.DeferredConfirmation](t)(ch.PublishWithDeferredConfirm("", q.Name, true, false, amqp091.Publishing{
			Body: fmt.Appendf(nil, "%d", n), Headers: amqp091.Table{"n": int32(n)},
		}))
		confirms = append(confirms, d)
	}
	for _, d := range confirms {
		if ok := must[bool](t)(d.WaitContext(t.Context())); !ok {
			t.Fatalf("publish %d was not confirmed", d.DeliveryTag)
		}
	}
	if err := ch.Qos(100, 0, false); err != nil {
		t.Fatal(err)
	}
	deliveries := must[<-chan amqp091.Delivery](t)(ch.Consume(q.Name, "me", false, false, false, false, nil))
	for n := range messages - 1 {
		d := <-deliveries
		if string(d.Body) != fmt.Sprint(n) || d.Headers["n"] != int32(n) || d.Redelivered {
			t.Fatalf("body = %q, headers = %v, want a first delivery of message %d", d.Body, d.Headers, n)
		}
		if n%10 == 9 {
			if err := d.Ack(true); err != nil {
				t.Fatal(err)
			}
		}
	}
	last := <-deliveries
	if err := ch.Cancel("me", false); err != nil {
		t.Fatal(err)
	}
	if err := last.Nack(false, true); err != nil {
		t.Fatal(err)
	}
	if d, ok, err := ch.Get(q.Name, true); err != nil || !ok || !d.Redelivered || string(d.Body) != fmt.Sprint(messages-1) {
		t.Fatalf("Get = %q, %v, %v; want the last message, redelivered", d.Body, ok, err)
	}
	if _, ok, err := ch.Get(q.Name, true); ok || err != nil {
		t.Fatalf("Get = %v, %v; want an empty queue", ok, err)
	}
}

func TestGoClientTransactions(t *testing.T) {
	s := amqptest.Serve(t, frontendtest.New(), amqptest.Config{})
	ch := openChannel(t, dial(t, s))
	q := must[amqp091.Queue](t)(ch.QueueDeclare("tx", true, false, false, false, nil))
	for _, err := range []error{
		ch.Tx(),
		ch.PublishWithContext(t.Context(), "", q.Name, false, false, amqp091.Publishing{Body: []byte("no")}),
		ch.TxRollback(),
		ch.PublishWithContext(t.Context(), "", q.Name, false, false, amqp091.Publishing{Body: []byte("yes")}),
		ch.TxCommit(),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	d, ok, err := ch.Get(q.Name, true)
	if err != nil || !ok || string(d.Body) != "yes" || d.MessageCount != 0 {
		t.Fatalf("Get = %q, %v, %v; want only the committed message", d.Body, ok, err)
	}
}

func TestGoClientErrorsAndReturns(t *testing.T) {
	s := amqptest.Serve(t, frontendtest.New(), amqptest.Config{})
	c := dial(t, s)
	ch := openChannel(t, c)
	returns := ch.NotifyReturn(make(chan amqp091.Return, 1))
	if err := ch.PublishWithContext(t.Context(), "", "nowhere", true, false, amqp091.Publishing{Body: []byte("x")}); err != nil {
		t.Fatal(err)
	}
	if r := <-returns; r.ReplyCode != 312 || string(r.Body) != "x" {
		t.Errorf("return = %+v, want code 312 with the body", r)
	}
	_, err := ch.QueueDeclarePassive("nowhere", false, false, false, false, nil)
	if e, ok := err.(*amqp091.Error); !ok || e.Code != 404 {
		t.Errorf("passive declare error = %v, want code 404", err)
	}
	closed := c.NotifyClose(make(chan *amqp091.Error, 1))
	ch = openChannel(t, c)
	const immediate = true
	if err := ch.PublishWithContext(t.Context(), "", "nowhere", false, immediate, amqp091.Publishing{}); err != nil {
		t.Fatal(err)
	}
	if e := <-closed; e == nil || e.Code != 540 {
		t.Errorf("close error = %v, want code 540", e)
	}
}

// The test mixes asynchronous and inline methods, so that the race detector checks the ownership of slots.
func TestConcurrentChannels(t *testing.T) {
	b := frontendtest.New()
	s := amqptest.Serve(t, b, amqptest.Config{})
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	var wg sync.WaitGroup
	for n := range 4 {
		c := dial(t, s)
		for k := range 8 {
			wg.Go(func() {
				if err := publishAndConsume(ctx, c, fmt.Sprintf("q%d-%d", n, k)); err != nil {
					t.Error(err)
				}
			})
		}
	}
	wg.Wait()
	testwait.For(t, "every consumer to end", func() bool { return s.Stats().Consumers == 0 })
}

// publishAndConsume publishes to its own queue and consumes, over several channels in turn.
func publishAndConsume(ctx context.Context, c *amqp091.Connection, queue string) error {
	for range 5 {
		ch, err := c.Channel()
		if err != nil {
			return err
		}
		if _, err := ch.QueueDeclare(queue, false, true, false, false, nil); err != nil {
			return err
		}
		if err := ch.Confirm(false); err != nil {
			return err
		}
		deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
		if err != nil {
			return err
		}
		var confirms []*amqp091.DeferredConfirmation
		for n := range 100 {
			d, err := ch.PublishWithDeferredConfirm("", queue, false, false, amqp091.Publishing{Body: fmt.Append(nil, n)})
			if err != nil {
				return err
			}
			confirms = append(confirms, d)
		}
		for n := range 100 {
			select {
			case d := <-deliveries:
				if string(d.Body) != fmt.Sprint(n) {
					return fmt.Errorf("%s: body = %q, want %d", queue, d.Body, n)
				}
				if err := d.Ack(false); err != nil {
					return err
				}
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		for _, d := range confirms {
			if ok, err := d.WaitContext(ctx); !ok || err != nil {
				return fmt.Errorf("%s: confirmed = %v, err = %v", queue, ok, err)
			}
		}
		if err := ch.Close(); err != nil {
			return err
		}
	}
	return nil
}
