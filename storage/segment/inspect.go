package segment

import "unsafe"

// PeekNoTouch is like Peek, but does not affect which messages stay in memory. It is for readers other than
// consumers. The body is valid only while the owner's lock is held.
func (s *Store) PeekNoTouch(q, seq uint64) (Record, bool) {
	qu := s.queue(q)
	if qu == nil {
		return Record{}, false
	}
	i := qu.search(seq)
	if i == len(qu.chunks) || !qu.chunks[i].isLive(seq) {
		return Record{}, false
	}
	c := qu.chunks[i]
	if c.mem == nil {
		return s.excerpts[c].message(seq)
	}
	return c.mem.record(int(seq-c.first), false), true
}

// Memory returns the bytes allocated for queue q: its resident messages, and the index of the others.
func (s *Store) Memory(q uint64) (bytes int64) {
	qu := s.queue(q)
	if qu == nil {
		return 0
	}
	for _, c := range qu.chunks {
		if c.mem != nil {
			bytes += c.mem.memory()
		} else if s.excerpts[c] != nil {
			bytes += s.excerpts[c].countedBytes
		}
	}
	return bytes + int64(unsafe.Sizeof(*qu)) + int64(len(qu.chunks))*int64(unsafe.Sizeof(chunk{}))
}
