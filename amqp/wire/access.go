package wire

// AccessRequest requests an access ticket. It is a legacy method of AMQP 0-8.
type AccessRequest struct {
	Realm                                   string
	Exclusive, Passive, Active, Write, Read bool
}

func (AccessRequest) ID() (class, method uint16) { return 30, 10 }

func (m *AccessRequest) decode(d *decoder) {
	m.Realm = d.shortstr()
	d.bits(&m.Exclusive, &m.Passive, &m.Active, &m.Write, &m.Read)
}

func (m AccessRequest) append(dst []byte) []byte {
	dst = appendShortstr(dst, m.Realm)
	return appendBits(dst, m.Exclusive, m.Passive, m.Active, m.Write, m.Read)
}

// AccessRequestOk is the response to access.request.
type AccessRequestOk struct {
	Ticket uint16
}

func (AccessRequestOk) ID() (class, method uint16) { return 30, 11 }

func (m *AccessRequestOk) decode(d *decoder) {
	m.Ticket = d.short()
}

func (m AccessRequestOk) append(dst []byte) []byte {
	return appendShort(dst, m.Ticket)
}
