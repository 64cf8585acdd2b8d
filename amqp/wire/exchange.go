package wire

import (
	"warren/mq"
	"warren/mq/fieldtable"
)

// ExchangeDeclare creates or verifies an exchange.
type ExchangeDeclare struct {
	Exchange, Type                                 string
	Passive, Durable, AutoDelete, Internal, NoWait bool
	Arguments                                      mq.Table
}

func (ExchangeDeclare) ID() (class, method uint16) { return 40, 10 }

func (m *ExchangeDeclare) decode(d *decoder) {
	d.skip(2) // reserved
	m.Exchange = d.shortstr()
	m.Type = d.shortstr()
	d.bits(&m.Passive, &m.Durable, &m.AutoDelete, &m.Internal, &m.NoWait)
	m.Arguments = d.table()
}

func (m ExchangeDeclare) append(dst []byte) []byte {
	dst = append(dst, 0, 0) // reserved
	dst = appendShortstr(dst, m.Exchange)
	dst = appendShortstr(dst, m.Type)
	dst = appendBits(dst, m.Passive, m.Durable, m.AutoDelete, m.Internal, m.NoWait)
	return fieldtable.Append(dst, m.Arguments)
}

// ExchangeDeclareOk is the response to exchange.declare.
type ExchangeDeclareOk struct{ noArguments }

func (ExchangeDeclareOk) ID() (class, method uint16) { return 40, 11 }

// ExchangeDelete deletes an exchange.
type ExchangeDelete struct {
	Exchange         string
	IfUnused, NoWait bool
}

func (ExchangeDelete) ID() (class, method uint16) { return 40, 20 }

func (m *ExchangeDelete) decode(d *decoder) {
	d.skip(2) // reserved
	m.Exchange = d.shortstr()
	d.bits(&m.IfUnused, &m.NoWait)
}

func (m ExchangeDelete) append(dst []byte) []byte {
	dst = append(dst, 0, 0) // reserved
	dst = appendShortstr(dst, m.Exchange)
	return appendBits(dst, m.IfUnused, m.NoWait)
}

// ExchangeDeleteOk is the response to exchange.delete.
type ExchangeDeleteOk struct{ noArguments }

func (ExchangeDeleteOk) ID() (class, method uint16) { return 40, 21 }

// ExchangeBind binds one exchange to another (RabbitMQ).
type ExchangeBind struct {
	Destination, Source, RoutingKey string
	NoWait                          bool
	Arguments                       mq.Table
}

func (ExchangeBind) ID() (class, method uint16) { return 40, 30 }

func (m *ExchangeBind) decode(d *decoder) {
	d.skip(2) // reserved
	m.Destination = d.shortstr()
	m.Source = d.shortstr()
	m.RoutingKey = d.shortstr()
	d.bits(&m.NoWait)
	m.Arguments = d.table()
}

func (m ExchangeBind) append(dst []byte) []byte {
	dst = append(dst, 0, 0) // reserved
	dst = appendShortstr(dst, m.Destination)
	dst = appendShortstr(dst, m.Source)
	dst = appendShortstr(dst, m.RoutingKey)
	dst = appendBits(dst, m.NoWait)
	return fieldtable.Append(dst, m.Arguments)
}

// ExchangeBindOk is the response to exchange.bind (RabbitMQ).
type ExchangeBindOk struct{ noArguments }

func (ExchangeBindOk) ID() (class, method uint16) { return 40, 31 }

// ExchangeUnbind undoes exchange.bind (RabbitMQ).
type ExchangeUnbind ExchangeBind

func (ExchangeUnbind) ID() (class, method uint16) { return 40, 40 }

func (m *ExchangeUnbind) decode(d *decoder) { (*ExchangeBind)(m).decode(d) }

func (m ExchangeUnbind) append(dst []byte) []byte { return ExchangeBind(m).append(dst) }

// ExchangeUnbindOk is the response to exchange.unbind (RabbitMQ); its id is 51, not 41.
type ExchangeUnbindOk struct{ noArguments }

func (ExchangeUnbindOk) ID() (class, method uint16) { return 40, 51 }
