// Package wire writes and reads frames on a connection between two nodes. It coalesces queued frames into few
// writes, and adds checksums to connections without TLS. It does not interpret frames.
package wire

import (
	"errors"
	"io"

	"warren/internal/buffer"
	"warren/internal/fields"
)

// ReadBytes is the size of the buffer for reading frames. It can be small because checksummed and TLS
// connections have their own larger buffers, and longer reads bypass it.
const ReadBytes = 4 << 10

// ErrTooLong is returned for a frame that exceeds its size limit.
var ErrTooLong = errors.New("frame longer than allowed")

// pooledBytesMin is the smallest body that is read into pooled memory. Smaller ones are rarely returned to
// the pool.
const pooledBytesMin = 1 << 10

// ReadBody reads n bytes, into memory from pool if pool is not nil. It does not trust n: it first allocates
// at most step bytes, and then at most doubles the buffer each time the data has filled it.
func ReadBody(r io.Reader, n, step int, pool *buffer.Pool) ([]byte, error) {
	if n < pooledBytesMin || n > step {
		pool = nil
	}
	buf := pool.Get(min(n, step))[:min(n, step)]
	if _, err := io.ReadFull(r, buf); err != nil {
		return nil, err
	}
	for len(buf) < n {
		filled := len(buf)
		next := make([]byte, min(n, filled*2))
		copy(next, buf)
		if _, err := io.ReadFull(r, next[filled:]); err != nil {
			return nil, err
		}
		buf = next
	}
	return buf, nil
}

// ErrMalformed is returned to the sender of a malformed Raft message. The message has no other effect.
var ErrMalformed = errors.New("malformed raft message")

// Decoder reads the fields of a message.
type Decoder struct{ fields.Reader }

// Decode returns a Decoder for b.
func Decode(b []byte) Decoder { return Decoder{fields.Read(b)} }

// End returns ErrMalformed if a read failed or bytes remain.
func (d *Decoder) End() error {
	if d.Done() != nil {
		return ErrMalformed
	}
	return nil
}
