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

// The fields of the properties section.
const (
	FieldMessageID = iota
	FieldUserID
	FieldTo
	FieldSubject
	FieldReplyTo
	FieldCorrelationID
	FieldContentType
	FieldContentEncoding
	FieldAbsoluteExpiryTime
	FieldCreationTime
	FieldGroupID
	FieldGroupSequence
	FieldReplyToGroupID
	FieldCount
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

// The annotations, and headers, that show a redelivered message's earlier deliveries.
const (
	DeliveryCountKey = "x-delivery-count"
	AcquiredCountKey = "x-acquired-count"
)

// encodedType is the type property of an AMQP 0-9-1 message whose body consists of AMQP 1.0 sections.
const encodedType = "amqp-1.0"

// splitSection splits the first section off b.
func splitSection(b []byte) (section uint64, v codec.Value, rest []byte, ok bool) {
	v, rest, ok = codec.Split(b)
	section, isSection := sectionOf(v)
	return section, v, rest, ok && isSection
}

// sectionOf returns the section that a value's descriptor names.
func sectionOf(v codec.Value) (section uint64, ok bool) {
	descriptor := v.Descriptor()
	switch descriptor.Kind() {
	case codec.Ulong:
		section = descriptor.Uint64()
	case codec.Symbol:
		section = uint64(sectionHeader + slices.Index(sectionNames, string(descriptor.Data)))
	}
	return section, section >= sectionHeader && section <= sectionFooter && (section != sectionData || v.Kind() == codec.Binary)
}
