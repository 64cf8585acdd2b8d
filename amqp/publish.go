package amqp

import (
	"context"
	"unsafe"

	"warren/amqp/wire"
	"warren/frontend"
	"warren/mq"
	"warren/mq/format"
)

const (
	// eagerBytes is the largest body for which room is made when it is announced;
	// more is made as it arrives.
	eagerBytes = 1 << 20
	// pooledBytes bounds the messages whose memory is used again.
	pooledBytes = 256 << 10
	// fullAllocDivisor of a message has to have come until room is made for all of it.
	fullAllocDivisor = 8
)

type assemblyStage uint8

const (
	stageNone   assemblyStage = iota
	stageHeader               // basic.publish has come
	stageBody                 // the header has come, body is missing
)

// assembly is a publish that is arriving: method, header and body are frames
// of their own (§4.2.6).
type assembly struct {
	stage     assemblyStage
	mandatory bool
	names     []byte // exchange, then routing key
	exchange  int    // bytes of names
	missing   uint64 // bytes of body
	publish   mq.Publish
	pooled    []byte // where its content is, if that is of Protocol.contents
}

// unexpectedFrameError is the error of a frame that does not go on with the publish.
func (a *assembly) unexpectedFrameError() *mq.Error {
	if a.stage == stageHeader {
		return mq.Errorf(mq.UnexpectedFrame, "expected content header for class 60, got non content header frame instead")
	}
	return mq.Errorf(mq.UnexpectedFrame, "expected content body, got non content body frame instead")
}

// publish handles basic.publish.
func (s *slot) publish(payload []byte) error {
	var m wire.BasicPublish
	if err := wire.ParsePublish(payload, &m); err != nil {
		return err
	}
	if m.Immediate {
		return mq.Errorf(mq.NotImplemented, "immediate=true")
	}
	a := &s.content
	a.names = append(append(a.names[:0], m.Exchange...), m.RoutingKey...)
	a.exchange = len(m.Exchange)
	a.mandatory = m.Mandatory
	a.stage = stageHeader
	return nil
}

// handleContentFrame handles a content header or a piece of body.
func (s *slot) handleContentFrame(f wire.Frame) error {
	a := &s.content
	switch {
	case a.stage == stageNone:
		s.class, s.method = 0, 0
		return mq.Errorf(mq.UnexpectedFrame, "expected method frame, got non method frame instead")
	case a.stage == stageHeader && f.Type == wire.FrameHeader:
		return s.handleHeader(f.Payload)
	case a.stage == stageBody && f.Type == wire.FrameBody:
		if uint64(len(f.Payload)) > a.missing {
			return mq.Errorf(mq.FrameError, "content body frame exceeds remaining content size")
		}
		a.publish.Content = grow(a.publish.Content, len(f.Payload), a.missing)
		a.publish.Content = append(a.publish.Content, f.Payload...)
		a.missing -= uint64(len(f.Payload))
		if a.missing > 0 {
			return nil
		}
		return s.submitPublish()
	}
	return a.unexpectedFrameError()
}

// grow makes room for n more bytes: twice what there is, and once a share of the
// message has come, all that is missing. Each step copies what has come: of
// 128 MiB, 16 at the most.
func grow(c mq.Content, n int, missing uint64) mq.Content {
	if len(c)+n <= cap(c) {
		return c
	}
	extra, have := min(max(n, 2*cap(c)-len(c)), int(missing)), uint64(len(c)+n)
	if missing-uint64(n) <= have*(fullAllocDivisor-1) {
		extra = int(missing)
	}
	return mq.Joined(len(c)+extra, c)
}

// handleHeader handles a content header. Whether the message is well-formed and not
// too large is checked before there is a body, the rest by the broker.
func (s *slot) handleHeader(payload []byte) error {
	class, bodyBytes, properties, err := wire.ParseHeader(payload)
	if err != nil {
		return err
	}
	if class != classBasic {
		return mq.Errorf(mq.UnexpectedFrame, "expected content header for class 60, got one for class %d instead", class)
	}
	if properties, err = s.conn.Intercept(properties, bodyBytes); err != nil {
		return err
	}
	a := &s.content
	deliveryMode, priority, expiration, _, _, err := format.PeekProperties(properties)
	if err != nil {
		return err
	}
	properties, fault := s.withReplyTo(properties)
	expirationMs, expirationErr := frontend.ParseExpiration(expiration)
	if fault == nil {
		fault = expirationErr
	}
	a.publish = mq.Publish{
		Mandatory: a.mandatory, Persistent: deliveryMode == 2, Priority: priority, ExpirationMs: expirationMs, Fault: fault,
		Content: s.newContent(properties, int(min(bodyBytes, eagerBytes))), Mark: s.takeMark(),
	}
	a.missing = bodyBytes
	a.stage = stageBody
	if bodyBytes == 0 {
		return s.submitPublish()
	}
	return nil
}

// newContent begins the message in hand, with room for so much of its body.
func (s *slot) newContent(properties []byte, bodyBytes int) mq.Content {
	a := &s.content
	exchange, key := unsafeString(a.names[:a.exchange]), unsafeString(a.names[a.exchange:])
	bytes := mq.HeadBytes(exchange, key, properties) + bodyBytes
	if a.pooled = nil; s.ch.tx != nil || bytes > pooledBytes { // a transaction keeps its messages
		return mq.NewContent(exchange, key, properties, bodyBytes)
	}
	a.pooled = s.conn.protocol.contents.Get(bytes)
	return mq.ContentIn(a.pooled, exchange, key, properties)
}

// unsafeString is b as a string without a copy; for callees that do not keep it.
func unsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// submitPublish hands a complete message to the broker.
func (s *slot) submitPublish() error {
	a, ch, c := &s.content, s.ch, s.conn
	a.stage = stageNone
	p := &a.publish
	if !s.async { // else this is not the reader's goroutine
		c.needsQuickAck = ch.confirms == nil
	}
	if ch.tx != nil {
		if err := ch.Stage(c.Context(), p); err != nil {
			return err
		}
		if limit := c.Config.TxMessageMax; limit > 0 && ch.tx.publishes.Len() >= limit {
			return mq.Errorf(mq.PreconditionFailed, "transaction has reached the maximum of %d uncommitted publishes", limit)
		}
		defer s.releaseReservation()
		return ch.tx.addPublish(c.Context(), p, s.flushIfReader)
	}
	if ch.confirms != nil {
		p.Confirm, p.Tag = ch.confirms, ch.confirms.nextTag()
	}
	if !s.async { // the reader has other channels, whose acks must not wait
		p.Prompt, p.Waits = true, c.onPublishWait
	} else if ch.confirms == nil {
		s.publishing.Store(true)
	}
	outcome, err := ch.Publish(c.Context(), p)
	if outcome == mq.Postponed {
		return s.publishAsync()
	}
	return s.finishPublish(outcome, err)
}

// flushIfReader hands on what the reader has gathered, if this is the reader's goroutine.
func (s *slot) flushIfReader() {
	if !s.async {
		s.conn.flushPending()
	}
}

// publishAsync has the broker take the message in hand when it can, while the
// reader goes on with other channels.
func (s *slot) publishAsync() error {
	s.publishing.Store(s.ch.confirms == nil)
	return s.runAsyncNoTimeout(func(ctx context.Context) error {
		p := &s.content.publish
		p.Prompt, p.Waits = false, nil
		return s.finishPublish(s.ch.PublishStaged(ctx, p))
	})
}

// finishPublish tells the publisher what became of the message in hand, unless the
// broker will.
func (s *slot) finishPublish(outcome mq.Outcome, err error) error {
	ch, c, p := s.ch, s.conn, &s.content.publish
	content, tag, mandatory := p.Content, p.Tag, p.Mandatory
	if p.Copied {
		c.protocol.contents.Put(s.content.pooled)
	}
	*p, s.content.pooled = mq.Publish{}, nil // an idle channel keeps no message alive
	s.releaseReservation()
	if err != nil {
		return err
	}
	switch outcome {
	case mq.Pending:
		return nil
	case mq.Unroutable:
		if mandatory {
			c.out.queueReturn(ch, content, tag) // confirms tag once it is written
			return nil
		}
		outcome = mq.Confirmed
	}
	if ch.confirms != nil {
		ch.confirms.Confirm(tag, outcome)
	}
	return nil
}
