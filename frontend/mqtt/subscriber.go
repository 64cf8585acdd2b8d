package mqtt

import (
	"context"

	"warren/frontend"
	"warren/frontend/mqtt/wire"
)

// subscriber is the state of a connection's subscriptions and deliveries.
type subscriber struct{}

// deliverySource identifies where an outgoing message came from.
type deliverySource struct{}

var errNoSubscriptions = wire.Errorf(wire.ImplementationSpecificError, "subscriptions are not available")

func (c *connection) openSubscriber(_ context.Context, sessionPresent bool) (present bool, err error) {
	return sessionPresent, nil
}

func (c *connection) handleSubscribe(*wire.Subscribe) error         { return errNoSubscriptions }
func (c *connection) handleUnsubscribe(*wire.Unsubscribe) error     { return errNoSubscriptions }
func (c *connection) handleDeliveryAck(*wire.Ack) error             { return errNoSubscriptions }
func (c *connection) recheckSubscriptions() error                   { return nil }
func (c *connection) flushSubscriber()                              {}
func (c *connection) closeSubscriber()                              {}
func (c *connection) deliveryEncoded(*frontend.Writer, *outgoing)   {}
func (s *subscriber) hasNoLocal() bool                              { return false }
func (s *subscriber) fillChannelState(state *frontend.ChannelState) {}
