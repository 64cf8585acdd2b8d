package amqp

import (
	"warren/amqp/wire"
	"warren/mq"
	"warren/mq/amqp10"
)

// This file implements wire.EncodingCapability, with which a shovel moves AMQP 1.0 messages without converting them.

// bodyBytesMax returns the highest size that a content header may declare.
func (c *conn) bodyBytesMax() uint64 {
	if c.caps.keepsEncoding {
		return uint64(c.Config.MaxMessageBytes) + amqp10.HeadBytesMax
	}
	return uint64(c.Config.MaxMessageBytes)
}

// handleAMQP10Header handles the content header of an AMQP 1.0 message.
func (s *slot) handleAMQP10Header(size uint64) error {
	if size == 0 {
		return mq.Errorf(mq.PreconditionFailed, "the AMQP 1.0 message has no section")
	}
	if size > s.conn.bodyBytesMax() {
		return mq.Errorf(mq.PreconditionFailed, "message size %d is larger than configured max size %d", size, s.conn.Config.MaxMessageBytes)
	}
	msg := &s.incoming
	msg.publish = mq.Publish{Mandatory: msg.mandatory, Content: s.newContent(nil, int(min(size, initialBodyBytesMax))), Mark: s.takeMark()}
	msg.stage, msg.remainingBytes, msg.isAMQP10 = stageBody, size, true
	return nil
}

// submitAMQP10Publish checks a complete AMQP 1.0 message like that of any publisher, and passes it to the broker.
func (s *slot) submitAMQP10Publish() error {
	p := &s.incoming.publish
	var m amqp10.Message
	if err := m.Parse(p.Content.Body()); err != nil {
		return err
	}
	if err := s.conn.InterceptAMQP10(&m); err != nil {
		return err
	}
	p.Content = m.ContentIn(nil, string(p.Content.Exchange()), string(p.Content.RoutingKey()))
	p.Persistent, p.Priority, p.ExpirationMs = m.Durable, m.Priority, m.TTLMs
	return s.submitPublish()
}

// encodeAMQP10Content encodes an AMQP 1.0 message as the body of a delivery. It converts a message that no
// destination would accept in that form.
func (w *encoder) encodeAMQP10Content(it *item) error {
	head, body, footer := amqp10.AppendHead(nil, it.content, false)
	if !amqp10.IsValid(head, body, footer) {
		return w.encodeBasicContent(it)
	}
	w.Buf = wire.AppendHeader(w.Buf, it.channel, wire.ClassLink, uint64(len(head)+len(body)+len(footer)), []byte(wire.NoProperties))
	for _, part := range [...][]byte{head, body, footer} {
		if err := w.encodeBody(it, part); err != nil {
			return err
		}
	}
	return nil
}
