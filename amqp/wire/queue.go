package wire

import (
	"warren/mq"
	"warren/mq/fieldtable"
)

// QueueDeclare creates or verifies a queue.
type QueueDeclare struct {
	Queue                                           string
	Passive, Durable, Exclusive, AutoDelete, NoWait bool
	Arguments                                       mq.Table
}

func (QueueDeclare) ID() (class, method uint16) { return 50, 10 }

func (m *QueueDeclare) decode(d *decoder) {
	d.skip(2) // reserved
	m.Queue = d.shortstr()
	d.bits(&m.Passive, &m.Durable, &m.Exclusive, &m.AutoDelete, &m.NoWait)
	m.Arguments = d.table()
}

func (m QueueDeclare) append(dst []byte) []byte {
	dst = append(dst, 0, 0) // reserved
	dst = appendShortstr(dst, m.Queue)
	dst = appendBits(dst, m.Passive, m.Durable, m.Exclusive, m.AutoDelete, m.NoWait)
	return fieldtable.Append(dst, m.Arguments)
}

// QueueDeclareOk is the response to queue.declare.
type QueueDeclareOk struct {
	Queue                       string
	MessageCount, ConsumerCount uint32
}

func (QueueDeclareOk) ID() (class, method uint16) { return 50, 11 }

func (m *QueueDeclareOk) decode(d *decoder) {
	m.Queue = d.shortstr()
	m.MessageCount = d.long()
	m.ConsumerCount = d.long()
}

func (m QueueDeclareOk) append(dst []byte) []byte {
	dst = appendShortstr(dst, m.Queue)
	dst = appendLong(dst, m.MessageCount)
	return appendLong(dst, m.ConsumerCount)
}

// QueueBind binds a queue to an exchange.
type QueueBind struct {
	Queue, Exchange, RoutingKey string
	NoWait                      bool
	Arguments                   mq.Table
}

func (QueueBind) ID() (class, method uint16) { return 50, 20 }

func (m *QueueBind) decode(d *decoder) {
	d.skip(2) // reserved
	m.Queue = d.shortstr()
	m.Exchange = d.shortstr()
	m.RoutingKey = d.shortstr()
	d.bits(&m.NoWait)
	m.Arguments = d.table()
}

func (m QueueBind) append(dst []byte) []byte {
	dst = append(dst, 0, 0) // reserved
	dst = appendShortstr(dst, m.Queue)
	dst = appendShortstr(dst, m.Exchange)
	dst = appendShortstr(dst, m.RoutingKey)
	dst = appendBits(dst, m.NoWait)
	return fieldtable.Append(dst, m.Arguments)
}

// QueueBindOk is the response to queue.bind.
type QueueBindOk struct{ noArguments }

func (QueueBindOk) ID() (class, method uint16) { return 50, 21 }

// QueuePurge removes the ready messages of a queue.
type QueuePurge struct {
	Queue  string
	NoWait bool
}

func (QueuePurge) ID() (class, method uint16) { return 50, 30 }

func (m *QueuePurge) decode(d *decoder) {
	d.skip(2) // reserved
	m.Queue = d.shortstr()
	d.bits(&m.NoWait)
}

func (m QueuePurge) append(dst []byte) []byte {
	dst = append(dst, 0, 0) // reserved
	dst = appendShortstr(dst, m.Queue)
	return appendBits(dst, m.NoWait)
}

// QueuePurgeOk is the response to queue.purge.
type QueuePurgeOk struct {
	MessageCount uint32
}

func (QueuePurgeOk) ID() (class, method uint16) { return 50, 31 }

func (m *QueuePurgeOk) decode(d *decoder) {
	m.MessageCount = d.long()
}

func (m QueuePurgeOk) append(dst []byte) []byte {
	return appendLong(dst, m.MessageCount)
}

// QueueDelete deletes a queue.
type QueueDelete struct {
	Queue                     string
	IfUnused, IfEmpty, NoWait bool
}

func (QueueDelete) ID() (class, method uint16) { return 50, 40 }

func (m *QueueDelete) decode(d *decoder) {
	d.skip(2) // reserved
	m.Queue = d.shortstr()
	d.bits(&m.IfUnused, &m.IfEmpty, &m.NoWait)
}

func (m QueueDelete) append(dst []byte) []byte {
	dst = append(dst, 0, 0) // reserved
	dst = appendShortstr(dst, m.Queue)
	return appendBits(dst, m.IfUnused, m.IfEmpty, m.NoWait)
}

// QueueDeleteOk is the response to queue.delete.
type QueueDeleteOk struct {
	MessageCount uint32
}

func (QueueDeleteOk) ID() (class, method uint16) { return 50, 41 }

func (m *QueueDeleteOk) decode(d *decoder) {
	m.MessageCount = d.long()
}

func (m QueueDeleteOk) append(dst []byte) []byte {
	return appendLong(dst, m.MessageCount)
}

// QueueUnbind undoes queue.bind; it has no NoWait.
type QueueUnbind struct {
	Queue, Exchange, RoutingKey string
	Arguments                   mq.Table
}

func (QueueUnbind) ID() (class, method uint16) { return 50, 50 }

func (m *QueueUnbind) decode(d *decoder) {
	d.skip(2) // reserved
	m.Queue = d.shortstr()
	m.Exchange = d.shortstr()
	m.RoutingKey = d.shortstr()
	m.Arguments = d.table()
}

func (m QueueUnbind) append(dst []byte) []byte {
	dst = append(dst, 0, 0) // reserved
	dst = appendShortstr(dst, m.Queue)
	dst = appendShortstr(dst, m.Exchange)
	dst = appendShortstr(dst, m.RoutingKey)
	return fieldtable.Append(dst, m.Arguments)
}

// QueueUnbindOk is the response to queue.unbind.
type QueueUnbindOk struct{ noArguments }

func (QueueUnbindOk) ID() (class, method uint16) { return 50, 51 }
