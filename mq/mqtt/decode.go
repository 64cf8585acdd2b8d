package mqtt

import (
	"fmt"
	"math"
	"strconv"
	"time"

	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/basic"
	"warren/mq/format"
)

const (
	deathHeader = "x-death"
	// A body that consists of AMQP 1.0 sections has encodedType in AMQP 0-9-1, and encodedContentType in MQTT.
	encodedType        = "amqp-1.0"
	encodedContentType = "message/vnd.rabbitmq.amqp"
)

// Topic returns the topic of a stored message. It is always valid.
func Topic(c mq.Content) string {
	topic, _ := Origin(c)
	return topic
}

// Origin returns the Topic and the Publisher of a stored message, without decoding all of it.
func Origin(c mq.Content) (topic, publisher string) {
	var headers mq.Table
	if format.MayContain(c, Header) {
		headers = format.Headers(c)
	}
	fields := readFields(headers)
	if !isDeadLetter(headers) {
		publisher, _ = fields.String(fieldPublisher)
	}
	return refineTopic(string(c.RoutingKey()), fields, fieldTopic), publisher
}

// readFields returns the fields of Header.
func readFields(headers mq.Table) mq.Table {
	value, _ := headers.Get(Header)
	fields, _ := value.(mq.Table)
	return fields
}

func isDeadLetter(headers mq.Table) bool {
	_, ok := headers.Get(deathHeader)
	return ok
}

// refineTopic returns the topic in a field if key is still its routing key, and otherwise the topic of key.
func refineTopic(key string, fields mq.Table, field string) string {
	if topic, ok := fields.String(field); ok && IsKeyOf(key, topic) && CheckTopic(topic) == nil {
		return topic
	}
	return TopicOfKey(key)
}

// Decode returns a stored message of any protocol as an MQTT client receives it. It omits what a packet cannot
// hold. The payload may alias c.
func Decode(c mq.Content) Message {
	p, _ := format.Decode(c) // malformed properties count as absent
	fields := readFields(p.Headers)
	m := Message{Topic: refineTopic(string(c.RoutingKey()), fields, fieldTopic), Payload: c.Body()}
	if p.DeliveryMode == 2 {
		m.QoS = 1
		if qos, _ := fields.Int(fieldQoS); qos == 2 {
			m.QoS = 2
		}
	}
	if !isDeadLetter(p.Headers) { // the broker publishes a dead letter, and does not retain it
		retain, _ := fields.Get(fieldRetain)
		m.Retain = retain == true
		m.Publisher, _ = fields.String(fieldPublisher)
		m.RetainedFor, _ = fields.String(fieldRetainedFor)
	}
	if ms := format.TTL(c); ms >= 0 {
		m.HasExpiry, m.ExpirySeconds = true, uint32(min((uint64(ms)+999)/1000, math.MaxUint32))
		m.ReceivedMs, _ = fields.Int(fieldReceivedMs)
	}
	m.readPayloadType(&p, fields)
	m.readRequest(string(c.Exchange()), &p, fields)
	m.readUserProperties(p.Headers, fields)
	return m
}

// readPayloadType sets the payload format and the content type.
func (m *Message) readPayloadType(p *basic.Properties, fields mq.Table) {
	if indicator, ok := fields.Int(fieldPayloadFormat); ok {
		m.HasPayloadFormat, m.PayloadFormat = true, uint8(indicator&1)
	}
	contentType, ok := p.ContentType, p.Has(basic.HasContentType)
	if p.Type == encodedType {
		contentType, ok = encodedContentType, true
	} else if !ok {
		contentType, ok = fields.String(fieldContentType)
	}
	if ok && isText(contentType) {
		m.HasContentType, m.ContentType = true, contentType
	}
}

// readRequest sets the response topic and the correlation data.
func (m *Message) readRequest(exchange string, p *basic.Properties, fields mq.Table) {
	key, ok := p.Headers.String(responseTopicHeader)
	if !ok && p.ReplyTo != "" {
		key, ok = amqp10.KeyOfAddress(p.ReplyTo, exchange)
	}
	if ok {
		if topic := refineTopic(key, fields, fieldResponseTopic); isText(topic) {
			m.ResponseTopic = topic
		}
	}
	if p.Has(basic.HasCorrelationID) {
		m.CorrelationData = []byte(p.CorrelationID)
		return
	}
	switch id, _ := p.Headers.Get(correlationHeader); id := id.(type) {
	case string:
		m.CorrelationData = []byte(id)
	case []byte:
		m.CorrelationData = id
	}
	if len(m.CorrelationData) > textBytesMax {
		m.CorrelationData = nil
	}
}

func (m *Message) readUserProperties(headers, fields mq.Table) {
	add := func(name string, value any) {
		if text, ok := headerText(value); ok && isText(name) && isText(text) {
			m.UserProperties = append(m.UserProperties, UserProperty{name, text})
		}
	}
	value, _ := fields.Get(fieldUserProperties)
	if list, ok := value.([]any); ok {
		for ; len(list) >= 2; list = list[2:] {
			name, _ := list[0].(string)
			add(name, list[1])
		}
		return
	}
	for _, h := range headers {
		if !isBrokerHeader(h.Key) {
			add(h.Key, h.Value)
		}
	}
}

// headerText returns a header's value as text. Tables, arrays, decimals and byte arrays have none.
func headerText(value any) (text string, ok bool) {
	switch v := value.(type) {
	case string:
		return v, true
	case nil:
		return "", true
	case time.Time:
		return strconv.FormatInt(v.Unix(), 10), true
	case mq.Table, []any, mq.Decimal, []byte:
		return "", false
	}
	return fmt.Sprint(value), true
}
