package mqtt

import (
	"math"
	"strconv"
	"strings"
	"time"

	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/basic"
	"warren/mq/fieldtable"
	"warren/mq/format"
)

// Header is the header that holds what RabbitMQ's mapping loses. Its value is a table.
const Header = amqp10.MQTTKey

// The fields of Header. They are stored with messages, and must not change.
const (
	fieldTopic          = "topic"
	fieldQoS            = "qos"
	fieldRetain         = "retain"
	fieldPayloadFormat  = "payload-format"
	fieldContentType    = "content-type"
	fieldResponseTopic  = "response-topic"
	fieldUserProperties = "user-properties" // alternating names and values
	fieldReceivedMs     = "received-ms"
	fieldRetainedFor    = "retained-for"
	fieldPublisher      = "publisher"
)

// RabbitMQ's headers for MQTT properties.
const (
	responseTopicHeader = amqp10.ResponseTopicKey
	correlationHeader   = amqp10.CorrelationIDKey
)

// UserProperty is a user property. A message may have several with one name, and their order matters.
type UserProperty struct{ Name, Value string }

// Message is an application message.
type Message struct {
	Topic   string
	Payload []byte
	QoS     uint8
	Retain  bool

	HasPayloadFormat, HasContentType, HasExpiry bool

	PayloadFormat   uint8
	ContentType     string
	ResponseTopic   string // empty if absent
	CorrelationData []byte // nil if absent
	UserProperties  []UserProperty
	ExpirySeconds   uint32
	// ReceivedMs is the start of the expiry interval, in Unix milliseconds. It is 0 for a message of another
	// protocol, whose start is unknown.
	ReceivedMs int64
	// Publisher is the client ID of a publisher that may have a No Local subscription when the message is routed.
	// It is empty for all others.
	Publisher string
	// RetainedFor is the filter for which a retained message was copied into the queue of a persistent session.
	RetainedFor string
}

// Remaining returns the rest of the expiry interval, rounded up, and reports whether the message has expired.
// A message with an interval of 0 may be forwarded at once, which is taken to mean within a second.
func (m *Message) Remaining(nowMs int64) (seconds uint32, expired bool) {
	if !m.HasExpiry || m.ReceivedMs == 0 {
		return m.ExpirySeconds, false
	}
	waited := uint32(min(max(0, nowMs-m.ReceivedMs)/1000, math.MaxUint32))
	if waited > 0 && waited >= m.ExpirySeconds {
		return 0, true
	}
	return m.ExpirySeconds - waited, false
}

// Encode returns the stored form of the message, with a copy of its payload.
func (m *Message) Encode(exchange string) mq.Content {
	return append(mq.NewContent(exchange, RoutingKey(m.Topic), m.AppendProperties(nil), len(m.Payload)), m.Payload...)
}

// Publish returns the publish of the message, whose stored form is c.
func (m *Message) Publish(c mq.Content) mq.Publish {
	p := mq.Publish{Content: c, Persistent: m.QoS > 0, ExpirationMs: -1, MQTT: true}
	if m.HasExpiry {
		p.ExpirationMs = int64(m.ExpirySeconds) * 1000
	}
	return p
}

// AppendProperties appends the properties of the stored form.
func (m *Message) AppendProperties(dst []byte) []byte {
	e := encoder{Properties: basic.Properties{Present: basic.HasDeliveryMode, DeliveryMode: 1 + min(m.QoS, 1)}}
	e.addUserProperties(m.UserProperties)
	e.addProperties(m)
	if len(m.Topic) > fieldtable.ShortStringMax || strings.ContainsFunc(m.Topic, isLostInKey) || hasNamespace(m.Topic, sparkplugDot) {
		e.addField(fieldTopic, m.Topic)
	}
	if m.QoS > 1 {
		e.addField(fieldQoS, int32(m.QoS))
	}
	if m.Retain {
		e.addField(fieldRetain, true)
	}
	if m.Publisher != "" {
		e.addField(fieldPublisher, m.Publisher)
	}
	if m.RetainedFor != "" {
		e.addField(fieldRetainedFor, m.RetainedFor)
	}
	if e.fields != nil || m.CorrelationData != nil { // the header also tells AMQP 1.0 that the ID is binary
		e.addHeader(Header, e.fields)
	}
	return basic.Append(dst, e.Properties)
}

// isLostInKey reports whether TopicOfKey would not restore a character of a topic.
func isLostInKey(r rune) bool { return r == '.' || needsEscape(r) }

// encoder collects the properties of a stored message, and the fields of its Header.
type encoder struct {
	basic.Properties
	fields mq.Table
}

func (e *encoder) addField(key string, value any) {
	e.fields = append(e.fields, mq.Field{Key: key, Value: value})
}

func (e *encoder) addHeader(key string, value any) {
	e.Present |= basic.HasHeaders
	e.Headers = append(e.Headers, mq.Field{Key: key, Value: value})
}

// addProperties adds the properties of MQTT 5.0, except for the user properties.
func (e *encoder) addProperties(m *Message) {
	if m.HasPayloadFormat {
		e.addField(fieldPayloadFormat, int32(m.PayloadFormat))
	}
	switch {
	case !m.HasContentType:
	case len(m.ContentType) <= fieldtable.ShortStringMax:
		e.Present, e.ContentType = e.Present|basic.HasContentType, m.ContentType
	default:
		e.addField(fieldContentType, m.ContentType)
	}
	if m.ResponseTopic != "" {
		e.addHeader(responseTopicHeader, RoutingKey(m.ResponseTopic))
		e.addField(fieldResponseTopic, m.ResponseTopic)
	}
	switch id := string(m.CorrelationData); {
	case m.CorrelationData == nil:
	case len(id) <= fieldtable.ShortStringMax && isText(id):
		e.Present, e.CorrelationID = e.Present|basic.HasCorrelationID, id
	default:
		e.addHeader(correlationHeader, id)
	}
	if m.HasExpiry {
		e.Present |= basic.HasExpiration | basic.HasTimestamp
		e.Expiration, e.Timestamp = strconv.FormatInt(int64(m.ExpirySeconds)*1000, 10), time.UnixMilli(m.ReceivedMs)
		e.addField(fieldReceivedMs, m.ReceivedMs)
	}
}

// addUserProperties adds a header for the first property of each name. If that omits any, Header lists them all.
func (e *encoder) addUserProperties(properties []UserProperty) {
	seen := map[string]bool{}
	for _, p := range properties {
		if len(p.Name) <= fieldtable.ShortStringMax && !isBrokerHeader(p.Name) && !seen[p.Name] {
			seen[p.Name] = true
			e.addHeader(p.Name, p.Value)
		}
	}
	if len(seen) == len(properties) {
		return
	}
	list := make([]any, 0, 2*len(properties))
	for _, p := range properties {
		list = append(list, p.Name, p.Value)
	}
	e.addField(fieldUserProperties, list)
}

// isBrokerHeader reports whether a header has a meaning for the broker that excludes its use as a user property.
func isBrokerHeader(name string) bool {
	switch name {
	case Header, responseTopicHeader, correlationHeader, deathHeader, "CC", "BCC", amqp10.DeliveryCountKey, amqp10.AcquiredCountKey:
		return true
	}
	return false
}

// WithoutHeader removes Header from a message. A message that does not have it is not copied.
func WithoutHeader(c mq.Content) mq.Content {
	if !format.MayContain(c, Header) {
		return c
	}
	return format.WithoutHeader(c, Header)
}
