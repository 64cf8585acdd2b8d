package client

import (
	"fmt"

	"warren/amqp/wire"
	"warren/mq"
	"warren/mq/amqp10"
)

const (
	// bodyBytesMax is the highest max_message_size of RabbitMQ and Warren.
	bodyBytesMax = 512 << 20
	// untakenConfirmsMax limits the confirms in a channel's Inbox. It is far above the number of publishes
	// that a link leaves unconfirmed.
	untakenConfirmsMax = 1 << 17
	// frameBytesMax is the highest frame_max. The reader accepts it whatever has been negotiated,
	// because a server cannot split a content header.
	frameBytesMax = 1 << 20
)

// readLoop dispatches frames until the connection ends.
func (c *Conn) readLoop() error {
	for {
		f, err := c.in.Next()
		switch {
		case err != nil:
			return readError(err)
		case f.Type == wire.FrameHeartbeat:
		case f.Channel == 0:
			err = c.handleControlFrame(f)
		default:
			if ch := c.findChannel(f.Channel); ch != nil {
				err = ch.handleFrame(f)
			}
		}
		if err != nil {
			return err
		}
	}
}

func protocolError(problem any) error { return fmt.Errorf("the server violated AMQP: %v", problem) }

func (c *Conn) handleControlFrame(f wire.Frame) error {
	m, err := wire.ParseMethod(f.Payload)
	switch m := m.(type) {
	case nil:
		return protocolError(err)
	case *wire.ConnectionBlocked:
		c.blockedReason.Store(&m.Reason)
	case *wire.ConnectionUnblocked:
		c.blockedReason.Store(nil)
	case *wire.ConnectionCloseOk:
		return ErrClosed
	case *wire.ConnectionClose:
		// The writer may be blocked, and the reason is needed at once, so there is no close-ok.
		return serverError(m.ReplyCode, m.ReplyText)
	}
	return nil
}

// checkReplies fails if the server keeps sending requests without reading the replies, or keeps confirming
// publishes that were not made.
func (ch *Channel) checkReplies(m wire.Method) error {
	switch m.(type) {
	case *wire.BasicAck, *wire.BasicNack, *wire.BasicReturn:
		if ch.Confirms.Len() > untakenConfirmsMax {
			return protocolError("it sends more confirms than there are publishes")
		}
	case *wire.ChannelFlow, *wire.ChannelClose:
		if ch.conn.out.unsentReplies.Add(1) > unsentRepliesMax {
			return protocolError("it does not read the replies to its requests")
		}
	}
	return nil
}

// incomingMessage is a delivered or returned message whose frames are arriving.
type incomingMessage struct {
	isGetOk        bool // it is the response to a basic.get
	inProgress     bool
	isReturn       bool
	exchange, key  string
	inBody         bool       // the content header has arrived
	delivery       Delivery   // its Content is nil if the content is being discarded
	remainingBytes uint64     // body bytes not yet received
	assembler      *assembler // set if the body is an AMQP 1.0 message
}

func (ch *Channel) handleFrame(f wire.Frame) error {
	in := &ch.incoming
	switch {
	case f.Type == wire.FrameMethod:
		m, err := wire.ParseMethod(f.Payload)
		if err != nil {
			return protocolError(err)
		}
		in.delivery.Lease.Release() // a method frame aborts an incomplete message
		*in = incomingMessage{}
		ch.receiveMethod(m)
		return ch.checkReplies(m)
	case !in.inProgress || (f.Type == wire.FrameHeader) == in.inBody:
		return protocolError("unexpected content frame")
	case f.Type == wire.FrameHeader:
		if err := ch.receiveHeader(f.Payload); err != nil {
			return err
		}
	case uint64(len(f.Payload)) > in.remainingBytes:
		return protocolError("a body is longer than its header says")
	default:
		if in.assembler != nil {
			in.assembler.add(f.Payload)
		} else if spooled := in.delivery.Lease.spooled; spooled != nil {
			// errReleased is not fatal: Conn.Close releases the body, but the reader must continue until
			// close-ok arrives.
			if err := spooled.append(f.Payload); err != nil && err != errReleased {
				return err
			}
		} else if in.delivery.Content != nil {
			in.delivery.Content = append(in.delivery.Content, f.Payload...)
		}
		in.remainingBytes -= uint64(len(f.Payload))
	}
	if in.remainingBytes > 0 {
		return nil
	}
	if in.assembler != nil {
		in.assembler.finish()
	}
	if in.isReturn {
		if in.delivery.Content == nil {
			in.delivery.Content = mq.NewContent(in.exchange, in.key, nil, 0)
		}
		ch.Confirms.put(Confirm{Outcome: mq.Unroutable, Returned: in.delivery.Content})
	} else if closing := in.delivery.Lease == (Lease{}) && !ch.discardContent.Load(); closing || !ch.Deliveries.put(in.delivery) {
		in.delivery.Lease.Release()
	}
	if in.isGetOk {
		ch.deliverResponse(&wire.BasicGetOk{})
	}
	*in = incomingMessage{}
	return nil
}

// receiveHeader reserves the space for a delivery. The reader pauses only here, so it reads all
// confirms, responses and heartbeats that precede the next delivery.
func (ch *Channel) receiveHeader(payload []byte) error {
	in := &ch.incoming
	class, size, properties, err := wire.ParseHeader(payload)
	if err != nil {
		return protocolError(err)
	}
	if size > bodyBytesMax+amqp10.HeadBytesMax {
		return protocolError(fmt.Sprintf("a message of %d bytes", size))
	}
	in.inBody, in.remainingBytes = true, size
	if in.isReturn && ch.keepReturns.Load() {
		in.delivery.Content = mq.NewContent(in.exchange, in.key, properties, int(size))
		return nil
	}
	isWanted := func() bool { return !in.isReturn && !ch.discardContent.Load() }
	if class == wire.ClassLink && ch.conn.keepsEncoding {
		in.assembler, err = ch.conn.newAssembler(&in.delivery, isWanted)
		return err
	}
	lease, err := ch.conn.flow.acquireLease(ch.conn.lifetime.ctx, mq.HeadBytes(in.exchange, in.key, properties), int(size), isWanted)
	if lease != (Lease{}) {
		in.delivery.Lease, in.delivery.Content = lease, mq.NewContent(in.exchange, in.key, properties, int(size)-lease.spooled.Len())
	}
	return err
}

func (ch *Channel) receiveMethod(m wire.Method) {
	switch m := m.(type) {
	case *wire.LinkIdentity:
		ch.nextIdentity = m.Identity
	case *wire.BasicDeliver:
		ch.beginDelivery(m.DeliveryTag, m.Redelivered, m.Exchange, m.RoutingKey)
	case *wire.BasicGetOk:
		ch.beginDelivery(m.DeliveryTag, m.Redelivered, m.Exchange, m.RoutingKey)
		ch.incoming.isGetOk = true
	case *wire.BasicReturn:
		ch.incoming = incomingMessage{inProgress: true, exchange: string(m.Exchange), key: string(m.RoutingKey), isReturn: true}
	case *wire.BasicAck:
		ch.Confirms.put(Confirm{Seq: m.DeliveryTag, Multiple: m.Multiple, Outcome: mq.Confirmed})
	case *wire.BasicNack:
		ch.Confirms.put(Confirm{Seq: m.DeliveryTag, Multiple: m.Multiple, Outcome: mq.Rejected})
	case *wire.BasicCancel:
		ch.finish(ErrCancelled, &wire.ChannelClose{ReplyCode: replySuccess, ReplyText: "the consumer was cancelled"})
	case *wire.ChannelFlow:
		ch.send(&wire.ChannelFlowOk{Active: m.Active})
	case *wire.ChannelClose:
		if !ch.finish(serverError(m.ReplyCode, m.ReplyText), &wire.ChannelCloseOk{}) {
			// Both sides have closed the channel. The server's close-ok follows.
			ch.conn.out.add(func(dst []byte) []byte { return wire.AppendMethod(dst, ch.number, &wire.ChannelCloseOk{}) })
			return
		}
		ch.conn.removeChannel(ch.number)
	case *wire.ChannelCloseOk:
		ch.conn.removeChannel(ch.number)
		signal(ch.closeOkReceived)
	default:
		ch.deliverResponse(m)
	}
}

func (ch *Channel) beginDelivery(tag uint64, redelivered bool, exchange, key []byte) {
	d := Delivery{Tag: tag, Redelivered: redelivered, Identity: ch.nextIdentity}
	ch.nextIdentity = [16]byte{}
	ch.incoming = incomingMessage{inProgress: true, exchange: string(exchange), key: string(key), delivery: d}
}

func (ch *Channel) deliverResponse(m wire.Method) {
	select {
	case ch.responses <- m:
	default: // no request is waiting
	}
}
