package stomp

import (
	"cmp"
	"errors"
	"io"
	"math"

	"warren/frontend"
	"warren/frontend/stomp/wire"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

// identify returns the names by which a search finds a SEND, whatever else is wrong with it.
func (c *connection) identify(f *wire.Frame) mq.Content {
	short := func(header string) string {
		value := f.Get(header, "")
		return value[:min(len(value), math.MaxUint8)]
	}

	d, err := c.config.destinationOf(f)
	if err != nil {
		d = destination{key: short("destination")}
	}

	properties := basic.Properties{
		Present:       basic.HasMessageID | basic.HasCorrelationID,
		MessageID:     cmp.Or(short("amqp-message-id"), short("message-id")),
		CorrelationID: short("correlation-id"),
	}
	return format.Encode(d.exchange, d.key, properties, nil)
}

// recordRejectedSend records a SEND that has a fault. The errors of the broker are recorded where they arise.
func (c *connection) recordRejectedSend(f *wire.Frame, err error) {
	if _, isFault := errors.AsType[*fault](err); isFault {
		c.conn.RecordRefusedMessage(&mq.Error{Code: mq.PreconditionFailed}, c.identify(f))
	}
}

// recordRemainingSends reads the frames behind the error that has ended the connection, and records their messages.
func (c *connection) recordRemainingSends() {
	input := &io.LimitedReader{R: c.conn, N: frontend.LingerBytesMax}
	c.frames.Redirect(input)
	c.frames.ReserveAbove = pooledBytesMax
	c.frames.Reserve = func(head *wire.Frame, _ int) error { // a closing connection reserves no memory
		c.recordDiscardedFrame(head)
		return io.EOF
	}

	for !c.isFramingLost {
		f, err := c.frames.Next()
		if err != nil {
			break
		}
		c.recordDiscardedFrame(f)
	}
	_, _ = io.Copy(io.Discard, input) // any error ends the wait
}

func (c *connection) recordDiscardedFrame(f *wire.Frame) {
	if f.Command == "SEND" {
		c.conn.RecordDiscarded(c.conn.Failure(), c.identify(f))
	}
}
