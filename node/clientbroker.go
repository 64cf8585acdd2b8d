package node

import (
	"context"

	"warren/auth"
	"warren/broker"
	"warren/broker/session"
	"warren/frontend"
	"warren/fsm/meta"
	"warren/mq"
)

// clientBroker adapts the broker to package frontend.
type clientBroker struct {
	*broker.Broker
	logins *auth.Guard
}

// Login authenticates a client with the configured backends.
func (b clientBroker) Login(ctx context.Context, c mq.Credentials) (mq.User, error) {
	user, err := b.logins.Login(ctx, c)
	if err == nil {
		return user, nil
	}
	// A new standby lacks the primary's users, and many clients try no other address after a wrong password.
	if v := b.View(); v.Site().Role == meta.SiteStandby && v.Site().Round == 0 {
		return user, v.PassiveError()
	}
	return user, err
}

// The AMQP server looks for these methods at run time.
var _ frontend.DirectSession = (*session.Session)(nil)

// Open opens the session of a client connection.
func (b clientBroker) Open(ctx context.Context, user mq.User, vhost string, onForcedClose func(*mq.Error)) (frontend.BrokerSession, error) {
	s, err := b.Broker.Open(ctx, user, vhost, onForcedClose)
	if err != nil {
		return nil, err
	}
	return s, nil
}
