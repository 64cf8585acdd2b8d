package wire

import (
	"encoding/binary"

	"warren/mq"
	"warren/mq/chunk"
)

// Publish carries the entries of one publisher.
type Publish struct {
	Publisher uint8
	Filtered  bool // version 2, in which each entry has a filter value
	Entries   []mq.StreamEntry
}

func (*Publish) Key() Key { return KeyPublish }

func (m *Publish) fields(c *codec) {
	c.version2Flag(&m.Filtered)
	c.u8(&m.Publisher)
	array(c, &m.Entries, streamEntry)
}

func streamEntry(c *codec, e *mq.StreamEntry) {
	if u64(c, &e.ID); c.version == 2 {
		c.shortBytes(&e.Filter)
	}
	if !c.decoding {
		c.b = append(c.b, e.Entry...)
		return
	}
	var ok bool
	if e.Entry, c.b, ok = chunk.SplitEntry(c.b); !ok {
		c.fail()
	}
}

// version2Flag encodes or decodes a flag that is set if the frame has version 2.
func (c *codec) version2Flag(v *bool) {
	if c.decoding {
		*v = c.version == 2
	} else if *v {
		c.version = 2
	}
}

// PublishConfirm lists the publishing IDs of entries that were stored.
type PublishConfirm struct {
	Publisher uint8
	IDs       []uint64
}

func (*PublishConfirm) Key() Key { return KeyPublishConfirm }

func (m *PublishConfirm) fields(c *codec) {
	c.u8(&m.Publisher)
	array(c, &m.IDs, u64[uint64])
}

// PublishError lists the publishing IDs of entries that were refused.
type PublishError struct {
	Publisher uint8
	Failures  []Failure
}

// Failure is one refused entry.
type Failure struct {
	ID   uint64
	Code Code
}

func (*PublishError) Key() Key { return KeyPublishError }

func (m *PublishError) fields(c *codec) {
	c.u8(&m.Publisher)
	array(c, &m.Failures, func(c *codec, f *Failure) {
		u64(c, &f.ID)
		u16(c, &f.Code)
	})
}

// Deliver carries one chunk to a subscription.
type Deliver struct {
	Subscription uint8
	HasCommitted bool   // the frame has version 2, which includes Committed
	Committed    uint64 // the first offset of the stream's last chunk
	Chunk        []byte // as chunk.Chunk.Deliver returns it
}

func (*Deliver) Key() Key { return KeyDeliver }

func (m *Deliver) fields(c *codec) {
	c.version2Flag(&m.HasCommitted)
	if c.u8(&m.Subscription); m.HasCommitted {
		u64(c, &m.Committed)
	}
	if !c.decoding {
		c.b = append(c.b, m.Chunk...)
	} else {
		m.Chunk = c.take(max(len(c.b), chunk.DeliverHeaderBytes))
	}
}

// First returns the offset of the chunk's first message.
func (m *Deliver) First() uint64 { return binary.BigEndian.Uint64(m.Chunk[24:]) }

// Records returns the number of the chunk's messages.
func (m *Deliver) Records() uint32 { return binary.BigEndian.Uint32(m.Chunk[4:]) }

// Entries returns the chunk's entries, which chunk.SplitEntry separates.
func (m *Deliver) Entries() []byte { return m.Chunk[chunk.DeliverHeaderBytes:] }
