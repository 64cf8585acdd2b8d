package wire

import (
	"encoding/binary"
	"iter"
)

// PropertyID identifies a property of MQTT 5.0.
type PropertyID uint8

// The properties.
const (
	PayloadFormatIndicator          PropertyID = 0x01
	MessageExpiryInterval           PropertyID = 0x02
	ContentType                     PropertyID = 0x03
	ResponseTopic                   PropertyID = 0x08
	CorrelationData                 PropertyID = 0x09
	SubscriptionIdentifier          PropertyID = 0x0B
	SessionExpiryInterval           PropertyID = 0x11
	AssignedClientIdentifier        PropertyID = 0x12
	ServerKeepAlive                 PropertyID = 0x13
	AuthenticationMethod            PropertyID = 0x15
	AuthenticationData              PropertyID = 0x16
	RequestProblemInformation       PropertyID = 0x17
	WillDelayInterval               PropertyID = 0x18
	RequestResponseInformation      PropertyID = 0x19
	ResponseInformation             PropertyID = 0x1A
	ServerReference                 PropertyID = 0x1C
	ReasonString                    PropertyID = 0x1F
	ReceiveMaximum                  PropertyID = 0x21
	TopicAliasMaximum               PropertyID = 0x22
	TopicAlias                      PropertyID = 0x23
	MaximumQoS                      PropertyID = 0x24
	RetainAvailable                 PropertyID = 0x25
	UserProperty                    PropertyID = 0x26
	MaximumPacketSize               PropertyID = 0x27
	WildcardSubscriptionAvailable   PropertyID = 0x28
	SubscriptionIdentifierAvailable PropertyID = 0x29
	SharedSubscriptionAvailable     PropertyID = 0x2A
)

// valueKind is the encoding of a property's value.
type valueKind uint8

const (
	kindFlag valueKind = iota + 1 // a byte that is 0 or 1
	kindUint16
	kindUint32
	kindVarInt
	kindString
	kindBinary
	kindPair
)

var propertyTable = [...]struct {
	name    string
	kind    valueKind
	packets typeSet
	ifZero  Reason // the error for the value 0, if it is not allowed
}{
	PayloadFormatIndicator:          {"Payload Format Indicator", kindFlag, inMessage, 0},
	MessageExpiryInterval:           {"Message Expiry Interval", kindUint32, inMessage, 0},
	ContentType:                     {"Content Type", kindString, inMessage, 0},
	ResponseTopic:                   {"Response Topic", kindString, inMessage, 0},
	CorrelationData:                 {"Correlation Data", kindBinary, inMessage, 0},
	SubscriptionIdentifier:          {"Subscription Identifier", kindVarInt, inPublish | inSubscribe, ProtocolError},
	SessionExpiryInterval:           {"Session Expiry Interval", kindUint32, inConnect | inLastPackets, 0},
	AssignedClientIdentifier:        {"Assigned Client Identifier", kindString, inConnack, 0},
	ServerKeepAlive:                 {"Server Keep Alive", kindUint16, inConnack, 0},
	AuthenticationMethod:            {"Authentication Method", kindString, inConnect | inConnack | inAuth, 0},
	AuthenticationData:              {"Authentication Data", kindBinary, inConnect | inConnack | inAuth, 0},
	RequestProblemInformation:       {"Request Problem Information", kindFlag, inConnect, 0},
	WillDelayInterval:               {"Will Delay Interval", kindUint32, inWill, 0},
	RequestResponseInformation:      {"Request Response Information", kindFlag, inConnect, 0},
	ResponseInformation:             {"Response Information", kindString, inConnack, 0},
	ServerReference:                 {"Server Reference", kindString, inLastPackets, 0},
	ReasonString:                    {"Reason String", kindString, inResponses | inPubrel | inAuth, 0},
	ReceiveMaximum:                  {"Receive Maximum", kindUint16, inConnect | inConnack, ProtocolError},
	TopicAliasMaximum:               {"Topic Alias Maximum", kindUint16, inConnect | inConnack, 0},
	TopicAlias:                      {"Topic Alias", kindUint16, inPublish, TopicAliasInvalid},
	MaximumQoS:                      {"Maximum QoS", kindFlag, inConnack, 0},
	RetainAvailable:                 {"Retain Available", kindFlag, inConnack, 0},
	UserProperty:                    {"User Property", kindPair, inAll, 0},
	MaximumPacketSize:               {"Maximum Packet Size", kindUint32, inConnect | inConnack, ProtocolError},
	WildcardSubscriptionAvailable:   {"Wildcard Subscription Available", kindFlag, inConnack, 0},
	SubscriptionIdentifierAvailable: {"Subscription Identifier Available", kindFlag, inConnack, 0},
	SharedSubscriptionAvailable:     {"Shared Subscription Available", kindFlag, inConnack, 0},
}

// Properties is an encoded list of properties, without its length. It is kept encoded, so that neither reading nor
// forwarding it allocates. The With methods append to it, as append does.
type Properties []byte

// Property is one entry of a list.
type Property struct {
	ID    PropertyID
	Int   uint32 // the value of an integer
	Name  []byte // the name of a UserProperty
	Bytes []byte // any other value
}

// All returns the properties in order.
func (p Properties) All() iter.Seq[Property] {
	return func(yield func(Property) bool) {
		for d := (decoder{rest: p}); len(d.rest) > 0; {
			if property := d.readProperty(); d.err != nil || !yield(property) {
				return
			}
		}
	}
}

func (p Properties) find(id PropertyID) (Property, bool) {
	for property := range p.All() {
		if property.ID == id {
			return property, true
		}
	}
	return Property{}, false
}

// Int returns the value of an integer property.
func (p Properties) Int(id PropertyID) (uint32, bool) {
	property, ok := p.find(id)
	return property.Int, ok
}

// Bytes returns the value of a string or binary property.
func (p Properties) Bytes(id PropertyID) ([]byte, bool) {
	property, ok := p.find(id)
	return property.Bytes, ok
}

// Ints returns all values of an integer property.
func (p Properties) Ints(id PropertyID) iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		for property := range p.All() {
			if property.ID == id && !yield(property.Int) {
				return
			}
		}
	}
}

// Users returns the names and values of the user properties, in order.
func (p Properties) Users() iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		for property := range p.All() {
			if property.ID == UserProperty && !yield(property.Name, property.Bytes) {
				return
			}
		}
	}
}

// WithInt appends an integer property.
func (p Properties) WithInt(id PropertyID, n uint32) Properties {
	p = append(p, byte(id))
	switch propertyTable[id].kind {
	case kindFlag:
		return append(p, byte(n))
	case kindUint16:
		return binary.BigEndian.AppendUint16(p, uint16(n))
	case kindUint32:
		return binary.BigEndian.AppendUint32(p, n)
	}
	return appendVarInt(p, int(n))
}

// WithBytes appends a string or binary property.
func (p Properties) WithBytes(id PropertyID, value []byte) Properties {
	return appendField(append(p, byte(id)), value)
}

// WithString appends a string or binary property.
func (p Properties) WithString(id PropertyID, value string) Properties {
	return appendField(append(p, byte(id)), value)
}

// WithUser appends a user property.
func (p Properties) WithUser(name, value string) Properties {
	return appendField(p.WithString(UserProperty, name), value)
}

// readProperty decodes one property without checking its value.
func (d *decoder) readProperty() Property {
	p := Property{ID: PropertyID(d.readByte())}
	var kind valueKind
	if int(p.ID) < len(propertyTable) {
		kind = propertyTable[p.ID].kind
	}
	switch kind {
	case kindFlag:
		p.Int = uint32(d.readByte())
	case kindUint16:
		p.Int = uint32(d.readUint16())
	case kindUint32:
		p.Int = uint32(d.readUint16())<<16 | uint32(d.readUint16())
	case kindVarInt:
		p.Int = uint32(d.readVarInt())
	case kindString, kindBinary:
		p.Bytes = d.readBinary()
	case kindPair:
		p.Name, p.Bytes = d.readBinary(), d.readBinary()
	default:
		d.fail(MalformedPacket, "0x%02X is not a property", uint8(p.ID))
	}
	return p
}

// readProperties reads and validates the properties of a packet of type t. Only 5.0 has any.
func (d *decoder) readProperties(t Type) Properties {
	if d.version != V5 {
		return nil
	}
	encoded := d.take(d.readVarInt())
	if len(encoded) == 0 {
		return nil
	}
	list := decoder{rest: encoded}
	var seen uint64
	for len(list.rest) > 0 {
		if p := list.readProperty(); list.err == nil {
			list.checkProperty(p, t, seen&(1<<p.ID) != 0)
			seen |= 1 << p.ID
		}
	}
	if seen&(1<<AuthenticationMethod) == 0 && seen&(1<<AuthenticationData) != 0 {
		list.fail(ProtocolError, "there is Authentication Data without an Authentication Method")
	}
	if list.err != nil {
		d.err, d.rest = list.err, nil
	}
	return encoded
}

func (d *decoder) checkProperty(p Property, t Type, repeated bool) {
	switch row := propertyTable[p.ID]; {
	case !row.packets.has(t):
		d.fail(MalformedPacket, "a %v cannot have the property %s", t, row.name)
	case repeated && p.ID != UserProperty && (p.ID != SubscriptionIdentifier || t != TypePublish):
		d.fail(ProtocolError, "the property %s occurs twice", row.name)
	case row.kind == kindFlag && p.Int > 1:
		d.fail(ProtocolError, "the property %s must be 0 or 1", row.name)
	case row.ifZero != 0 && p.Int == 0:
		d.fail(row.ifZero, "the property %s must not be 0", row.name)
	case row.kind == kindString || row.kind == kindPair:
		d.checkString(p.Name, row.name)
		d.checkString(p.Bytes, row.name)
		if p.ID == ResponseTopic && hasWildcard(p.Bytes) {
			d.fail(ProtocolError, "the Response Topic must not contain + or #")
		}
	}
}
