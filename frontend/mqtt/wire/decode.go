package wire

// Decode decodes exactly one packet, whose byte slices refer to b. Any error is an *Error. v may be zero for a
// CONNECT.
func Decode(b []byte, v Version) (Packet, error) {
	h, err := parseHeader(b, v)
	switch {
	case err != nil:
		return nil, err
	case h.Size == 0 || h.Size != len(b):
		return nil, Errorf(MalformedPacket, "the packet does not have the size that its header states")
	}
	d := decoder{rest: b[h.bodyOffset:], version: v}
	return d.readPacket(h, new(frequentPackets))
}

// Header is the fixed header of a packet.
type Header struct {
	Type Type
	Size int // of the whole packet

	flags      byte
	bodyOffset int
}

// parseHeader returns a Size of 0 if b ends too early. It reports an error as soon as b shows it.
func parseHeader(b []byte, v Version) (Header, error) {
	if len(b) == 0 {
		return Header{}, nil
	}
	h := Header{Type: Type(b[0] >> 4), flags: b[0] & 15}
	switch {
	case v == 0 && h.Type != TypeConnect:
		return h, Errorf(ProtocolError, "the first packet must be an MQTT CONNECT, but it starts with 0x%02X", b[0])
	case h.Type == 0, h.Type == TypeAuth && v != V5:
		return h, Errorf(ProtocolError, "the packet type %d is reserved", uint8(h.Type))
	case h.Type != TypePublish && h.flags != h.Type.fixedFlags() && v != V31: // 3.1 leaves the flags unused, or sets DUP
		return h, Errorf(MalformedPacket, "a %v must have the flags %d, not %d", h.Type, h.Type.fixedFlags(), h.flags)
	}
	remaining, size := parseVarInt(b[1:])
	switch {
	case size < 0, v == V5 && size > varIntBytes(remaining):
		return h, Errorf(MalformedPacket, "the remaining length has too many bytes")
	case size == 0:
		return h, nil
	case remaining > 0 && (h.Type == TypePingreq || h.Type == TypePingresp):
		return h, Errorf(MalformedPacket, "a %v must be empty", h.Type)
	}
	h.bodyOffset, h.Size = 1+size, 1+size+remaining
	return h, nil
}

// frequentPackets is the memory for the packets that are decoded without an allocation.
type frequentPackets struct {
	publish Publish
	ack     Ack
}

func (d *decoder) readPacket(h Header, into *frequentPackets) (p Packet, _ error) {
	switch t := h.Type; t {
	case TypeConnect:
		p = d.readConnect()
	case TypeConnack:
		p = d.readConnack()
	case TypePublish:
		d.readPublish(&into.publish, h.flags)
		p = &into.publish
	case TypePuback, TypePubrec, TypePubrel, TypePubcomp:
		into.ack.Kind, into.ack.ID = t, d.readID()
		into.ack.Reason, into.ack.Properties = d.readOutcome(t)
		p = &into.ack
	case TypeSubscribe:
		p = d.readSubscribe()
	case TypeSuback:
		p = d.readSuback(t)
	case TypeUnsubscribe:
		p = d.readUnsubscribe()
	case TypeUnsuback:
		p = (*Unsuback)(d.readSuback(t))
	case TypePingreq:
		p = &Pingreq{}
	case TypePingresp:
		p = &Pingresp{}
	case TypeDisconnect:
		reason, properties := d.readOutcome(t)
		p = &Disconnect{reason, properties}
	case TypeAuth:
		reason, properties := d.readOutcome(t)
		p = &Auth{reason, properties}
	}
	if len(d.rest) > 0 {
		d.fail(MalformedPacket, "%d bytes follow the last field of a %v", len(d.rest), h.Type)
	}
	if d.err != nil {
		return nil, d.err
	}
	return p, nil
}

// readConnect sets d.version, unless the protocol's name or level is unknown.
func (d *decoder) readConnect() *Connect {
	name, v := string(d.readBinary()), Version(d.readByte())
	isBridge := v == V31|levelBridge || v == V311|levelBridge
	if isBridge {
		v &^= levelBridge
	}
	switch {
	case name != V31.protocolName() && name != V5.protocolName():
		d.fail(ProtocolError, "the protocol name is %.16q, not \"MQTT\"", name)
	case v < V31 || v > V5 || name != v.protocolName():
		d.fail(UnsupportedProtocolVersion, "%s at level %d is not supported; use MQTT 3.1, 3.1.1 or 5.0", name, uint8(v))
	}
	if d.err != nil {
		return nil
	}
	d.version = v
	flags := d.readByte()
	p := &Connect{
		Version:     v,
		IsBridge:    isBridge,
		CleanStart:  flags&connectCleanStart != 0,
		HasUser:     flags&connectUser != 0,
		HasPassword: flags&connectPassword != 0,
	}
	willQoS, willRetain := flags>>connectWillQoSShift&3, flags&connectWillRetain != 0
	switch {
	case flags&connectReserved != 0 && v != V31:
		d.fail(MalformedPacket, "the reserved flag of CONNECT is set")
	case willQoS > 2:
		d.fail(MalformedPacket, "the QoS of the will is 3")
	case flags&connectWill == 0 && (willQoS > 0 || willRetain) && v != V31:
		d.fail(ProtocolError, "there is no will, but its QoS or retain flag is set")
	case p.HasPassword && !p.HasUser && v != V5:
		d.fail(ProtocolError, "there is a password without a user name")
	}
	p.KeepAlive, p.Properties = d.readUint16(), d.readProperties(TypeConnect)
	p.ClientID = string(d.readString("client identifier"))
	if flags&connectWill != 0 {
		p.Will = d.readWill(willQoS, willRetain)
	}
	// In 3.1, the length of the packet takes precedence over the flags for the credentials.
	if p.HasUser = p.HasUser && (v != V31 || len(d.rest) > 0); p.HasUser {
		p.User = string(d.readString("user name"))
	}
	if p.HasPassword = p.HasPassword && (v != V31 || len(d.rest) > 0); p.HasPassword {
		p.Password = string(d.readBinary())
	}
	return p
}

func (d *decoder) readWill(qos uint8, retain bool) *Will {
	properties, topic := d.readProperties(typeWill), d.readString("will topic")
	if len(topic) == 0 || hasWildcard(topic) {
		d.fail(ProtocolError, "the will topic must not be empty or contain + or #")
	}
	return &Will{Topic: string(topic), Payload: d.readBinary(), QoS: qos, Retain: retain, Properties: properties}
}

func (d *decoder) readConnack() *Connack {
	flags := d.readByte()
	p := &Connack{SessionPresent: flags == 1 && d.version != V31}
	if d.version == V5 {
		p.Reason, p.Properties = d.readReason(TypeConnack), d.readProperties(TypeConnack)
	} else if code := d.readByte(); int(code) < len(returnCodes) {
		p.Reason = returnCodes[code]
	} else {
		d.fail(ProtocolError, "the return code %d is reserved", code)
	}
	switch {
	case flags > 1:
		d.fail(MalformedPacket, "a reserved flag of CONNACK is set")
	case p.SessionPresent && p.Reason != Success:
		d.fail(ProtocolError, "a refused connection has a session")
	}
	return p
}

func (d *decoder) readPublish(p *Publish, flags byte) {
	*p = Publish{QoS: flags >> publishQoSShift & 3, Retain: flags&publishRetain != 0, Dup: flags&publishDup != 0}
	switch {
	case p.QoS > 2:
		d.fail(MalformedPacket, "the QoS of a PUBLISH is 3")
	case p.QoS == 0 && p.Dup && d.version != V31:
		d.fail(MalformedPacket, "a PUBLISH at QoS 0 has the DUP flag")
	}
	if p.Topic = d.readString("topic name"); hasWildcard(p.Topic) {
		d.fail(MalformedPacket, "a topic name must not contain + or #")
	}
	if p.QoS > 0 {
		p.ID = d.readID()
	}
	p.Properties = d.readProperties(TypePublish)
	if len(p.Topic) == 0 {
		if _, ok := p.Properties.Int(TopicAlias); !ok {
			d.fail(ProtocolError, "a PUBLISH has neither a topic name nor a Topic Alias")
		}
	}
	p.Payload = d.take(len(d.rest))
}

func (d *decoder) readID() uint16 {
	id := d.readUint16()
	if id == 0 {
		d.fail(ProtocolError, "a packet identifier must not be 0")
	}
	return id
}

func (d *decoder) readReason(t Type) Reason {
	r := Reason(d.readByte())
	if !r.ValidIn(t) || d.version != V5 && r > GrantedQoS2 && r != UnspecifiedError {
		d.fail(ProtocolError, "a %v cannot have the reason code 0x%02X", t, uint8(r))
	}
	return r
}

// readOutcome reverses appendOutcome.
func (d *decoder) readOutcome(t Type) (r Reason, p Properties) {
	if d.version == V5 && len(d.rest) > 0 {
		if r = d.readReason(t); len(d.rest) > 0 {
			p = d.readProperties(t)
		}
	}
	return r, p
}

func (d *decoder) readSubscribe() *Subscribe {
	p := &Subscribe{ID: d.readID(), Properties: d.readProperties(TypeSubscribe)}
	for d.hasNextFilter(len(p.Subscriptions)) {
		filter, options := d.readString("topic filter"), d.readByte()
		s := Subscription{
			Filter: string(filter), QoS: options & optionQoS, NoLocal: options&optionNoLocal != 0,
			RetainAsPublished: options&optionRetainAsPublished != 0, RetainHandling: options >> optionRetainHandlingShift & 3,
		}
		switch {
		case options&optionsReserved != 0, options > optionQoS && d.version != V5:
			d.fail(MalformedPacket, "a subscription has a reserved option")
		case s.QoS > 2 || s.RetainHandling > 2:
			d.fail(ProtocolError, "the QoS and the Retain Handling of a subscription must be 0, 1 or 2")
		}
		p.Subscriptions = append(p.Subscriptions, s)
	}
	return p
}

func (d *decoder) readUnsubscribe() *Unsubscribe {
	p := &Unsubscribe{ID: d.readID(), Properties: d.readProperties(TypeUnsubscribe)}
	for d.hasNextFilter(len(p.Filters)) {
		p.Filters = append(p.Filters, string(d.readString("topic filter")))
	}
	return p
}

// hasNextFilter reports whether another entry follows the n entries that have been read. There must be at least one.
func (d *decoder) hasNextFilter(n int) bool {
	switch {
	case n == 0 && len(d.rest) == 0:
		d.fail(ProtocolError, "the packet must refer to at least one topic filter")
	case n == FiltersMax && len(d.rest) > 0:
		d.fail(QuotaExceeded, "a packet may have at most %d topic filters", FiltersMax)
	}
	return len(d.rest) > 0
}

// readSuback reads a SUBACK or an UNSUBACK.
func (d *decoder) readSuback(t Type) *Suback {
	p := &Suback{ID: d.readID(), Properties: d.readProperties(t)}
	for (t == TypeSuback || d.version == V5) && d.hasNextFilter(len(p.Reasons)) {
		p.Reasons = append(p.Reasons, d.readReason(t))
	}
	return p
}
