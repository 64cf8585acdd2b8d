package amqp

import (
	"warren/amqp/wire"
	"warren/mq"
)

func (s *slot) exchangeDeclare(m *wire.ExchangeDeclare) error {
	return s.changeTopology(exchangeDeclareOp(m), s.replyUnlessNoWait(m.NoWait, &wire.ExchangeDeclareOk{}))
}

func exchangeDeclareOp(m *wire.ExchangeDeclare) mq.ExchangeDeclare {
	return mq.ExchangeDeclare{
		Name: stripNewlines(m.Exchange), Type: m.Type,
		Passive: m.Passive, Durable: m.Durable, AutoDelete: m.AutoDelete, Internal: m.Internal,
		Args: m.Arguments,
	}
}

func (s *slot) exchangeDelete(m *wire.ExchangeDelete) error {
	return s.changeTopology(mq.ExchangeDelete{Name: stripNewlines(m.Exchange), IfUnused: m.IfUnused},
		s.replyUnlessNoWait(m.NoWait, &wire.ExchangeDeleteOk{}))
}

func (s *slot) exchangeBind(m *wire.ExchangeBind) error {
	return s.changeTopology(exchangeBindOp(m), s.replyUnlessNoWait(m.NoWait, &wire.ExchangeBindOk{}))
}

func exchangeBindOp(m *wire.ExchangeBind) mq.ExchangeBind {
	return mq.ExchangeBind{Destination: stripNewlines(m.Destination), Source: stripNewlines(m.Source), RoutingKey: m.RoutingKey, Args: m.Arguments}
}

func (s *slot) exchangeUnbind(m *wire.ExchangeUnbind) error {
	return s.changeTopology(mq.ExchangeUnbind{
		Destination: stripNewlines(m.Destination), Source: stripNewlines(m.Source), RoutingKey: m.RoutingKey, Args: m.Arguments,
	}, s.replyUnlessNoWait(m.NoWait, &wire.ExchangeUnbindOk{}))
}
