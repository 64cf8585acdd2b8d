package fork

import (
	"hash/crc32"
	"math"

	"warren/internal/fields"
	"warren/mq"
	"warren/mq/chunk"
)

// Message identifies a message of a queue, or a chunk of a stream, in a cluster and all its copies.
type Message struct {
	Queue mq.QueueID
	Seq   mq.Seq // of a chunk: its first offset plus 1
	Stamp uint32 // see queue.Stamps; 0 for a chunk, and for a message that is older than stamps
	// Checksum covers the content. It is needed only without a Stamp.
	Checksum uint32
	TimeMs   int64 // of a chunk
	// StagedIn is the group of a message that was stored before its client committed or released it, and otherwise 0.
	StagedIn mq.GroupID
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Checksum returns the Message.Checksum of a content.
func Checksum(c mq.Content) uint32 { return crc32.Checksum(c, castagnoli) }

// OfStored identifies a message of a queue.
func OfStored(id mq.QueueID, m *mq.Stored, stamp uint32) Message {
	return Message{Queue: id, Seq: m.Seq, Stamp: stamp, Checksum: Checksum(m.Content)}
}

// OfChunk identifies a chunk of a stream.
func OfChunk(id mq.QueueID, h chunk.Header) Message {
	return Message{Queue: id, Seq: mq.Seq(h.First + 1), TimeMs: h.TimeMs}
}

// Layout lists the stored fields.
func (m *Message) Layout(c *fields.Codec) {
	c.Uint(&m.Queue)
	c.Uint(&m.Seq)
	c.UpTo(math.MaxUint32, &m.Stamp, &m.Checksum)
	c.Uint(&m.StagedIn)
	c.Int(&m.TimeMs)
}

// AppendTo appends the output of Layout.
func (m Message) AppendTo(dst []byte) []byte { return fields.Encode(dst, m.Layout) }

// AppendMessages appends the input of ParseMessages.
func AppendMessages(dst []byte, messages []Message) []byte {
	return fields.Encode(dst, func(c *fields.Codec) { c.ToEnd(&messages, (*Message).Layout) })
}

// ParseMessages decodes the output of AppendMessages.
func ParseMessages(b []byte) (messages []Message, _ error) {
	err := fields.Decode(b, func(c *fields.Codec) { c.ToEnd(&messages, (*Message).Layout) })
	return messages, err
}
