package convert

import (
	"encoding/binary"

	"warren/mq/amqp10"
	"warren/mq/chunk"
)

// AppendDeliver appends the stream protocol's Deliver header and entries for a chunk. It converts
// the messages of a Content chunk to AMQP 1.0.
func AppendDeliver(dst []byte, c chunk.Chunk) []byte {
	h := c.Header()
	if h.Kind == chunk.Wire {
		return append(dst, c.Deliver()...)
	}
	start := len(dst)
	dst = append(dst, make([]byte, chunk.DeliverHeaderBytes)...)
	for _, e := range c.Entries() {
		entryStart := len(dst)
		dst = amqp10.AppendMessage(chunk.AppendEntry(dst, nil), entryContent(e, ""))
		binary.BigEndian.PutUint32(dst[entryStart:], uint32(len(dst)-entryStart-lengthBytes))
	}
	chunk.AppendDeliverHeader(dst[:start], h, dst[start+chunk.DeliverHeaderBytes:])
	return dst
}
