package v10

import (
	"warren/amqp/v10/wire"
	"warren/frontend"
	"warren/mq"
)

type (
	transactionState struct{}
	transactionTable struct{}
)

func (*transactionState) fillState(*frontend.ChannelState) {}

func (*connection) countTransfer(*wire.State, int) {}

func applyFilters(source *wire.Source, _ *mq.ConsumeSpec) error {
	if hasPairs(source.Filter) {
		return wire.Errorf(wire.NotImplemented, "filters are not supported")
	}
	return nil
}

func attachCoordinator(*link, *wire.Attach) (linkHandler, error) {
	return nil, wire.Errorf(wire.NotImplemented, "transactions are not supported")
}
