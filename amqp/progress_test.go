package amqp_test

import (
	"context"
	"testing"
	"time"

	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/internal/progress"
	"warren/mq"
)

func TestCloseWaitsWhilePublishesMakeProgress(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		const count = 60
		b := frontendtest.New()
		b.PostponePublishes = true
		b.BeforeCall = func(ctx context.Context, call string) error {
			if call == "publish" {
				<-time.After(time.Second)
			}
			return ctx.Err()
		}
		c := amqptest.Pipe(t, b, amqptest.Config{Frontend: frontend.Config{CloseTimeout: time.Second}}).Open(1)
		c.Declare(1, "q")
		for range count {
			publish(c, "q", "m")
		}
		c.Send(0, &wire.ConnectionClose{ReplyCode: 200})
		<-time.After((count + 1) * time.Second)
		if got := b.Ready("q"); got != count {
			t.Errorf("the queue has %d messages, want %d", got, count)
		}
		amqptest.Expect[wire.ConnectionCloseOk](c)
	})
}

func TestRequestWaitsWhileBrokerReportsProgress(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		b := frontendtest.New()
		b.BeforeCall = func(ctx context.Context, _ string) error {
			for range 5 {
				<-time.After(10 * time.Millisecond)
				progress.Report(ctx)
			}
			return ctx.Err()
		}
		c := amqptest.Pipe(t, b, amqptest.Config{Frontend: frontend.Config{SlowTimeout: 20 * time.Millisecond}}).Open(1)
		c.Declare(1, "q")
	})
}

func TestCommitWaitsWhileMessagesAreBeingConfirmed(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		const count = 35
		b := frontendtest.New()
		b.HoldConfirms()
		c := amqptest.Pipe(t, b, amqptest.Config{Frontend: frontend.Config{SlowTimeout: 15 * time.Second}}).Open(1)
		c.Declare(1, "q")
		c.Send(1, &wire.TxSelect{})
		amqptest.Expect[wire.TxSelectOk](c)
		for range count {
			publish(c, "q", "m")
		}
		c.Send(1, &wire.TxCommit{})
		for range count {
			<-time.After(time.Second)
			b.Decide(0, mq.Confirmed)
		}
		amqptest.Expect[wire.TxCommitOk](c)
	})
}
