package amqp_test

import (
	"context"
	"slices"
	"testing"

	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/internal/testwait"
	"warren/mq"
)

// lateDeliveryBroker delivers one more message to a consumer while it is being paused.
type lateDeliveryBroker struct{ *frontendtest.Broker }

type lateDeliverySession struct{ frontend.BrokerSession }

func (b lateDeliveryBroker) Open(ctx context.Context, u mq.User, vhost string, forceClose func(*mq.Error)) (frontend.BrokerSession, error) {
	s, err := b.Broker.Open(ctx, u, vhost, forceClose)
	return lateDeliverySession{s}, err
}

func (s lateDeliverySession) Pause(ctx context.Context, ids ...mq.ConsumerID) error {
	if _, err := s.Publish(ctx, &mq.Publish{Content: mq.NewContent("", "q", []byte{0, 0}, 0), ExpirationMs: -1}); err != nil {
		return err
	}
	return s.BrokerSession.Pause(ctx, ids...)
}

// The delivery must be requeued as a redelivery: other consumers may have received later messages, and rely
// on first deliveries being in order.
func TestInFlightDeliveryRequeuedOnConnectionClose(t *testing.T) {
	b := frontendtest.New()
	c := amqptest.Pipe(t, lateDeliveryBroker{b}, amqptest.Config{}).Open(1)
	c.Declare(1, "q")
	consume(c, wire.BasicConsume{})
	c.Conn.Close()
	testwait.For(t, "the session to end", func() bool { return b.Sessions() == 0 })
	if got := b.Settled(); !slices.Equal(got, []mq.Verdict{mq.Requeue}) {
		t.Errorf("the verdicts are %v, want one requeue", got)
	}
}
