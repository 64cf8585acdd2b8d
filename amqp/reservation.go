package amqp

import (
	"slices"

	"warren/amqp/wire"
	"warren/frontend"
	"warren/mq"
	"warren/mq/basic"
)

// The connection's reader reserves the memory for a large body when it reads the content header, even if the
// channel is busy. If each channel made its own reservations, a channel could wait for memory that is freed
// only after the reader has read the rest of another body.

// bytesToReserve returns the memory to reserve for a frame: the body size if it is the header of a large body,
// otherwise 0.
func (c *conn) bytesToReserve(f wire.Frame) int64 {
	if f.Type != wire.FrameHeader {
		return 0
	}
	bodyBytes := wire.PeekBodyBytes(f.Payload)
	if bodyBytes <= frontend.ReserveAbove || bodyBytes > c.bodyBytesMax() {
		return 0 // slot.handleHeader rejects a body that is too large
	}
	return int64(bodyBytes)
}

// reserveForFrame tracks the arrival of a slot's large bodies, and blocks until memory is reserved for a new one.
// It returns false if the connection ends first. Only the reader calls it.
func (s *slot) reserveForFrame(f *wire.Frame) bool {
	c := s.conn
	if s.unreadBodyBytes > 0 {
		if s.unreadBodyBytes -= int64(len(f.Payload)); s.unreadBodyBytes <= 0 || f.Type != wire.FrameBody {
			s.unreadBodyBytes = 0
			c.InputArrived()
			if c.InputContended() {
				c.frames.Shrink()
			}
		}
	}
	bytes := c.bytesToReserve(*f)
	if bytes == 0 {
		return true
	}

	beforeWait := func() {
		c.flushPending()
		f.Payload = slices.Clone(f.Payload) // copy, so that the payload does not keep the old read buffer alive
		c.frames.Shrink()
	}
	r, err := c.ReserveRoutedInput(bytes, beforeWait, func() mq.Publish { return mq.Publish{Content: s.messageHead(f.Payload)} })
	if err != nil {
		if c.Context().Err() == nil {
			c.closeWithError(c.ClientError(err, "basic.publish"), classBasic, methodPublish)
		} else if !s.backlog.Busy() {
			s.discardFrame(*f)
		}
		c.Interrupt()
		return false
	}
	s.unreadBodyBytes = bytes
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reservations = append(s.reservations, r)
	return true
}

// messageHead returns the message that a content header begins, without a body. It returns nil if the reader cannot tell
// which queues that message will reach next.
func (s *slot) messageHead(header []byte) mq.Content {
	if s.backlog.Busy() || s.conn.caps.links { // a link can name its queue in another method
		return nil
	}
	if s.ch == nil || s.ch.tx != nil || s.incoming.stage != stageHeader {
		return nil
	}

	class, _, properties, err := wire.ParseHeader(header)
	if err != nil || class != classBasic {
		return nil
	}
	if _, _, _, _, _, err := basic.PeekPublish(properties); err != nil {
		return nil
	}

	msg := &s.incoming
	return mq.NewContent(string(msg.names[:msg.exchangeLen]), string(msg.names[msg.exchangeLen:]), properties, 0)
}

// takeReservation moves the reservation of a content header to the current message.
func (s *slot) takeReservation(f wire.Frame) {
	if s.conn.bytesToReserve(f) == 0 {
		return
	}
	s.releaseReservation()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.contentReservation = s.reservations[0]
	s.reservations = slices.Delete(s.reservations, 0, 1)
}

// releaseReservation is called when the slot no longer holds the current message.
func (s *slot) releaseReservation() { s.conn.ReleaseInput(&s.contentReservation) }
