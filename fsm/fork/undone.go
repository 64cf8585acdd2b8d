package fork

import (
	"crypto/sha256"
	"encoding/binary"

	"warren/internal/fields"
	"warren/mq"
)

// An undo gives its messages new seqs, so a restore recognizes them by their content.

// UndonePage lists some of the messages that an undo has brought back to a queue.
type UndonePage struct {
	Digests []uint64 `json:"digests,omitempty"`
	Next    mq.Seq   `json:"next,omitempty"` // where the next page begins, or 0 after the last
}

// Layout lists the fields that a leader sends.
func (p *UndonePage) Layout(c *fields.Codec) {
	c.Uint(&p.Next)
	c.ToEnd(&p.Digests, fields.Uint)
}

// Digest identifies a content among the millions of a queue, which a Checksum does not.
func Digest(c mq.Content) uint64 {
	sum := sha256.Sum256(c)
	return binary.BigEndian.Uint64(sum[:])
}
