package segment

import (
	"fmt"
	"hash/crc32"
)

// PagedOutSize reports whether message seq of queue q is only on disk, and estimates the size of its body.
func (s *Store) PagedOutSize(q, seq uint64) (bodyBytes int, pagedOut bool) {
	if !s.Paged(q) {
		return 0, false
	}
	qu := s.queue(q)
	i := qu.search(seq)
	if i == len(qu.chunks) || !qu.chunks[i].isLive(seq) || qu.chunks[i].mem != nil {
		return 0, false
	}
	c := qu.chunks[i]
	return int(c.usage.bytes / int64(c.liveCount)), true
}

// Fetch reads the single paged-out message seq of queue q, for scattered reads that should not load a whole
// chunk each. onRead is called with the owner's lock held, even if the message was dropped meanwhile. It is
// not called if the read fails, except by a scratch store, which passes an empty Record once the message is dropped.
func (s *Store) Fetch(q, seq uint64, onRead func(Record)) {
	qu := s.queue(q)
	if qu == nil || s.closed {
		return
	}
	if i := qu.search(seq); i < len(qu.chunks) && qu.chunks[i].isLive(seq) && qu.chunks[i].mem == nil {
		c := qu.chunks[i]
		s.folder.pager.enqueueRead(readRequest{store: s, queue: qu, chunk: c, view: c.capture(), seq: seq, onRead: onRead})
	}
}

func (p *Pager) serveFetch(req *readRequest) {
	r, err := req.view.readMessage(req.queue.id, req.seq, &p.readBuf)
	err = req.view.explain(req.queue.id, err)
	p.stats.bytesIn.Add(uint64(req.view.indexBytes() + len(r.Body)))
	s := req.store
	s.owner.Lock()
	defer s.owner.Unlock()
	switch {
	case s.closed:
	case err != nil:
		s.failRead(err, func() { s.fetchAgain(req.queue.id, req.seq, req.onRead) })
	default:
		req.onRead(r)
	}
}

// fetchAgain repeats a Fetch whose message may have been loaded or dropped since.
func (s *Store) fetchAgain(q, seq uint64, onRead func(Record)) {
	if _, pagedOut := s.PagedOutSize(q, seq); pagedOut {
		s.Fetch(q, seq, onRead)
		return
	}
	r, _ := s.Get(q, seq)
	onRead(r)
}

// readMessage reads the extent's index into scratch, and then only message seq.
func (c *chunkView) readMessage(q, seq uint64, scratch *[]byte) (Record, error) {
	n := c.indexBytes()
	if cap(*scratch) < n {
		*scratch = make([]byte, n)
	}
	b := (*scratch)[:n]
	if err := c.read(b); err != nil {
		return Record{}, err
	}
	entries, bodyBytes, err := c.parseIndex(q, b)
	if err != nil {
		return Record{}, err
	}
	off, end := int64(extentHeaderBytes+len(entries)), int64(extentHeaderBytes+len(entries))+bodyBytes
	for ; len(entries) > 0; entries = entries[indexEntryBytes:] {
		e := parseIndexEntry(entries)
		if c.first+uint64(e.slot) < seq {
			off += int64(e.bytes)
			continue
		}
		if c.first+uint64(e.slot) > seq || off+int64(e.bytes) > end {
			break
		}
		body := make([]byte, e.bytes)
		if err := c.readAt(body, off); err != nil {
			return Record{}, err
		}
		if crc32.Checksum(body, castagnoli) != e.sum {
			break
		}
		return Record{Flags: e.flags, Priority: e.prio, ExpiryMs: e.expiryMs, Body: body}, nil
	}
	return Record{}, fmt.Errorf("%w: %s at %d: message %d", ErrDamaged, c.file.name, int64(c.extentAt)*extentAlign, seq)
}
