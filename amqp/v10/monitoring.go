package v10

import (
	"warren/amqp/v10/wire"
	"warren/frontend"
	"warren/mq"
	"warren/mq/amqp10/codec"
)

// The limits of the client properties that a connection keeps for lists.
const clientPropertiesMax, clientPropertyBytesMax = 64, 1024

// linkInfo describes a link for operators.
type linkInfo = frontend.LinkInfo

// details describes the connection that a client has opened.
func (c *connection) details(open *wire.Open) frontend.Details {
	return frontend.Details{
		Protocol: "AMQP 1-0", ClientProperties: clientProperties(open.Properties), ContainerID: c.containerID,
		FrameMax: c.config.FrameMax, ChannelMax: c.channelMax, Heartbeat: c.config.Heartbeat,
	}
}

// clientProperties converts the properties of open that are text, booleans or integers.
func clientProperties(properties codec.Value) (t mq.Table) {
	for key, v := range properties.Pairs() {
		if !key.IsText() || len(key.Data)+len(v.Data) > clientPropertyBytesMax || len(t) == clientPropertiesMax {
			continue
		}
		f := mq.Field{Key: string(key.Data)}
		switch n, isInteger := v.Integer(); {
		case isInteger:
			f.Value = n
		case v.IsText():
			f.Value = string(v.Data)
		case v.Kind() == codec.Boolean:
			f.Value = v.IsTrue()
		default:
			continue
		}
		t = append(t, f)
	}
	return t
}

// Buffers implements frontend.Client.
func (c *connection) Buffers() (allocated, pending int) {
	allocated = int(c.readBufferBytes.Load())
	pending, busy := c.out.PendingBytes()
	if busy { // a busy writer has a buffer
		allocated += pending + frontend.WriteBytes
	}
	return allocated, pending
}

// fillState supplies the session's part of its channel's state. Any goroutine may call it.
func (s *session) fillState(state *frontend.ChannelState) {
	s.conn.out.Lock()
	defer s.conn.out.Unlock()
	s.publishing.fillState(state)
	s.deliveries.fillState(state)
	s.transactions.fillState(state)
}

// Sessions implements frontend.SessionLister.
func (c *connection) Sessions() (all []frontend.SessionInfo) {
	c.out.Lock()
	defer c.out.Unlock()
	for _, s := range sortedValues(c.sessions) {
		if !s.ended {
			all = append(all, s.describeLocked())
		}
	}
	return all
}

func (s *session) describeLocked() frontend.SessionInfo {
	var state frontend.ChannelState
	s.deliveries.fillState(&state)
	info := frontend.SessionInfo{
		Number: s.number, HandleMax: s.handleMax, NextIncomingID: s.incoming.nextID.Load(), NextOutgoingID: s.output.nextTransferID.Load(),
		RemoteIncomingWindow: s.output.remainingWindow(), RemoteOutgoingWindow: s.incoming.remoteOutgoing.Load(), Unsettled: state.Unacked,
	}
	if !s.isWindowClosed() {
		info.IncomingWindow = s.incoming.limit.Load() - info.NextIncomingID
	}
	for _, l := range sortedValues(s.links) {
		if l.handler == nil || l.detached {
			continue
		}
		link := l.info
		if link.Incoming {
			link.DeliveryCount, link.Credit = l.input.deliveryCount.Load(), l.credit()
		}
		l.handler.describe(&link)
		info.Links = append(info.Links, link)
	}
	return info
}

// infoOf returns the part of a link's description that the server's attach determines.
func (l *link) infoOf(a *wire.Attach) linkInfo {
	info := linkInfo{
		Handle: l.handle, Name: l.name, Incoming: l.role == wire.Receiver, MaxMessageBytes: a.MaxMessageSize,
		SettleMode: [...]string{"unsettled", "settled", "mixed"}[a.SenderSettleMode],
	}
	if info.Incoming && a.Target != nil {
		info.Address = a.Target.Address
	} else if !info.Incoming && a.Source != nil {
		info.Address = a.Source.Address
	}
	return info
}
