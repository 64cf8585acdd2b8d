package format

import (
	"bytes"
	"encoding/binary"

	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/basic"
)

// offsetField is the encoded name and type letter of the header mq.StreamOffsetHeader.
const offsetField = string(rune(len(mq.StreamOffsetHeader))) + mq.StreamOffsetHeader + "l"

// WithStreamOffset returns a copy of a stream's message for delivery: with the offset header, and without
// BCC. It allocates once, unless the message already has one of these two headers.
func WithStreamOffset(c mq.Content, offset uint64) mq.Content {
	if IsAMQP10(c) {
		return amqp10.WithStreamOffset(c, offset)
	}
	if table := peek(c, basic.HasHeaders); bytes.Contains(table, []byte(mq.StreamOffsetHeader)) || bytes.Contains(table, []byte(bccHeader)) {
		c = editHeaders(c, nil, mq.StreamOffsetHeader, bccHeader)
	}
	var field [len(offsetField) + 8]byte
	binary.BigEndian.PutUint64(field[copy(field[:], offsetField):], offset)
	old, body := c.Properties(), c.Body()
	start := len(c) - len(body) - len(old)
	b := append(make([]byte, 0, len(c)+2+4+len(field)), c[:start]...)
	b = basic.AppendWithFields(b, old, field[:])
	binary.BigEndian.PutUint32(b[start-4:], uint32(len(b)-start))
	return append(b, body...)
}
