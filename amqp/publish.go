package amqp

import (
	"context"
	"unsafe"

	"warren/amqp/wire"
	"warren/frontend"
	"warren/mq"
	"warren/mq/basic"
)

const (
	// initialBodyBytesMax is the most that is allocated for a body when its header arrives. The buffer grows as more
	// of the body arrives.
	initialBodyBytesMax = 1 << 20
	// pooledBytesMax is the size of the largest message that uses a pooled buffer.
	pooledBytesMax = 256 << 10
	// Once 1/fullAllocDivisor of a message has arrived, memory is allocated for all of it.
	fullAllocDivisor = 8
)

type publishStage uint8

const (
	stageNone   publishStage = iota
	stageHeader              // basic.publish was received
	stageBody                // the header was received, and the body is incomplete
)

// partialPublish is a partially received publish. Its method, header and body arrive in separate frames (§4.2.6).
type partialPublish struct {
	stage          publishStage
	mandatory      bool
	isAMQP10       bool   // the body is a complete AMQP 1.0 message
	isDiscarded    bool   // names belongs to a basic.publish on a closing channel, whose header is yet to come
	isImmediate    bool   // likewise, for one that is refused for its flag immediate
	names          []byte // exchange, then routing key
	exchangeLen    int    // length of the exchange in names
	remainingBytes uint64 // body bytes not yet received
	publish        mq.Publish
	pooledBuffer   []byte // the content's buffer, if it is from Protocol.contentPool
}

// unexpectedFrameError returns the error for a frame that does not continue the publish.
func (a *partialPublish) unexpectedFrameError() *mq.Error {
	if a.stage == stageHeader {
		return mq.Errorf(mq.UnexpectedFrame, "expected content header for class 60, got non content header frame instead")
	}
	return mq.Errorf(mq.UnexpectedFrame, "expected content body, got non content body frame instead")
}

func (s *slot) handlePublish(payload []byte) error {
	var m wire.BasicPublish
	if err := wire.ParsePublish(payload, &m); err != nil {
		return err
	}
	msg := &s.incoming
	msg.names = append(append(msg.names[:0], m.Exchange...), m.RoutingKey...)
	msg.exchangeLen = len(m.Exchange)
	if m.Immediate {
		msg.isImmediate = true
		return errImmediate
	}

	msg.mandatory = m.Mandatory
	msg.isAMQP10 = false
	msg.stage = stageHeader
	return nil
}

func (s *slot) handleContentFrame(f wire.Frame) error {
	msg := &s.incoming
	switch {
	case msg.stage == stageNone:
		s.class, s.method = 0, 0
		return mq.Errorf(mq.UnexpectedFrame, "expected method frame, got non method frame instead")
	case msg.stage == stageHeader && f.Type == wire.FrameHeader:
		return s.handleHeader(f.Payload)
	case msg.stage == stageBody && f.Type == wire.FrameBody:
		if uint64(len(f.Payload)) > msg.remainingBytes {
			return mq.Errorf(mq.FrameError, "content body frame exceeds remaining content size")
		}
		msg.publish.Content = growContent(msg.publish.Content, len(f.Payload), msg.remainingBytes)
		msg.publish.Content = append(msg.publish.Content, f.Payload...)
		msg.remainingBytes -= uint64(len(f.Payload))
		if msg.remainingBytes > 0 {
			return nil
		}
		if msg.isAMQP10 {
			return s.submitAMQP10Publish()
		}
		return s.submitPublish()
	}
	return msg.unexpectedFrameError()
}

// growContent ensures capacity for n more bytes. It doubles the capacity until 1/fullAllocDivisor of the message has
// arrived, and then allocates the rest. Each step copies the received bytes: at most 16 MiB of a 128 MiB
// message.
func growContent(c mq.Content, n int, remainingBytes uint64) mq.Content {
	if len(c)+n <= cap(c) {
		return c
	}
	extra, receivedBytes := min(max(n, 2*cap(c)-len(c)), int(remainingBytes)), uint64(len(c)+n)
	if remainingBytes-uint64(n) <= receivedBytes*(fullAllocDivisor-1) {
		extra = int(remainingBytes)
	}
	return mq.Joined(len(c)+extra, c)
}

// handleHeader handles a content header. It checks the properties and the size before the body arrives; the
// broker checks the rest.
func (s *slot) handleHeader(payload []byte) error {
	class, bodyBytes, properties, err := wire.ParseHeader(payload)
	if err != nil {
		return err
	}
	if class == wire.ClassLink && s.conn.caps.keepsEncoding {
		return s.handleAMQP10Header(bodyBytes)
	}
	if class != classBasic {
		return mq.Errorf(mq.UnexpectedFrame, "expected content header for class 60, got one for class %d instead", class)
	}
	stamped, err := s.conn.Intercept(properties, bodyBytes)
	if err != nil {
		s.conn.RecordRefusedMessage(err, s.headOf(properties))
		return err
	}
	properties = stamped
	msg := &s.incoming
	deliveryMode, priority, expiration, _, _, err := basic.PeekPublish(properties)
	if err != nil {
		return err
	}
	properties, fault := s.withReplyTo(properties)
	expirationMs, expirationErr := frontend.ParseExpiration(expiration)
	if fault == nil {
		fault = expirationErr
	}
	msg.publish = mq.Publish{
		Mandatory: msg.mandatory, Persistent: deliveryMode == 2, Priority: priority, ExpirationMs: expirationMs, Fault: fault,
		Content: s.newContent(properties, int(min(bodyBytes, initialBodyBytesMax))), Mark: s.takeMark(),
	}
	msg.remainingBytes = bodyBytes
	msg.stage = stageBody
	if bodyBytes == 0 {
		return s.submitPublish()
	}
	return nil
}

// newContent allocates the current message, with capacity for bodyBytes of its body.
func (s *slot) newContent(properties []byte, bodyBytes int) mq.Content {
	msg := &s.incoming
	exchange, key := unsafeString(msg.names[:msg.exchangeLen]), unsafeString(msg.names[msg.exchangeLen:])
	bytes := mq.HeadBytes(exchange, key, properties) + bodyBytes
	if msg.pooledBuffer = nil; s.ch.tx != nil || bytes > pooledBytesMax { // a transaction keeps its messages
		return mq.NewContent(exchange, key, properties, bodyBytes)
	}
	msg.pooledBuffer = s.conn.protocol.contentPool.Get(bytes)
	return mq.ContentIn(msg.pooledBuffer, exchange, key, properties)
}

// unsafeString returns b as a string without copying. The result must not be retained.
func unsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// submitPublish passes a complete message to the broker.
func (s *slot) submitPublish() error {
	msg, ch, c := &s.incoming, s.ch, s.conn
	msg.stage = stageNone
	p := &msg.publish
	if !s.backlog.Busy() { // only the reader may set the field
		c.needsQuickAck = ch.confirms == nil
	}
	if isProgress(p.Content) {
		if ch.confirms != nil {
			p.Tag = ch.confirms.nextTag()
		}
		return s.finishPublish(mq.Confirmed, s.reportProgress(p.Content.Body()))
	}
	if ch.tx != nil {
		if err := ch.Stage(c.Context(), p); err != nil {
			return err
		}
		defer s.releaseReservation()
		err := ch.tx.addPublish(c.Context(), p, c.Config.TxMessageMax, s.flushIfReader)
		if err != nil {
			c.RecordRefusedMessage(err, p.Content)
		}
		return err
	}
	if ch.confirms != nil {
		p.Confirm, p.Tag = ch.confirms, ch.confirms.nextTag()
	}
	if s.backlog.Busy() {
		if ch.confirms == nil {
			s.publishingWithoutConfirms.Store(true)
		}
		return s.publishInBacklog(c.Context(), ch.Publish)
	}
	ch.CountPublishes(1, len(p.Content.Body()), ch.confirms != nil)
	outcome, err := ch.TryPublish(c.Context(), p)
	if outcome == mq.Throttled { // as in RabbitMQ, flow control and alarms block the whole connection
		p.Waits, p.MayPostpone = c.onPublishWait, true
		outcome, err = ch.PublishStaged(c.Context(), p)
		p.MayPostpone = false
	}
	if outcome == mq.Postponed {
		s.publishAsync()
		return nil
	}
	return s.finishPublish(outcome, err)
}

// flushIfReader calls conn.flushPending if the reader owns the slot.
func (s *slot) flushIfReader() {
	if !s.backlog.Busy() {
		s.conn.flushPending()
	}
}

// publishAsync publishes the current message on another goroutine, which may block while the reader serves
// other channels.
func (s *slot) publishAsync() {
	p := &s.incoming.publish
	s.publishingWithoutConfirms.Store(s.ch.confirms == nil)
	bytes := postponedPublishBytes + min(cap(p.Content), frontend.ReserveAbove) // a larger message has its own reservation
	wasFull := s.conn.IsBacklogFull(backlogBytesMax)                            // one message alone must not stop the acknowledgements behind it
	s.deferMethod(func(ctx context.Context) error { return s.publishInBacklog(ctx, s.ch.PublishStaged) }, int64(bytes))
	if wasFull {
		s.awaitBacklogSpace()
	}
}

// finishPublish releases the current message and reports its outcome to the publisher. The broker reports a
// pending outcome later.
func (s *slot) finishPublish(outcome mq.Outcome, err error) error {
	ch, c, p := s.ch, s.conn, &s.incoming.publish
	content, tag, mandatory := p.Content, p.Tag, p.Mandatory
	if p.Copied {
		c.protocol.contentPool.Put(s.incoming.pooledBuffer)
	}
	*p, s.incoming.pooledBuffer = mq.Publish{}, nil // so that an idle channel does not retain the message
	s.releaseReservation()
	if err != nil {
		return err
	}
	switch outcome {
	case mq.Pending:
		return nil
	case mq.Unroutable:
		if mandatory {
			c.out.queueReturn(ch, content, tag) // the writer confirms tag after it writes the return
			return nil
		}
		outcome = mq.Confirmed
	}
	if ch.confirms != nil {
		ch.confirms.Confirm(tag, outcome)
	}
	return nil
}
