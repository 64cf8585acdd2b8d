package v10

import (
	"warren/amqp/v10/wire"
	"warren/frontend"
)

type deliveryState struct{}

func (*deliveryState) fillState(*frontend.ChannelState) {}

func attachConsumer(*link, *wire.Attach) (linkHandler, error) {
	return nil, wire.Errorf(wire.NotImplemented, "consuming is not supported")
}

func (*session) handleDisposition(*wire.Disposition) error { return nil }
