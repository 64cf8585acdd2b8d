package amqp_test

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"warren/amqp/amqptest"
	"warren/amqp/wire"
	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/mq"
)

// batchingBroker counts the operations that its sessions received since the last Flush.
type batchingBroker struct {
	*frontendtest.Broker
	unflushed atomic.Int64 // publishes and settlements
}

type batchingSession struct {
	frontend.BrokerSession
	b *batchingBroker
}

func (b *batchingBroker) Open(ctx context.Context, u mq.User, vhost string, forceClose func(*mq.Error)) (frontend.BrokerSession, error) {
	s, err := b.Broker.Open(ctx, u, vhost, forceClose)
	return &batchingSession{s, b}, err
}

func (s *batchingSession) Publish(ctx context.Context, p *mq.Publish) (mq.Outcome, error) {
	defer s.b.unflushed.Add(1)
	return s.BrokerSession.Publish(ctx, p)
}

func (s *batchingSession) TryPublish(ctx context.Context, p *mq.Publish) (mq.Outcome, error) {
	defer s.b.unflushed.Add(1)
	return s.BrokerSession.TryPublish(ctx, p)
}

func (s *batchingSession) Settle(ctx context.Context, t mq.Settlement) error {
	defer s.b.unflushed.Add(1)
	return s.BrokerSession.Settle(ctx, t)
}

func (s *batchingSession) Flush() {
	s.b.unflushed.Store(0)
	s.BrokerSession.Flush()
}

func TestReaderFlushesBeforeBlocking(t *testing.T) {
	flow := wire.AppendMethod(nil, 1, &wire.ChannelFlow{Active: true})
	ack := wire.AppendMethod(nil, 2, &wire.BasicAck{DeliveryTag: 1})
	message := wire.AppendMethod(nil, 2, &wire.BasicPublish{RoutingKey: []byte("q")})
	message = wire.AppendHeader(message, 2, 60, 0, nil)
	for name, blockReader := range map[string]func(b *frontendtest.Broker, c *amqptest.Client) (unblock func()){
		"alarm": func(b *frontendtest.Broker, c *amqptest.Client) func() {
			cleared := make(chan struct{})
			b.Alarm = func(waits func(string)) { waits("low on disk"); <-cleared }
			c.Write(append(ack, message...))
			amqptest.Expect[wire.ConnectionBlocked](c)
			return func() { close(cleared) }
		},
		"full backlog": func(b *frontendtest.Broker, c *amqptest.Client) func() {
			entered, release := blockCalls(b, "change")
			c.Send(1, &wire.QueueDeclare{Queue: "q"})
			<-entered
			c.Write(bytes.Repeat(flow, 1024))
			c.Write(bytes.Join([][]byte{ack, message, flow}, nil))
			return release
		},
		"full write queue": func(_ *frontendtest.Broker, c *amqptest.Client) func() {
			c.Write(flow)
			synctest.Wait() // the writer is blocked on the reply
			c.Write(bytes.Repeat(flow, 8192))
			c.Write(bytes.Join([][]byte{ack, message, flow, flow}, nil))
			return func() { c.Conn.Close() }
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				b := &batchingBroker{Broker: frontendtest.New()}
				c := amqptest.Pipe(t, b, amqptest.Config{}).Open(2)
				c.Declare(1, "q")
				publish(c, "q", "m")
				synctest.Wait() // there is no ordering between channels
				c.Send(2, &wire.BasicGet{Queue: "q"})
				amqptest.Expect[wire.BasicGetOk](c)
				synctest.Wait() // the reader owns the slot again
				unblock := blockReader(b.Broker, c)
				defer unblock()
				synctest.Wait()
				if settled, unflushed := len(b.Settled()), b.unflushed.Load(); settled != 1 || unflushed != 0 {
					t.Errorf("settled = %d, unflushed = %d, want 1 and 0", settled, unflushed)
				}
			})
		})
	}
}
