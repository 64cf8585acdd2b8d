package format

import (
	"bytes"
	"encoding/binary"

	"warren/mq"
)

// offsetField is the encoded name and type letter of the header mq.StreamOffsetHeader.
const offsetField = string(rune(len(mq.StreamOffsetHeader))) + mq.StreamOffsetHeader + "l"

// WithStreamOffset returns a copy of a stream's message for delivery: with the offset header, and without
// BCC. It allocates once, unless the message already has one of these two headers.
func WithStreamOffset(c mq.Content, offset uint64) mq.Content {
	if table := peekProperty(c.Properties(), HasHeaders); bytes.Contains(table, []byte(mq.StreamOffsetHeader)) || bytes.Contains(table, []byte(bccHeader)) {
		c = editHeaders(c, nil, mq.StreamOffsetHeader, bccHeader)
	}
	be, old := binary.BigEndian, c.Properties()
	r := newReader(old)
	present := r.unreadProperties | HasHeaders
	contentType, encoding, fields := r.readEncoded(HasContentType), r.readEncoded(HasContentEncoding), r.readEncoded(HasHeaders)
	fields = fields[min(4, len(fields)):]
	tableBytes := len(fields) + len(offsetField) + 8
	size := 2 + len(contentType) + len(encoding) + 4 + tableBytes + len(r.rest)
	address := c[:len(c)-len(c.Body())-len(old)-4]

	b := append(make([]byte, 0, len(address)+4+size+len(c.Body())), address...)
	b = be.AppendUint16(be.AppendUint32(b, uint32(size)), uint16(present))
	b = be.AppendUint32(append(append(b, contentType...), encoding...), uint32(tableBytes))
	b = be.AppendUint64(append(append(b, fields...), offsetField...), offset)
	return append(append(b, r.rest...), c.Body()...)
}
