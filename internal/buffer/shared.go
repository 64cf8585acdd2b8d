package buffer

import "sync/atomic"

// Shared is memory that several read. It goes to its pool when all of them have released it.
type Shared struct {
	pool  *Pool
	bytes []byte
	refs  atomic.Int32
}

// Share makes the caller the first holder of b.
func (p *Pool) Share(b []byte) *Shared {
	s := &Shared{pool: p, bytes: b}
	s.Hold()
	return s
}

// Bytes is how much memory it is.
func (s *Shared) Bytes() int { return cap(s.bytes) }

// Hold adds a holder. The caller is one.
func (s *Shared) Hold() { s.refs.Add(1) }

// Release says that one holder will read no more.
func (s *Shared) Release() {
	switch left := s.refs.Add(-1); {
	case left == 0:
		s.pool.Put(s.bytes)
	case left < 0:
		panic("shared memory was released more often than it was held")
	}
}
