package v10

import (
	"warren/amqp/v10/wire"
	"warren/frontend"
)

type (
	publishingState struct{}
	managementState struct{}
)

func (*publishingState) fillState(*frontend.ChannelState) {}

func attachPublisher(*link, *wire.Attach) (linkHandler, error) {
	return nil, wire.Errorf(wire.NotImplemented, "publishing is not supported")
}

func attachManagement(*link, *wire.Attach) (linkHandler, error) {
	return nil, wire.Errorf(wire.NotImplemented, "the management node is not supported")
}
