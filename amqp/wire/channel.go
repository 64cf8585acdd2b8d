package wire

// ChannelOpen opens a channel.
type ChannelOpen struct{}

func (ChannelOpen) ID() (class, method uint16) { return 20, 10 }

func (*ChannelOpen) decode(d *decoder) {
	d.shortBytes() // reserved
}

func (ChannelOpen) append(dst []byte) []byte {
	return append(dst, 0) // reserved
}

// ChannelOpenOk is the response to channel.open.
type ChannelOpenOk struct{}

func (ChannelOpenOk) ID() (class, method uint16) { return 20, 11 }

func (*ChannelOpenOk) decode(d *decoder) {
	d.longBytes() // reserved
}

func (ChannelOpenOk) append(dst []byte) []byte {
	return append(dst, 0, 0, 0, 0) // reserved
}

// ChannelFlow asks the peer to stop or resume sending content.
type ChannelFlow struct {
	Active bool
}

func (ChannelFlow) ID() (class, method uint16) { return 20, 20 }

func (m *ChannelFlow) decode(d *decoder) {
	d.bits(&m.Active)
}

func (m ChannelFlow) append(dst []byte) []byte {
	return appendBits(dst, m.Active)
}

// ChannelFlowOk is the response to channel.flow.
type ChannelFlowOk struct {
	Active bool
}

func (ChannelFlowOk) ID() (class, method uint16) { return 20, 21 }

func (m *ChannelFlowOk) decode(d *decoder) {
	d.bits(&m.Active)
}

func (m ChannelFlowOk) append(dst []byte) []byte {
	return appendBits(dst, m.Active)
}

// ChannelClose closes the channel. ClassID and MethodID identify the method that failed, if any.
type ChannelClose ConnectionClose

func (ChannelClose) ID() (class, method uint16) { return 20, 40 }

func (m *ChannelClose) decode(d *decoder) { (*ConnectionClose)(m).decode(d) }

func (m ChannelClose) append(dst []byte) []byte { return ConnectionClose(m).append(dst) }

// ChannelCloseOk is the response to channel.close.
type ChannelCloseOk struct{ noArguments }

func (ChannelCloseOk) ID() (class, method uint16) { return 20, 41 }
