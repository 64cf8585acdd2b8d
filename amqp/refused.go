package amqp

import (
	"warren/amqp/wire"
	"warren/mq"
	"warren/mq/format"
)

// errChannelClosing is the fate of the messages that a client has sent before it learned of its channel's error.
var errChannelClosing = mq.Errorf(mq.ChannelError, "an earlier error has closed the channel")

// recordRefusedHeader records the current message, whose body will not be read.
func (s *slot) recordRefusedHeader(err error, properties []byte) {
	_, _, _, _, _, malformed := format.PeekProperties(properties)
	if malformed != nil {
		properties = nil
	}

	names, split := s.incoming.names, s.incoming.exchangeLen
	s.conn.RecordRefusedMessage(err, mq.NewContent(unsafeString(names[:split]), unsafeString(names[split:]), properties, 0))
}

// recordDiscardedFrame records the messages that arrive while the server closes their channel. A publisher that does not
// wait for confirms can have thousands on their way.
func (s *slot) recordDiscardedFrame(f wire.Frame) {
	msg := &s.incoming
	class, method, _ := wire.MethodID(f.Payload)

	switch {
	case f.Type == wire.FrameMethod && class == classBasic && method == methodPublish:
		var m wire.BasicPublish
		if wire.ParsePublish(f.Payload, &m) == nil {
			msg.names, msg.exchangeLen = append(append(msg.names[:0], m.Exchange...), m.RoutingKey...), len(m.Exchange)
			msg.isDiscarded = true
		}
	case f.Type == wire.FrameHeader && msg.isDiscarded:
		msg.isDiscarded = false
		class, _, properties, err := wire.ParseHeader(f.Payload)
		if err == nil && class == classBasic {
			s.recordRefusedHeader(errChannelClosing, properties)
		}
	}
}
