package wire

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// Append appends a packet in the encoding of a version.
func Append(b []byte, v Version, p Packet) []byte {
	if publish, ok := p.(*Publish); ok {
		return append(publish.AppendHead(b, v), publish.Payload...)
	}
	b = append(b, byte(p.Type())<<4|p.Type().fixedFlags())
	start := len(b)
	b = p.appendBody(b, v)
	var length [4]byte
	return slices.Insert(b, start, appendVarInt(length[:0], len(b)-start)...)
}

// AppendAck appends an Ack without properties. It does not allocate.
func AppendAck(b []byte, v Version, kind Type, id uint16, r Reason) []byte {
	start := len(b)
	b = (&Ack{ID: id, Reason: r}).appendBody(append(b, byte(kind)<<4|kind.fixedFlags(), 0), v)
	b[start+1] = byte(len(b) - start - 2)
	return b
}

// AppendHead appends all of the packet except its payload, which the caller can then write without a copy.
func (p *Publish) AppendHead(b []byte, v Version) []byte {
	b = append(b, byte(TypePublish)<<4|flagIf(p.Dup, publishDup)|p.QoS<<publishQoSShift|flagIf(p.Retain, publishRetain))
	return p.appendBody(appendVarInt(b, p.remainingBytes(v)), v)
}

// Size returns the size of the encoded packet.
func (p *Publish) Size(v Version) int {
	n := p.remainingBytes(v)
	return 1 + varIntBytes(n) + n
}

func (p *Publish) remainingBytes(v Version) int {
	n := 2 + len(p.Topic) + len(p.Payload)
	if p.QoS > 0 {
		n += 2
	}
	if v == V5 {
		n += varIntBytes(len(p.Properties)) + len(p.Properties)
	}
	return n
}

// appendBody omits the payload.
func (p *Publish) appendBody(b []byte, v Version) []byte {
	if b = appendField(b, p.Topic); p.QoS > 0 {
		b = binary.BigEndian.AppendUint16(b, p.ID)
	}
	return appendProperties(b, v, p.Properties)
}

func (p *Connect) appendBody(b []byte, v Version) []byte {
	v = cmp.Or(p.Version, v)
	flags := flagIf(p.CleanStart, connectCleanStart) |
		flagIf(p.HasUser || p.User != "", connectUser) | flagIf(p.HasPassword || p.Password != "", connectPassword)
	if w := p.Will; w != nil {
		flags |= connectWill | w.QoS<<connectWillQoSShift | flagIf(w.Retain, connectWillRetain)
	}
	b = binary.BigEndian.AppendUint16(append(appendField(b, v.protocolName()), byte(v)|flagIf(p.IsBridge, levelBridge), flags), p.KeepAlive)
	b = appendField(appendProperties(b, v, p.Properties), p.ClientID)
	if w := p.Will; w != nil {
		b = appendField(appendField(appendProperties(b, v, w.Properties), w.Topic), w.Payload)
	}
	if flags&connectUser != 0 {
		b = appendField(b, p.User)
	}
	if flags&connectPassword != 0 {
		b = appendField(b, p.Password)
	}
	return b
}

func (p *Connack) appendBody(b []byte, v Version) []byte {
	b = append(b, flagIf(p.SessionPresent && v != V31, 1))
	if v == V5 {
		return appendProperties(append(b, byte(p.Reason)), v, p.Properties)
	}
	code := slices.Index(returnCodes[:], p.Reason)
	if code < 0 {
		code = slices.Index(returnCodes[:], ServerUnavailable)
	}
	return append(b, byte(code))
}

func (p *Ack) appendBody(b []byte, v Version) []byte {
	return appendOutcome(binary.BigEndian.AppendUint16(b, p.ID), v, p.Reason, p.Properties)
}

// appendOutcome appends the reason code and the properties that end a packet. Both are optional.
func appendOutcome(b []byte, v Version, r Reason, p Properties) []byte {
	switch {
	case v != V5, r == Success && len(p) == 0:
		return b
	case len(p) == 0:
		return append(b, byte(r))
	}
	return appendProperties(append(b, byte(r)), v, p)
}

func (p *Subscribe) appendBody(b []byte, v Version) []byte {
	b = appendProperties(binary.BigEndian.AppendUint16(b, p.ID), v, p.Properties)
	for _, s := range p.Subscriptions {
		options := s.QoS
		if v == V5 {
			options |= flagIf(s.NoLocal, optionNoLocal) | flagIf(s.RetainAsPublished, optionRetainAsPublished) | s.RetainHandling<<optionRetainHandlingShift
		}
		b = append(appendField(b, s.Filter), options)
	}
	return b
}

func (p *Suback) appendBody(b []byte, v Version) []byte {
	b = appendProperties(binary.BigEndian.AppendUint16(b, p.ID), v, p.Properties)
	for _, r := range p.Reasons {
		if v != V5 {
			r = min(r, UnspecifiedError)
		}
		b = append(b, byte(r))
	}
	return b
}

func (p *Unsubscribe) appendBody(b []byte, v Version) []byte {
	b = appendProperties(binary.BigEndian.AppendUint16(b, p.ID), v, p.Properties)
	for _, filter := range p.Filters {
		b = appendField(b, filter)
	}
	return b
}

func (p *Unsuback) appendBody(b []byte, v Version) []byte {
	if v != V5 {
		return binary.BigEndian.AppendUint16(b, p.ID)
	}
	return (*Suback)(p).appendBody(b, v)
}

func (*Pingreq) appendBody(b []byte, _ Version) []byte  { return b }
func (*Pingresp) appendBody(b []byte, _ Version) []byte { return b }

func (p *Disconnect) appendBody(b []byte, v Version) []byte {
	return appendOutcome(b, v, p.Reason, p.Properties)
}

func (p *Auth) appendBody(b []byte, v Version) []byte {
	return appendOutcome(b, v, p.Reason, p.Properties)
}
