// Package wire brings frames from one node to another over a connection: it gathers what waits into
// few writes, and adds checksums where nothing else has them. It does not know what a frame says,
// nor who the nodes are.
package wire

import (
	"errors"
	"io"

	"warren/internal/buffer"
	"warren/internal/fields"
)

// ReadBytes is how large a buffer is that frames are read through. Records and TLS have
// larger ones below it, and what is longer passes it by.
const ReadBytes = 4 << 10

// ErrTooLong refuses a frame that is longer than its place allows.
var ErrTooLong = errors.New("frame longer than allowed")

// pooledBytesMin is the shortest body that is read into memory of a pool. Few of the shorter ones come back.
const pooledBytesMin = 1 << 10

// ReadBody reads n bytes, into memory of pool if that is not nil. At most step bytes, or as many as
// have arrived already, are allocated ahead of their arrival.
func ReadBody(r io.Reader, n, step int, pool *buffer.Pool) ([]byte, error) {
	if n < pooledBytesMin || n > step {
		pool = nil
	}
	buf := pool.Get(min(n, step))[:min(n, step)]
	if _, err := io.ReadFull(r, buf); err != nil {
		return nil, err
	}
	for len(buf) < n {
		have := len(buf)
		next := make([]byte, min(n, have*2))
		copy(next, buf)
		if _, err := io.ReadFull(r, next[have:]); err != nil {
			return nil, err
		}
		buf = next
	}
	return buf, nil
}

// ErrMalformed is the only thing that a malformed Raft message causes: its sender
// gets it as an answer.
var ErrMalformed = errors.New("malformed raft message")

// Decoder reads the fields of a message.
type Decoder struct{ fields.Reader }

// Decode begins to read a message.
func Decode(b []byte) Decoder { return Decoder{fields.Read(b)} }

// End is the error of the whole message; bytes left over are one.
func (d *Decoder) End() error {
	if d.Done() != nil {
		return ErrMalformed
	}
	return nil
}
