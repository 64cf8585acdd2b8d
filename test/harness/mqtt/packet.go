// Package mqtt is a raw MQTT client for tests and benchmarks. It shares no code with the broker, so that a mistake
// in one codec cannot hide behind the same mistake in the other. It sends whatever it is given, valid or not.
package mqtt

import "fmt"

// Version is a protocol level.
type Version byte

// The protocol levels.
const (
	V31 Version = 3 + iota
	V311
	V5
)

// String returns the number of the specification.
func (v Version) String() string { return [...]string{V31: "3.1", V311: "3.1.1", V5: "5.0"}[v] }

// Type is the type of a control packet.
type Type byte

// The types of control packets.
const (
	Connect Type = 1 + iota
	ConnAck
	Publish
	PubAck
	PubRec
	PubRel
	PubComp
	Subscribe
	SubAck
	Unsubscribe
	UnsubAck
	PingReq
	PingResp
	Disconnect
	Auth
)

// String returns the name in the specification.
func (t Type) String() string {
	return [...]string{"reserved", "CONNECT", "CONNACK", "PUBLISH", "PUBACK", "PUBREC", "PUBREL", "PUBCOMP", "SUBSCRIBE", "SUBACK",
		"UNSUBSCRIBE", "UNSUBACK", "PINGREQ", "PINGRESP", "DISCONNECT", "AUTH"}[t]
}

// flags returns the fixed header's flags for any type but PUBLISH.
func (t Type) flags() byte {
	if t == PubRel || t == Subscribe || t == Unsubscribe {
		return 2
	}
	return 0
}

// Failure is the lowest reason code that reports an error.
const Failure = 0x80

// Packet is a control packet of any type. Each type uses some of the fields.
type Packet struct {
	Type       Type
	ID         uint16
	Reason     byte
	Properties Properties // omitted before 5.0

	ClientID, User, Password string
	Clean, SessionPresent    bool
	KeepAlive                uint16
	Will                     *Packet // has the fields of a PUBLISH
	Bridge                   bool    // of CONNECT: the flag of Mosquitto bridges in the protocol level

	Topic       string
	Payload     []byte
	QoS         byte
	Retain, Dup bool

	Filters []Filter
	Reasons []byte // one for each filter
}

// String describes the packet in a failure message.
func (p Packet) String() string {
	if p.Type == Publish {
		return fmt.Sprintf("PUBLISH(%.80q, %.40q, QoS %d, id %d, retain %t, dup %t, %v)", p.Topic, p.Payload, p.QoS, p.ID, p.Retain, p.Dup, p.Properties)
	}
	return fmt.Sprintf("%v(id %d, reason %#x, reasons [% x], %v)", p.Type, p.ID, p.Reason, p.Reasons, p.Properties)
}

// Filter is a topic filter with its subscription options, whose lowest two bits are the QoS.
type Filter struct {
	Text    string
	Options byte
}

// The subscription options of 5.0.
const (
	NoLocal           = 0x04
	RetainAsPublished = 0x08
	RetainedIfNew     = 0x10
	RetainedNever     = 0x20
)

// PropertyID identifies a property of 5.0.
type PropertyID byte

// The properties.
const (
	PayloadFormat           PropertyID = 0x01
	MessageExpiry           PropertyID = 0x02
	ContentType             PropertyID = 0x03
	ResponseTopic           PropertyID = 0x08
	CorrelationData         PropertyID = 0x09
	SubscriptionID          PropertyID = 0x0b
	SessionExpiry           PropertyID = 0x11
	AssignedClientID        PropertyID = 0x12
	ServerKeepAlive         PropertyID = 0x13
	AuthMethod              PropertyID = 0x15
	AuthData                PropertyID = 0x16
	RequestProblemInfo      PropertyID = 0x17
	WillDelay               PropertyID = 0x18
	RequestResponseInfo     PropertyID = 0x19
	ResponseInfo            PropertyID = 0x1a
	ServerReference         PropertyID = 0x1c
	ReasonString            PropertyID = 0x1f
	ReceiveMaximum          PropertyID = 0x21
	TopicAliasMaximum       PropertyID = 0x22
	TopicAlias              PropertyID = 0x23
	MaximumQoS              PropertyID = 0x24
	RetainAvailable         PropertyID = 0x25
	UserProperty            PropertyID = 0x26
	MaximumPacketSize       PropertyID = 0x27
	WildcardsAvailable      PropertyID = 0x28
	SubscriptionIDAvailable PropertyID = 0x29
	SharedAvailable         PropertyID = 0x2a
)

// width returns the size of an integer property of fixed size, and 0 for any other property.
func (id PropertyID) width() int {
	switch id {
	case PayloadFormat, RequestProblemInfo, RequestResponseInfo, MaximumQoS, RetainAvailable, WildcardsAvailable, SubscriptionIDAvailable, SharedAvailable:
		return 1
	case ServerKeepAlive, ReceiveMaximum, TopicAliasMaximum, TopicAlias:
		return 2
	case MessageExpiry, SessionExpiry, WillDelay, MaximumPacketSize:
		return 4
	}
	return 0
}

// Property has a Number or a Text, as its ID requires. A user property also has a Name.
type Property struct {
	ID         PropertyID
	Number     int64
	Name, Text string
}

// Number returns an integer property.
func Number(id PropertyID, n int64) Property { return Property{ID: id, Number: n} }

// Text returns a string or binary property.
func Text(id PropertyID, text string) Property { return Property{ID: id, Text: text} }

// User returns a user property.
func User(name, text string) Property { return Property{ID: UserProperty, Name: name, Text: text} }

// Properties lists properties in their order on the wire.
type Properties []Property

// All returns the properties that have an ID.
func (ps Properties) All(id PropertyID) (found Properties) {
	for _, p := range ps {
		if p.ID == id {
			found = append(found, p)
		}
	}
	return found
}

// Number returns the value of an integer property, or fallback if it is absent.
func (ps Properties) Number(id PropertyID, fallback int64) int64 {
	if found := ps.All(id); len(found) > 0 {
		return found[0].Number
	}
	return fallback
}

// Text returns the value of a string or binary property, or "" if it is absent.
func (ps Properties) Text(id PropertyID) string {
	if found := ps.All(id); len(found) > 0 {
		return found[0].Text
	}
	return ""
}
