package mqtt

import (
	"io"

	"warren/frontend"
	"warren/frontend/mqtt/wire"
	"warren/mq"
	core "warren/mq/mqtt"
)

// recordRemainingPublishes reads the packets behind the error that has ended the connection, and records their messages.
func (c *connection) recordRemainingPublishes() {
	bytesLeft := frontend.LingerBytesMax
	for !c.isFramingLost {
		h, err := c.packets.Peek()
		if err != nil {
			break
		}
		if h.Size > min(bytesLeft, pooledBytesMax) { // a closing connection reserves no memory
			if h.Type == wire.TypePublish {
				c.conn.RecordDiscarded(c.conn.Failure(), nil)
			}
			break
		}

		bytesLeft -= h.Size
		packet, err := c.packets.Next()
		if err != nil {
			break
		}
		if p, isPublish := packet.(*wire.Publish); isPublish {
			c.conn.RecordDiscarded(c.conn.Failure(), c.identify(p))
		}
	}
	_, _ = io.CopyN(io.Discard, c.conn, frontend.LingerBytesMax) // any error ends the wait
}

// identify returns the names by which a search finds a PUBLISH.
func (c *connection) identify(p *wire.Publish) mq.Content {
	var m core.Message
	_ = c.readMessage(&m, p) // the fields before an invalid one are enough
	return mq.NewContent(c.config.Exchange, c.config.Keys.RoutingKey(m.Topic), m.AppendProperties(nil), 0)
}
