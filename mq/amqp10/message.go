package amqp10

import (
	"slices"

	"warren/mq/amqp10/codec"
)

// The descriptors of a message's sections (§3.2).
const (
	sectionHeader = 0x70 + iota
	sectionDeliveryAnnotations
	sectionAnnotations
	sectionProperties
	sectionApplication
	sectionData
	sectionSequence
	sectionValue
	sectionFooter
)

// sectionNames are the symbolic descriptors, in the same order.
var sectionNames = []string{
	"amqp:header:list", "amqp:delivery-annotations:map", "amqp:message-annotations:map", "amqp:properties:list",
	"amqp:application-properties:map", "amqp:data:binary", "amqp:amqp-sequence:list", "amqp:amqp-value:*", "amqp:footer:map",
}

// The fields of the header section.
const (
	fieldDurable = iota
	fieldPriority
	fieldTTL
	fieldFirstAcquirer
	fieldDeliveryCount
	headerFieldCount
)

// The fields of the properties section, up to the last one that has an AMQP 0-9-1 equivalent.
const (
	fieldMessageID = iota
	fieldUserID
	_ // to
	_ // subject
	fieldReplyTo
	fieldCorrelationID
	fieldContentType
	fieldContentEncoding
	_ // absolute-expiry-time
	fieldCreationTime
	fieldGroupID
	propertyFieldCount
)

// The annotations that represent parts of an AMQP 0-9-1 message.
const (
	annotationExchange     = "x-exchange"
	annotationRoutingKey   = "x-routing-key"
	annotationCC           = "x-cc"
	annotationType         = "x-basic-type"
	annotationDeaths       = "x-opt-deaths"
	annotationReceivedTime = "x-opt-rabbitmq-received-time"
)

// encodedType is the type property of an AMQP 0-9-1 message whose body consists of AMQP 1.0 sections.
const encodedType = "amqp-1.0"

// message is an AMQP 1.0 message, split into its sections. An absent section is the zero value.
type message struct {
	header, annotations, properties, applicationProperties codec.Value

	body           []byte // the body sections and the footer
	hasEncodedBody bool   // the body has sections other than data
}

// parseMessage splits a message. It returns false unless b is a sequence of sections that ends with the body.
func parseMessage(b []byte) (m message, ok bool) {
	for len(b) > 0 {
		section, v, rest, ok := splitSection(b)
		if !ok || section < sectionData && m.body != nil {
			return message{}, false
		}
		if section >= sectionData && m.body == nil {
			m.body = b
		}
		switch section {
		case sectionHeader:
			m.header = v
		case sectionAnnotations:
			m.annotations = v
		case sectionProperties:
			m.properties = v
		case sectionApplication:
			m.applicationProperties = v
		case sectionSequence, sectionValue:
			m.hasEncodedBody = true
		}
		b = rest
	}
	return m, true
}

// splitSection splits the first section off b.
func splitSection(b []byte) (section uint64, v codec.Value, rest []byte, ok bool) {
	v, rest, ok = codec.Split(b)
	descriptor := v.Descriptor()
	switch descriptor.Kind() {
	case codec.Ulong:
		section = descriptor.Uint64()
	case codec.Symbol:
		section = uint64(sectionHeader + slices.Index(sectionNames, string(descriptor.Data)))
	}
	ok = ok && section >= sectionHeader && section <= sectionFooter && (section != sectionData || v.Kind() == codec.Binary)
	return section, v, rest, ok
}

// appendBody appends the body of the AMQP 0-9-1 message.
func (m *message) appendBody(dst []byte) []byte {
	if m.hasEncodedBody {
		return append(dst, m.body...)
	}
	for b := m.body; len(b) > 0; {
		section, v, rest, _ := splitSection(b)
		if section == sectionData {
			dst = append(dst, v.Data...)
		}
		b = rest
	}
	return dst
}
