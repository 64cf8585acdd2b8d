package segment

import "unsafe"

// Glance is Peek for a reader that is no consumer: it has no effect on which messages stay in
// memory. The body is valid only while the owner's lock is held.
func (s *Store) Glance(q, seq uint64) (Record, bool) {
	qu := s.queue(q)
	if qu == nil {
		return Record{}, false
	}
	at := qu.search(seq)
	if at == len(qu.chunks) || !qu.chunks[at].alive(seq) || qu.chunks[at].mem == nil {
		return Record{}, false
	}
	c := qu.chunks[at]
	return c.mem.record(int(seq-c.first), false), true
}

// Memory is how many bytes the store has allocated for queue q: its messages in memory, and
// the index of those on disk.
func (s *Store) Memory(q uint64) (bytes int64) {
	qu := s.queue(q)
	if qu == nil {
		return 0
	}
	for _, c := range qu.chunks {
		if c.mem != nil {
			bytes += c.mem.memory()
		}
	}
	return bytes + int64(unsafe.Sizeof(*qu)) + int64(len(qu.chunks))*int64(unsafe.Sizeof(chunk{}))
}
