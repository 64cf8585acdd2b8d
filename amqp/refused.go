package amqp

import (
	"warren/amqp/wire"
	"warren/frontend"
	"warren/mq"
	"warren/mq/basic"
)

var (
	errImmediate = mq.Errorf(mq.NotImplemented, "immediate=true")
	// closedByClient is the fate of the messages that a client sends during closeGrace.
	closedByClient = &frontend.Failure{Err: mq.Errorf(mq.ChannelError, "the client had closed its channel"), Action: "basic.publish"}
)

// headOf returns the current message without its body. It is valid until the next frame.
func (s *slot) headOf(properties []byte) mq.Content {
	_, _, _, _, _, malformed := basic.PeekPublish(properties)
	if malformed != nil {
		properties = nil
	}

	names, split := s.incoming.names, s.incoming.exchangeLen
	return mq.NewContent(unsafeString(names[:split]), unsafeString(names[split:]), properties, 0)
}

// recordDiscardedFrame records the messages that arrive while a failure closes their channel or connection. A publisher
// that does not wait for confirms can have thousands on their way.
func (s *slot) recordDiscardedFrame(f wire.Frame, cause *frontend.Failure) {
	msg := &s.incoming
	class, method, _ := wire.MethodID(f.Payload)

	switch {
	case f.Type == wire.FrameMethod && class == classBasic && method == methodPublish:
		var m wire.BasicPublish
		if wire.ParsePublish(f.Payload, &m) == nil {
			msg.names, msg.exchangeLen = append(append(msg.names[:0], m.Exchange...), m.RoutingKey...), len(m.Exchange)
			msg.isDiscarded = true
		}

	case f.Type == wire.FrameHeader && (msg.isDiscarded || msg.isImmediate || msg.stage == stageHeader):
		class, _, properties, err := wire.ParseHeader(f.Payload)
		switch {
		case err != nil, class != classBasic:
		case msg.isImmediate: // its own error has counted it
			s.conn.RecordRefusedMessage(errImmediate, s.headOf(properties))
		default:
			s.conn.RecordDiscarded(cause, s.headOf(properties))
		}
		msg.isDiscarded, msg.isImmediate, msg.stage = false, false, stageNone
	}
}

// recordIncompleteMessages records those whose bodies were arriving when the connection failed.
func (c *conn) recordIncompleteMessages() {
	for _, s := range c.slots {
		if s.incoming.stage == stageBody {
			c.RecordDiscarded(c.Failure(), s.incoming.publish.Content)
		}
	}
}

// recordFrameAfterClose records a message that follows the server's connection.close. The reader owns all slots by then.
func (c *conn) recordFrameAfterClose(f wire.Frame) {
	if s := c.slots[f.Channel]; s != nil {
		s.recordDiscardedFrame(f, c.Failure())
	}
}
