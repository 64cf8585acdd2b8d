package amqp_test

import (
	"context"
	"sync/atomic"
	"testing"

	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend/frontendtest"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/basic"
)

// §1.9 (tx): nothing is published before the commit, and commit-ok waits for all outcomes.
func TestCommitWaitsForEveryPublish(t *testing.T) {
	b := frontendtest.New()
	c := amqptest.Pipe(t, b, amqptest.Config{}).Open(2)
	c.Declare(1, "q")
	c.Send(1, &wire.TxSelect{})
	amqptest.Expect[wire.TxSelectOk](c)
	b.HoldConfirms()
	publish(c, "q", "a")
	publish(c, "q", "b")
	c.ExpectNothing(2)
	if n := b.Ready("q"); n != 0 {
		t.Errorf("ready = %d before the commit, want 0", n)
	}
	c.Send(1, &wire.TxCommit{})
	testwait.For(t, "both publishes to reach the broker", func() bool { return b.HeldConfirmCount() == 2 })
	b.Decide(0, mq.Confirmed)
	c.ExpectNothing(2)
	b.Decide(0, mq.Confirmed)
	amqptest.Expect[wire.TxCommitOk](c)
}

func TestCommitHasNoDeadlineDuringAlarm(t *testing.T) {
	b := frontendtest.New()
	var hasDeadline atomic.Bool
	b.BeforeCall = func(ctx context.Context, call string) error {
		if _, ok := ctx.Deadline(); ok && call == "publish" {
			hasDeadline.Store(true)
		}
		return nil
	}
	resume := make(chan struct{})
	b.Alarm = func(waits func(string)) { waits("low on disk"); <-resume }
	s := amqptest.Serve(t, b, amqptest.Config{})
	c := s.Dial(t).Open(1)
	c.Declare(1, "q")
	c.Send(1, &wire.TxSelect{})
	amqptest.Expect[wire.TxSelectOk](c)
	publish(c, "q", "a")
	publish(c, "q", "b")
	c.Send(1, &wire.TxCommit{})
	for range 2 {
		amqptest.Expect[wire.ConnectionBlocked](c)
		resume <- struct{}{}
		amqptest.Expect[wire.ConnectionUnblocked](c)
	}
	amqptest.Expect[wire.TxCommitOk](c)
	if hasDeadline.Load() {
		t.Error("a publish of the commit has a deadline")
	}
	if n := b.Ready("q"); n != 2 {
		t.Errorf("ready = %d, want 2", n)
	}
}

func TestPartialCommitFails(t *testing.T) {
	for _, outcome := range []mq.Outcome{mq.Rejected, mq.Refused} {
		b := frontendtest.New()
		c := amqptest.Pipe(t, b, amqptest.Config{}).Open(1)
		c.Declare(1, "q")
		c.Send(1, &wire.TxSelect{})
		amqptest.Expect[wire.TxSelectOk](c)
		b.HoldConfirms()
		publish(c, "q", "a")
		c.Send(1, &wire.TxCommit{})
		testwait.For(t, "the publish to reach the broker", func() bool { return b.HeldConfirmCount() == 1 })
		b.Decide(0, outcome)
		if closed := c.ExpectClose(1, mq.PreconditionFailed); closed.ReplyText != "PRECONDITION_FAILED - partial tx completion" {
			t.Errorf("reply text = %q, want partial tx completion", closed.ReplyText)
		}
	}
}

func TestFailedCommitRequeuesAckedDeliveries(t *testing.T) {
	b := frontendtest.New()
	c := amqptest.Pipe(t, b, amqptest.Config{}).Open(1)
	c.Declare(1, "in")
	c.Declare(1, "out")
	publish(c, "in", "order")
	c.Send(1, &wire.TxSelect{})
	amqptest.Expect[wire.TxSelectOk](c)
	c.Send(1, &wire.BasicGet{Queue: "in"})
	got := amqptest.Expect[wire.BasicGetOk](c)
	b.HoldConfirms()
	publish(c, "out", "invoice")
	c.Send(1, &wire.BasicAck{DeliveryTag: got.DeliveryTag})
	c.Send(1, &wire.TxCommit{})
	testwait.For(t, "the publish to reach the broker", func() bool { return b.HeldConfirmCount() > 0 })
	b.Decide(0, mq.Rejected)
	c.ExpectClose(1, mq.PreconditionFailed)
	testwait.For(t, "the delivery to be requeued", func() bool { return b.Ready("in") == 1 })
}

// §1.9.2.5 (tx): a rollback discards publishes and settlements. Acknowledged messages become unacknowledged
// again and are not redelivered.
func TestRollbackDiscardsPublishesAndAcks(t *testing.T) {
	b := frontendtest.New()
	c := amqptest.Pipe(t, b, amqptest.Config{}).Open(1)
	c.Declare(1, "q")
	publish(c, "q", "a")
	c.Send(1, &wire.TxSelect{})
	amqptest.Expect[wire.TxSelectOk](c)
	c.Send(1, &wire.BasicGet{Queue: "q"})
	got := amqptest.Expect[wire.BasicGetOk](c)
	c.Send(1, &wire.BasicAck{DeliveryTag: got.DeliveryTag})
	publish(c, "q", "b")
	c.Send(1, &wire.TxRollback{})
	amqptest.Expect[wire.TxRollbackOk](c)
	if n := b.Ready("q"); n != 0 || len(b.Settled()) != 0 {
		t.Errorf("after the rollback: ready = %d, verdicts = %v; want none", n, b.Settled())
	}
	c.Send(1, &wire.BasicAck{DeliveryTag: got.DeliveryTag}) // this ack is committed
	c.Send(1, &wire.TxCommit{})
	amqptest.Expect[wire.TxCommitOk](c)
	if got := b.Settled(); len(got) != 1 || got[0] != mq.Ack {
		t.Errorf("verdicts = %v, want one ack", got)
	}
}

// As in RabbitMQ, a transactional publish is validated and routed immediately. The error also discards the
// transaction's earlier publishes.
func TestInvalidTxPublishFailsImmediately(t *testing.T) {
	for _, bad := range []struct {
		exchange string
		p        basic.Properties
		code     mq.Code
	}{
		{"missing", basic.Properties{}, mq.NotFound},
		{"", basic.Properties{Present: basic.HasExpiration, Expiration: "soon"}, mq.PreconditionFailed},
	} {
		b := frontendtest.New()
		c := amqptest.Pipe(t, b, amqptest.Config{}).Open(2)
		c.Declare(1, "q")
		c.Send(1, &wire.TxSelect{})
		amqptest.Expect[wire.TxSelectOk](c)
		publish(c, "q", "good")
		c.Publish(1, wire.BasicPublish{Exchange: []byte(bad.exchange), RoutingKey: []byte("q")}, bad.p, "bad")
		c.ExpectClose(1, bad.code)
		c.Send(2, &wire.QueueDeclare{Queue: "q", Passive: true})
		if got := amqptest.Expect[wire.QueueDeclareOk](c); got.MessageCount != 0 {
			t.Errorf("queue has %d messages from the failed transaction, want 0", got.MessageCount)
		}
	}
}
