package node

import (
	"context"

	"warren/auth"
	"warren/broker"
	"warren/frontend"
	"warren/mq"
)

// clientBroker adapts the broker to package frontend.
type clientBroker struct {
	*broker.Broker
	logins *auth.Guard
}

// Login authenticates a client with the configured backends.
func (b clientBroker) Login(ctx context.Context, c mq.Credentials) (mq.User, error) {
	return b.logins.Login(ctx, c)
}

// Open opens the session of a client connection.
func (b clientBroker) Open(ctx context.Context, user mq.User, vhost string, onForcedClose func(*mq.Error)) (frontend.BrokerSession, error) {
	s, err := b.Broker.Open(ctx, user, vhost, onForcedClose)
	if err != nil {
		return nil, err
	}
	return s, nil
}
