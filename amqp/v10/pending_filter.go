package v10

import (
	"warren/amqp/v10/wire"
	"warren/frontend"
)

type (
	transactionState struct{}
	transactionTable struct{}
)

func (*transactionState) fillState(*frontend.ChannelState) {}

func (*connection) countTransfer(*wire.State, int) {}

func attachCoordinator(*link, *wire.Attach) (linkHandler, error) {
	return nil, wire.Errorf(wire.NotImplemented, "transactions are not supported")
}
