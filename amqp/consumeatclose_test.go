package amqp_test

import (
	"context"
	"testing"

	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/mq"
)

// closeOnConsumeBroker closes a connection while its consumer is being attached.
type closeOnConsumeBroker struct{ *frontendtest.Broker }

type closeOnConsumeSession struct {
	frontend.BrokerSession
	forceClose func(*mq.Error)
}

func (b closeOnConsumeBroker) Open(ctx context.Context, u mq.User, vhost string, forceClose func(*mq.Error)) (frontend.BrokerSession, error) {
	s, err := b.Broker.Open(ctx, u, vhost, forceClose)
	return closeOnConsumeSession{s, forceClose}, err
}

func (s closeOnConsumeSession) Consume(ctx context.Context, spec mq.ConsumeSpec, sink mq.Sink) (mq.ConsumerID, error) {
	if _, err := s.Publish(ctx, &mq.Publish{Content: mq.NewContent("", "q", []byte{0, 0}, 0), ExpirationMs: -1}); err != nil {
		return 0, err
	}
	s.forceClose(mq.Errorf(mq.ConnectionForced, "the node is drained"))
	return s.BrokerSession.Consume(ctx, spec, sink)
}

func TestNoAckConsumerStartedDuringCloseReceivesMessages(t *testing.T) {
	c := amqptest.Pipe(t, closeOnConsumeBroker{frontendtest.New()}, amqptest.Config{}).Open(1)
	c.Declare(1, "q")
	consume(c, wire.BasicConsume{NoAck: true})
	amqptest.ExpectContent[wire.BasicDeliver](c)
	c.ExpectClose(0, mq.ConnectionForced)
}
