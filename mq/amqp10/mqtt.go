package amqp10

import (
	"cmp"
	"slices"

	"warren/mq"
	"warren/mq/basic"
)

// The headers of a message that was published with MQTT; see package mqtt.
const (
	MQTTKey          = "x-mqtt"
	ResponseTopicKey = "x-reply-to-topic"
	CorrelationIDKey = "x-correlation-id"
)

// source holds the properties of a message of another protocol that is being converted.
type source struct {
	basic.Properties
	// An MQTT message has its response topic as an address, and binary correlation data, as in RabbitMQ.
	replyAddress, correlationData []byte
}

func readSource(c mq.Content) (s source) {
	s.Properties, _ = basic.Parse(c.Properties()) // malformed properties count as absent
	if _, isMQTT := s.Headers.Get(MQTTKey); !isMQTT {
		if s.Has(basic.HasReplyTo) {
			s.replyAddress = appendEscaped([]byte(queuePrefix), s.ReplyTo)
		}
		return s
	}
	if key, ok := s.Headers.String(ResponseTopicKey); ok {
		s.Present |= basic.HasReplyTo
		s.replyAddress = appendEscaped(append(appendEscaped([]byte(exchangePrefix), string(c.Exchange())), '/'), key)
	}
	if id, ok := s.Headers.String(CorrelationIDKey); ok || s.Has(basic.HasCorrelationID) {
		s.Present |= basic.HasCorrelationID
		s.correlationData = append([]byte{}, cmp.Or(id, s.CorrelationID)...)
	}
	s.Headers = slices.DeleteFunc(s.Headers, func(f mq.Field) bool {
		return f.Key == MQTTKey || f.Key == ResponseTopicKey || f.Key == CorrelationIDKey
	})
	return s
}
