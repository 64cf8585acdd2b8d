package buffer

import "sync/atomic"

// Shared is a reference-counted, read-only buffer. It returns to its pool on the last Release.
type Shared struct {
	pool  *Pool
	bytes []byte
	refs  atomic.Int32
}

// Share wraps b, with one reference for the caller.
func (p *Pool) Share(b []byte) *Shared {
	s := &Shared{pool: p, bytes: b}
	s.Hold()
	return s
}

// Bytes returns the capacity of the buffer.
func (s *Shared) Bytes() int { return cap(s.bytes) }

// Hold adds a reference. The caller must already have one.
func (s *Shared) Hold() { s.refs.Add(1) }

// Release drops a reference.
func (s *Shared) Release() {
	switch remaining := s.refs.Add(-1); {
	case remaining == 0:
		s.pool.Put(s.bytes)
	case remaining < 0:
		panic("shared memory was released more often than it was held")
	}
}
