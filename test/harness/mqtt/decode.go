package mqtt

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// ErrMalformed reports a packet that a server must not send.
var ErrMalformed = errors.New("the server sent a malformed packet")

// serverProperties lists the properties that a server may send, apart from user properties.
var serverProperties = map[Type][]PropertyID{
	ConnAck: {SessionExpiry, ReceiveMaximum, MaximumQoS, RetainAvailable, MaximumPacketSize, AssignedClientID, TopicAliasMaximum, ReasonString,
		WildcardsAvailable, SubscriptionIDAvailable, SharedAvailable, ServerKeepAlive, ResponseInfo, ServerReference, AuthMethod, AuthData},
	Publish: {PayloadFormat, MessageExpiry, TopicAlias, ResponseTopic, CorrelationData, SubscriptionID, ContentType},
	PubAck:  {ReasonString}, PubRec: {ReasonString}, PubRel: {ReasonString}, PubComp: {ReasonString}, SubAck: {ReasonString}, UnsubAck: {ReasonString},
	Disconnect: {ReasonString, ServerReference},
	Auth:       {ReasonString, AuthMethod, AuthData},
}

// decode decodes and checks a packet of a server. The packet refers to body.
func decode(v Version, first byte, body []byte) (Packet, error) {
	p, d := Packet{Type: Type(first >> 4)}, decoder{version: v, rest: body}
	d.require(p.Type == Publish || first&0x0f == p.Type.flags())
	switch p.Type {
	case ConnAck:
		flags := d.number(1)
		p.SessionPresent, p.Reason = flags == 1, byte(d.number(1))
		d.require(flags == 0 || flags == 1 && p.Reason == 0)
		if p.Reason == 0 || len(d.rest) > 0 { // a server that does not know the version refuses it in an older format
			p.Properties = d.properties(p.Type)
		}
	case Publish:
		p.Dup, p.QoS, p.Retain = first&8 != 0, first>>1&3, first&1 != 0
		if p.Topic = d.text(); p.QoS > 0 {
			p.ID = uint16(d.number(2))
		}
		d.require(p.QoS == 0 && !p.Dup || p.QoS <= 2 && p.ID != 0)
		d.require(!strings.ContainsAny(p.Topic, "#+\x00"))
		p.Properties = d.properties(p.Type)
		p.Payload = d.take(len(d.rest))
	case PubAck, PubRec, PubRel, PubComp:
		p.ID = uint16(d.number(2))
		d.reason(&p)
	case SubAck, UnsubAck:
		p.ID, p.Properties = uint16(d.number(2)), d.properties(p.Type)
		if p.Type == SubAck || v == V5 {
			p.Reasons = d.take(len(d.rest))
		}
	case Disconnect, Auth:
		d.require(v == V5)
		d.reason(&p)
	default:
		d.require(p.Type == PingResp)
	}
	if d.failed || len(d.rest) > 0 {
		return p, fmt.Errorf("%w: %v with flags %#x and the body % .200x", ErrMalformed, p.Type, first&0x0f, body)
	}
	return p, nil
}

type decoder struct {
	version Version
	rest    []byte
	failed  bool
}

func (d *decoder) require(condition bool) { d.failed = d.failed || !condition }

func (d *decoder) take(n int) (taken []byte) {
	d.require(n <= len(d.rest))
	n = min(n, len(d.rest))
	taken, d.rest = d.rest[:n], d.rest[n:]
	return taken
}

func (d *decoder) number(width int) (n int64) {
	for _, b := range d.take(width) {
		n = n<<8 | int64(b)
	}
	return n
}

func (d *decoder) varint() int {
	n, size := binary.Uvarint(d.rest[:min(4, len(d.rest))])
	d.require(size == 1 || size > 1 && d.rest[size-1] != 0) // the shortest encoding
	d.take(size)
	return int(n)
}

func (d *decoder) text() string { return string(d.take(int(d.number(2)))) }

// reason reads the optional reason code and properties at the end of a packet.
func (d *decoder) reason(p *Packet) {
	if d.version == V5 && len(d.rest) > 0 {
		if p.Reason = byte(d.number(1)); len(d.rest) > 0 {
			p.Properties = d.properties(p.Type)
		}
	}
}

func (d *decoder) properties(t Type) (properties Properties) {
	if d.version < V5 {
		return nil
	}
	inner := decoder{rest: d.take(d.varint())}
	for len(inner.rest) > 0 {
		p := Property{ID: PropertyID(inner.number(1))}
		switch width := p.ID.width(); {
		case width > 0:
			p.Number = inner.number(width)
		case p.ID == SubscriptionID:
			p.Number = int64(inner.varint())
		case p.ID == UserProperty:
			p.Name, p.Text = inner.text(), inner.text()
		default:
			p.Text = inner.text()
		}
		d.require(p.ID == UserProperty || slices.Contains(serverProperties[t], p.ID) && (p.ID == SubscriptionID || properties.All(p.ID) == nil))
		properties = append(properties, p)
	}
	d.require(!inner.failed)
	return properties
}
