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

// drainOnOpenBroker drains the server while a client opens its session.
type drainOnOpenBroker struct {
	*frontendtest.Broker
	server *amqptest.Server
}

func (b *drainOnOpenBroker) Open(ctx context.Context, user mq.User, vhost string, forceClose func(*mq.Error)) (frontend.BrokerSession, error) {
	b.server.Drain("connect to another node")
	return b.Broker.Open(ctx, user, vhost, forceClose)
}

func TestDrainDuringHandshakeClosesAfterOpenOk(t *testing.T) {
	b := &drainOnOpenBroker{Broker: frontendtest.New()}
	b.server = amqptest.Serve(t, b, amqptest.Config{})
	c := b.server.Dial(t)
	c.Start("guest", "guest")
	c.Send(0, &wire.ConnectionTuneOk{})
	c.Send(0, &wire.ConnectionOpen{VirtualHost: "/"})
	amqptest.Expect[wire.ConnectionOpenOk](c)
	if m := amqptest.Expect[wire.ConnectionClose](c); m.ReplyCode != mq.ConnectionForced {
		t.Errorf("close = %+v, want CONNECTION_FORCED", m)
	}
	if got := b.server.Dial(t).ReadAll(); len(got) > 0 {
		t.Errorf("next client received %q, want nothing", got)
	}
}
