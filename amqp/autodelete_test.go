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

// autoDeleteBroker deletes a queue when its consumer is cancelled, and calls the sink's Cancelled before
// Cancel returns.
type autoDeleteBroker struct{ *frontendtest.Broker }

type autoDeleteSession struct {
	frontend.BrokerSession
	sinks map[mq.ConsumerID]mq.Sink
}

func (b autoDeleteBroker) Open(ctx context.Context, user mq.User, vhost string, forceClose func(*mq.Error)) (frontend.BrokerSession, error) {
	s, err := b.Broker.Open(ctx, user, vhost, forceClose)
	return autoDeleteSession{s, map[mq.ConsumerID]mq.Sink{}}, err
}

func (s autoDeleteSession) Consume(ctx context.Context, spec mq.ConsumeSpec, sink mq.Sink) (mq.ConsumerID, error) {
	id, err := s.BrokerSession.Consume(ctx, spec, sink)
	s.sinks[id] = sink
	return id, err
}

func (s autoDeleteSession) Cancel(ctx context.Context, id mq.ConsumerID) error {
	s.sinks[id].Cancelled(mq.Errorf(mq.NotFound, "the queue is gone"))
	return s.BrokerSession.Cancel(ctx, id)
}

// Change cancels all sinks before a queue deletion returns.
func (s autoDeleteSession) Change(ctx context.Context, op mq.Op) (mq.Reply, error) {
	if _, isDelete := op.(mq.QueueDelete); isDelete {
		for _, sink := range s.sinks {
			sink.Cancelled(mq.Errorf(mq.NotFound, "the queue is gone"))
		}
	}
	return s.BrokerSession.Change(ctx, op)
}

// Clients such as py-amqp treat a basic.cancel before their cancel-ok as a failure.
func TestClientCancelSuppressesServerCancel(t *testing.T) {
	c := amqptest.Pipe(t, autoDeleteBroker{frontendtest.New()}, amqptest.Config{}).Open(1)
	c.Declare(1, "q")
	consume(c, wire.BasicConsume{ConsumerTag: "t"})
	c.Send(1, &wire.BasicCancel{ConsumerTag: "t"})
	amqptest.Expect[wire.BasicCancelOk](c)
	consume(c, wire.BasicConsume{ConsumerTag: "t"}) // the tag is free again
	c.Send(1, &wire.ChannelClose{})
	amqptest.Expect[wire.ChannelCloseOk](c)
}

// As in RabbitMQ, delete-ok comes first. Otherwise py-amqp and php-amqplib would raise the error for
// basic.cancel from the delete call.
func TestDeleteOkPrecedesConsumerCancel(t *testing.T) {
	c := amqptest.Pipe(t, autoDeleteBroker{frontendtest.New()}, amqptest.Config{}).Open(1)
	c.Declare(1, "q")
	consume(c, wire.BasicConsume{ConsumerTag: "t"})
	c.Send(1, &wire.QueueDelete{Queue: "q"})
	amqptest.Expect[wire.QueueDeleteOk](c)
	if got := amqptest.Expect[wire.BasicCancel](c); got.ConsumerTag != "t" || !got.NoWait {
		t.Errorf("basic.cancel = %+v, want tag t with no-wait", got)
	}
	c.Declare(1, "q")
	consume(c, wire.BasicConsume{ConsumerTag: "t"}) // the tag is free again
	c.Send(1, &wire.QueueDelete{Queue: "q", NoWait: true})
	amqptest.Expect[wire.BasicCancel](c)
}
