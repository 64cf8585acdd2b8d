package client

import (
	"bytes"
	"context"
	"io"

	"warren/amqp/wire"
	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/format"
)

const classBasic = 60

// Publishing is a message to publish to its Content's exchange and routing key.
type Publishing struct {
	Content   mq.Content   // must not change after Publish
	Spooled   *SpooledBody // the body, if it is on disk instead of in Content
	Mandatory bool
	// The other fields need a server with the link extension; see Conn.Extended.
	Key    [16]byte // see Deduplicate; zero for none
	Number uint64   // see Deduplicate; 0 for the sequence number of the publish
	Queue  string   // if set, this queue receives the message without routing, and CC and BCC are ignored
	// Evidence lets the queue detect a reused Key (see mq.Evidence).
	Evidence mq.Evidence
}

// Confirm is the server's outcome for publishes: Confirmed or Rejected. A returned message is first reported
// as Unroutable, without a Seq, and later as Confirmed.
type Confirm struct {
	Seq      uint64
	Multiple bool // it also covers all earlier unconfirmed publishes
	Outcome  mq.Outcome
	Returned mq.Content // only the exchange and the routing key, unless KeepReturns was called
}

// KeepReturns makes Confirm.Returned the complete message, which is all that identifies a returned publish.
// Returned messages do not count against the connection's memory.
func (ch *Channel) KeepReturns() { ch.keepReturns.Store(true) }

// SelectConfirms requests a Confirm for each publish. It must precede the first Publish.
func (ch *Channel) SelectConfirms(ctx context.Context) error {
	return callDiscardResponse[*wire.ConfirmSelectOk](ctx, ch, &wire.ConfirmSelect{})
}

// Publish buffers a message and returns its sequence number, which starts at 1. It waits while
// the buffer is full.
func (ch *Channel) Publish(ctx context.Context, p Publishing) (seq uint64, _ error) {
	if err := ch.conn.checkLinkMark(&p); err != nil {
		return 0, err
	}
	if notFull := ch.conn.out.waitChanIfFull(); notFull != nil {
		select {
		case <-notFull:
		case <-ch.Done():
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	}
	if err := ch.Err(); err != nil {
		return 0, err
	}
	ch.appendFrames(func(dst []byte) []byte {
		ch.publishCount++
		seq = ch.publishCount
		dst = p.appendLinkMark(dst, ch.number, seq)
		dst = wire.AppendMethod(dst, ch.number, &wire.BasicPublish{Exchange: p.Content.Exchange(), RoutingKey: p.Content.RoutingKey(), Mandatory: p.Mandatory})
		return ch.appendContentLocked(dst, &p)
	})
	if seq == 0 { // the channel is being closed
		<-ch.Done()
		return 0, ch.Err()
	}
	return seq, nil
}

// appendContentLocked appends the content header and the body. The lock of the connection's writer must be held.
func (ch *Channel) appendContentLocked(dst []byte, p *Publishing) []byte {
	if ch.conn.keepsEncoding && format.IsAMQP10(p.Content) {
		payload := amqp10.NewPayload(p.Content, p.body(), amqp10.Overrides{})
		dst = wire.AppendHeader(dst, ch.number, wire.ClassLink, uint64(payload.Len()), []byte(wire.NoProperties))
		ch.conn.out.addLargeBodyLocked(largeBody{offset: len(dst), channel: ch.number, size: payload.Len(), source: payload})
		return dst
	}
	size := len(p.Content.Body()) + p.Spooled.Len()
	dst = wire.AppendHeader(dst, ch.number, classBasic, uint64(size), format.Properties091(p.Content))
	if p.Spooled == nil && size <= smallBodyBytes {
		return wire.AppendBody(dst, ch.number, p.Content.Body(), ch.conn.frameMax)
	}
	ch.conn.out.addLargeBodyLocked(largeBody{offset: len(dst), channel: ch.number, size: size, source: p.body()})
	return dst
}

// body returns a reader of the body, whether that is in memory or on disk.
func (p *Publishing) body() *io.SectionReader {
	if p.Spooled != nil {
		return io.NewSectionReader(p.Spooled, 0, int64(p.Spooled.Len()))
	}
	body := p.Content.Body()
	return io.NewSectionReader(bytes.NewReader(body), 0, int64(len(body)))
}
