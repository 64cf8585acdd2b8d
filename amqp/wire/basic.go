package wire

import (
	"warren/mq"
	"warren/mq/fieldtable"
)

// BasicQos limits the unacknowledged deliveries of consumers.
type BasicQos struct {
	PrefetchSize  uint32
	PrefetchCount uint16
	Global        bool
}

func (BasicQos) ID() (class, method uint16) { return 60, 10 }

func (m *BasicQos) decode(d *decoder) {
	m.PrefetchSize = d.long()
	m.PrefetchCount = d.short()
	d.bits(&m.Global)
}

func (m BasicQos) append(dst []byte) []byte {
	dst = appendLong(dst, m.PrefetchSize)
	dst = appendShort(dst, m.PrefetchCount)
	return appendBits(dst, m.Global)
}

// BasicQosOk is the response to basic.qos.
type BasicQosOk struct{ noArguments }

func (BasicQosOk) ID() (class, method uint16) { return 60, 11 }

// BasicConsume starts a consumer.
type BasicConsume struct {
	Queue, ConsumerTag                string
	NoLocal, NoAck, Exclusive, NoWait bool
	Arguments                         mq.Table
}

func (BasicConsume) ID() (class, method uint16) { return 60, 20 }

func (m *BasicConsume) decode(d *decoder) {
	d.skip(2) // reserved
	m.Queue = d.shortstr()
	m.ConsumerTag = d.shortstr()
	d.bits(&m.NoLocal, &m.NoAck, &m.Exclusive, &m.NoWait)
	m.Arguments = d.table()
}

func (m BasicConsume) append(dst []byte) []byte {
	dst = append(dst, 0, 0) // reserved
	dst = appendShortstr(dst, m.Queue)
	dst = appendShortstr(dst, m.ConsumerTag)
	dst = appendBits(dst, m.NoLocal, m.NoAck, m.Exclusive, m.NoWait)
	return fieldtable.Append(dst, m.Arguments)
}

// BasicConsumeOk is the response to basic.consume.
type BasicConsumeOk struct {
	ConsumerTag string
}

func (BasicConsumeOk) ID() (class, method uint16) { return 60, 21 }

func (m *BasicConsumeOk) decode(d *decoder) {
	m.ConsumerTag = d.shortstr()
}

func (m BasicConsumeOk) append(dst []byte) []byte {
	return appendShortstr(dst, m.ConsumerTag)
}

// BasicCancel ends a consumer; RabbitMQ sends it to clients too.
type BasicCancel struct {
	ConsumerTag string
	NoWait      bool
}

func (BasicCancel) ID() (class, method uint16) { return 60, 30 }

func (m *BasicCancel) decode(d *decoder) {
	m.ConsumerTag = d.shortstr()
	d.bits(&m.NoWait)
}

func (m BasicCancel) append(dst []byte) []byte {
	dst = appendShortstr(dst, m.ConsumerTag)
	return appendBits(dst, m.NoWait)
}

// BasicCancelOk is the response to basic.cancel.
type BasicCancelOk struct {
	ConsumerTag string
}

func (BasicCancelOk) ID() (class, method uint16) { return 60, 31 }

func (m *BasicCancelOk) decode(d *decoder) {
	m.ConsumerTag = d.shortstr()
}

func (m BasicCancelOk) append(dst []byte) []byte {
	return appendShortstr(dst, m.ConsumerTag)
}

// BasicPublish publishes a message; its content follows. As in all methods with content, the names alias the
// payload that they were parsed from.
type BasicPublish struct {
	Exchange, RoutingKey []byte
	Mandatory, Immediate bool
}

func (BasicPublish) ID() (class, method uint16) { return 60, 40 }

func (m *BasicPublish) decode(d *decoder) {
	d.skip(2) // reserved
	m.Exchange = d.shortBytes()
	m.RoutingKey = d.shortBytes()
	d.bits(&m.Mandatory, &m.Immediate)
}

func (m BasicPublish) append(dst []byte) []byte {
	dst = append(dst, 0, 0) // reserved
	dst = appendShortBytes(dst, m.Exchange)
	dst = appendShortBytes(dst, m.RoutingKey)
	return appendBits(dst, m.Mandatory, m.Immediate)
}

// BasicReturn returns an unroutable message; its content follows.
type BasicReturn struct {
	ReplyCode            mq.Code
	ReplyText            string
	Exchange, RoutingKey []byte
}

func (BasicReturn) ID() (class, method uint16) { return 60, 50 }

func (m *BasicReturn) decode(d *decoder) {
	m.ReplyCode = mq.Code(d.short())
	m.ReplyText = d.shortstr()
	m.Exchange = d.shortBytes()
	m.RoutingKey = d.shortBytes()
}

func (m BasicReturn) append(dst []byte) []byte {
	dst = appendShort(dst, uint16(m.ReplyCode))
	dst = appendShortstr(dst, m.ReplyText)
	dst = appendShortBytes(dst, m.Exchange)
	return appendShortBytes(dst, m.RoutingKey)
}

// BasicDeliver delivers a message to a consumer; its content follows.
type BasicDeliver struct {
	ConsumerTag          string
	DeliveryTag          uint64
	Redelivered          bool
	Exchange, RoutingKey []byte
}

func (BasicDeliver) ID() (class, method uint16) { return 60, 60 }

func (m *BasicDeliver) decode(d *decoder) {
	m.ConsumerTag = d.shortstr()
	m.DeliveryTag = d.longlong()
	d.bits(&m.Redelivered)
	m.Exchange = d.shortBytes()
	m.RoutingKey = d.shortBytes()
}

func (m BasicDeliver) append(dst []byte) []byte {
	dst = appendShortstr(dst, m.ConsumerTag)
	dst = appendLonglong(dst, m.DeliveryTag)
	dst = appendBits(dst, m.Redelivered)
	dst = appendShortBytes(dst, m.Exchange)
	return appendShortBytes(dst, m.RoutingKey)
}

// BasicGet requests one message.
type BasicGet struct {
	Queue string
	NoAck bool
}

func (BasicGet) ID() (class, method uint16) { return 60, 70 }

func (m *BasicGet) decode(d *decoder) {
	d.skip(2) // reserved
	m.Queue = d.shortstr()
	d.bits(&m.NoAck)
}

func (m BasicGet) append(dst []byte) []byte {
	dst = append(dst, 0, 0) // reserved
	dst = appendShortstr(dst, m.Queue)
	return appendBits(dst, m.NoAck)
}

// BasicGetOk is the response to basic.get; its content follows.
type BasicGetOk struct {
	DeliveryTag          uint64
	Redelivered          bool
	Exchange, RoutingKey []byte
	MessageCount         uint32
}

func (BasicGetOk) ID() (class, method uint16) { return 60, 71 }

func (m *BasicGetOk) decode(d *decoder) {
	m.DeliveryTag = d.longlong()
	d.bits(&m.Redelivered)
	m.Exchange = d.shortBytes()
	m.RoutingKey = d.shortBytes()
	m.MessageCount = d.long()
}

func (m BasicGetOk) append(dst []byte) []byte {
	dst = appendLonglong(dst, m.DeliveryTag)
	dst = appendBits(dst, m.Redelivered)
	dst = appendShortBytes(dst, m.Exchange)
	dst = appendShortBytes(dst, m.RoutingKey)
	return appendLong(dst, m.MessageCount)
}

// BasicGetEmpty is the response to basic.get if the queue is empty.
type BasicGetEmpty struct{}

func (BasicGetEmpty) ID() (class, method uint16) { return 60, 72 }

func (*BasicGetEmpty) decode(d *decoder) {
	d.shortBytes() // reserved
}

func (BasicGetEmpty) append(dst []byte) []byte {
	return append(dst, 0) // reserved
}

// BasicAck acknowledges deliveries, or confirms publishes.
type BasicAck struct {
	DeliveryTag uint64
	Multiple    bool
}

func (BasicAck) ID() (class, method uint16) { return 60, 80 }

func (m *BasicAck) decode(d *decoder) {
	m.DeliveryTag = d.longlong()
	d.bits(&m.Multiple)
}

func (m BasicAck) append(dst []byte) []byte {
	dst = appendLonglong(dst, m.DeliveryTag)
	return appendBits(dst, m.Multiple)
}

// BasicReject rejects one delivery.
type BasicReject struct {
	DeliveryTag uint64
	Requeue     bool
}

func (BasicReject) ID() (class, method uint16) { return 60, 90 }

func (m *BasicReject) decode(d *decoder) {
	m.DeliveryTag = d.longlong()
	d.bits(&m.Requeue)
}

func (m BasicReject) append(dst []byte) []byte {
	dst = appendLonglong(dst, m.DeliveryTag)
	return appendBits(dst, m.Requeue)
}

// BasicRecoverAsync is basic.recover without a response (deprecated).
type BasicRecoverAsync struct {
	Requeue bool
}

func (BasicRecoverAsync) ID() (class, method uint16) { return 60, 100 }

func (m *BasicRecoverAsync) decode(d *decoder) {
	d.bits(&m.Requeue)
}

func (m BasicRecoverAsync) append(dst []byte) []byte {
	return appendBits(dst, m.Requeue)
}

// BasicRecover requests redelivery of the unacknowledged messages.
type BasicRecover struct {
	Requeue bool
}

func (BasicRecover) ID() (class, method uint16) { return 60, 110 }

func (m *BasicRecover) decode(d *decoder) {
	d.bits(&m.Requeue)
}

func (m BasicRecover) append(dst []byte) []byte {
	return appendBits(dst, m.Requeue)
}

// BasicRecoverOk is the response to basic.recover.
type BasicRecoverOk struct{ noArguments }

func (BasicRecoverOk) ID() (class, method uint16) { return 60, 111 }

// BasicNack rejects deliveries, or reports failed publishes (RabbitMQ).
type BasicNack struct {
	DeliveryTag       uint64
	Multiple, Requeue bool
}

func (BasicNack) ID() (class, method uint16) { return 60, 120 }

func (m *BasicNack) decode(d *decoder) {
	m.DeliveryTag = d.longlong()
	d.bits(&m.Multiple, &m.Requeue)
}

func (m BasicNack) append(dst []byte) []byte {
	dst = appendLonglong(dst, m.DeliveryTag)
	return appendBits(dst, m.Multiple, m.Requeue)
}
