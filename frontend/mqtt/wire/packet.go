// Package wire encodes and decodes the packets of MQTT 3.1, 3.1.1 and 5.0, for servers and for clients.
//
// The decoder enforces every rule that one packet can break by itself, except the syntax of topic filters. The
// encoder trusts its caller, and omits what the connection's version cannot express. Packets always hold the
// reason codes of 5.0, which both sides convert for the older versions.
package wire

import "strconv"

// Version is the protocol level of a connection.
type Version uint8

// The supported versions.
const (
	V31  Version = 3
	V311 Version = 4
	V5   Version = 5
)

// String returns the number of the specification, such as "3.1.1".
func (v Version) String() string {
	switch v {
	case V31:
		return "3.1"
	case V311:
		return "3.1.1"
	}
	return strconv.Itoa(int(v)) + ".0"
}

func (v Version) protocolName() string {
	if v == V31 {
		return "MQIsdp"
	}
	return "MQTT"
}

// Type is the type of a packet.
type Type uint8

// The packet types.
const (
	TypeConnect Type = iota + 1
	TypeConnack
	TypePublish
	TypePuback
	TypePubrec
	TypePubrel
	TypePubcomp
	TypeSubscribe
	TypeSuback
	TypeUnsubscribe
	TypeUnsuback
	TypePingreq
	TypePingresp
	TypeDisconnect
	TypeAuth

	typeWill Type = 0 // stands for the will of a CONNECT in the table of properties
)

var typeNames = [...]string{
	"will", "CONNECT", "CONNACK", "PUBLISH", "PUBACK", "PUBREC", "PUBREL", "PUBCOMP",
	"SUBSCRIBE", "SUBACK", "UNSUBSCRIBE", "UNSUBACK", "PINGREQ", "PINGRESP", "DISCONNECT", "AUTH",
}

// String returns the name that the specification uses.
func (t Type) String() string { return typeNames[t&15] }

// fixedFlags returns the flags in the first byte of any packet other than a PUBLISH.
func (t Type) fixedFlags() byte {
	if t == TypePubrel || t == TypeSubscribe || t == TypeUnsubscribe {
		return 1 << publishQoSShift
	}
	return 0
}

const (
	// PacketBytesMax is the size of the largest packet that the protocol can express.
	PacketBytesMax = 5 + VarIntMax
	// VarIntMax is the largest variable byte integer.
	VarIntMax = 1<<28 - 1
	// StringBytesMax is the size of the longest string or binary field.
	StringBytesMax = 1<<16 - 1
	// FiltersMax limits the filters in one packet, because a decoded filter takes more memory than an encoded one.
	FiltersMax = 10_000
)

// The flags of a PUBLISH, of a CONNECT, and of a subscription.
const (
	publishRetain, publishQoSShift, publishDup = 0x01, 1, 0x08

	connectReserved, connectCleanStart, connectPassword, connectUser = 0x01, 0x02, 0x40, 0x80
	connectWill, connectWillQoSShift, connectWillRetain              = 0x04, 3, 0x20

	optionQoS, optionNoLocal, optionRetainAsPublished, optionRetainHandlingShift, optionsReserved = 0x03, 0x04, 0x08, 4, 0xC0
)

// levelBridge is the flag in the protocol level that stands for Connect.IsBridge.
const levelBridge = 0x80

// Packet is a pointer to one of the packet structures.
type Packet interface {
	Type() Type
	// appendBody appends what follows the fixed header.
	appendBody(b []byte, v Version) []byte
}

// Connect is the first packet of a client. Its Version overrides that of the encoder, unless it is zero.
type Connect struct {
	Version     Version
	IsBridge    bool   // the client is another broker; Mosquitto's extension of 3.1 and 3.1.1
	CleanStart  bool   // "clean session" before 5.0
	KeepAlive   uint16 // seconds
	ClientID    string
	Will        *Will
	HasUser     bool // the encoder also sends a User that is not empty
	User        string
	HasPassword bool // likewise
	Password    string
	Properties  Properties
}

// Will is the message that the server publishes if a connection ends unexpectedly.
type Will struct {
	Topic      string
	Payload    []byte
	QoS        uint8
	Retain     bool
	Properties Properties
}

// Connack is the response to a Connect.
type Connack struct {
	SessionPresent bool // 3.1 does not have it
	Reason         Reason
	Properties     Properties
}

// Publish carries a message in either direction.
type Publish struct {
	Topic       []byte // may be empty if Properties has a TopicAlias
	Payload     []byte
	QoS         uint8
	Retain, Dup bool
	ID          uint16 // zero at QoS 0
	Properties  Properties
}

// Ack is a PUBACK, PUBREC, PUBREL or PUBCOMP.
type Ack struct {
	Kind       Type
	ID         uint16
	Reason     Reason
	Properties Properties
}

// Subscribe adds or replaces subscriptions.
type Subscribe struct {
	ID            uint16
	Subscriptions []Subscription
	Properties    Properties
}

// Subscription is a topic filter with its options.
type Subscription struct {
	Filter            string
	QoS               uint8
	NoLocal           bool
	RetainAsPublished bool
	RetainHandling    uint8 // send retained messages: 0 always, 1 for a new subscription, 2 never
}

// Suback has one reason code for each subscription of a Subscribe.
type Suback struct {
	ID         uint16
	Reasons    []Reason
	Properties Properties
}

// Unsubscribe removes subscriptions.
type Unsubscribe struct {
	ID         uint16
	Filters    []string
	Properties Properties
}

// Unsuback has one reason code for each filter of an Unsubscribe, but none before 5.0.
type Unsuback struct {
	ID         uint16
	Reasons    []Reason
	Properties Properties
}

// Pingreq shows that a client is alive, and asks for a Pingresp.
type Pingreq struct{}

// Pingresp is the response to a Pingreq.
type Pingresp struct{}

// Disconnect is the last packet of a client or, in 5.0, of a server.
type Disconnect struct {
	Reason     Reason
	Properties Properties
}

// Auth is a step of enhanced authentication. Only 5.0 has it.
type Auth struct {
	Reason     Reason
	Properties Properties
}

func (*Connect) Type() Type     { return TypeConnect }
func (*Connack) Type() Type     { return TypeConnack }
func (*Publish) Type() Type     { return TypePublish }
func (p *Ack) Type() Type       { return p.Kind }
func (*Subscribe) Type() Type   { return TypeSubscribe }
func (*Suback) Type() Type      { return TypeSuback }
func (*Unsubscribe) Type() Type { return TypeUnsubscribe }
func (*Unsuback) Type() Type    { return TypeUnsuback }
func (*Pingreq) Type() Type     { return TypePingreq }
func (*Pingresp) Type() Type    { return TypePingresp }
func (*Disconnect) Type() Type  { return TypeDisconnect }
func (*Auth) Type() Type        { return TypeAuth }
