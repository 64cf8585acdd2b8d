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
	forced func(*mq.Error)
}

func (b closeOnConsumeBroker) Open(ctx context.Context, u mq.User, vhost string, forced func(*mq.Error)) (frontend.BrokerSession, error) {
	s, err := b.Broker.Open(ctx, u, vhost, forced)
	return closeOnConsumeSession{s, forced}, err
}

func (s closeOnConsumeSession) Consume(ctx context.Context, spec mq.ConsumeSpec, to mq.Sink) (mq.ConsumerID, error) {
	if _, err := s.Publish(ctx, &mq.Publish{Content: mq.NewContent("", "q", []byte{0, 0}, 0), ExpirationMs: -1}); err != nil {
		return 0, err
	}
	s.forced(mq.Errorf(mq.ConnectionForced, "the node is drained"))
	return s.BrokerSession.Consume(ctx, spec, to)
}

func TestNoAckConsumerStartedDuringCloseReceivesMessages(t *testing.T) {
	c := amqptest.Pipe(t, closeOnConsumeBroker{frontendtest.New()}, amqptest.Config{}).Open(1)
	c.Declare(1, "q")
	consume(c, wire.BasicConsume{NoAck: true})
	amqptest.ExpectContent[wire.BasicDeliver](c)
	c.ExpectClose(0, mq.ConnectionForced)
}
