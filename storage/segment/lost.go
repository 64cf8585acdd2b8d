package segment

import (
	"hash/crc32"
	"time"
)

// rereadDelay is how long after a failure a scratch store repeats a read. The owner drops the lost messages meanwhile.
const rereadDelay = 20 * time.Millisecond

// LostError is the error of a read from the file of a scratch Pager. No other copy of its messages exists, so the
// owner must drop those that are listed. The store then repeats the read for the others.
type LostError struct {
	Queue uint64
	Seqs  []uint64 // ascending; empty if a second read has succeeded
	Err   error
}

func (e *LostError) Error() string { return e.Err.Error() }
func (e *LostError) Unwrap() error { return e.Err }

// explain turns the error of a read from a scratch file into a *LostError. It reads the extent again, so the caller
// holds no lock.
func (c *chunkView) explain(q uint64, err error) error {
	if err == nil || c.file.folder.pager.scratch == nil {
		return err
	}

	lost, intact := &LostError{Queue: q, Err: err}, c.findIntact(q)
	for slot := c.deadPrefix; slot < c.slots; slot++ {
		if !c.isDead(slot) && !intact.has(slot) {
			lost.Seqs = append(lost.Seqs, c.first+uint64(slot))
		}
	}
	return lost
}

// findIntact returns the slots whose messages match their checksums. There are none if a part of the extent cannot
// be read, because a chunk is loaded as a whole.
func (c *chunkView) findIntact(q uint64) (intact bitmap) {
	b := make([]byte, c.size)
	if c.read(b) != nil {
		return intact
	}
	entries, bodyBytes, err := c.parseIndex(q, b)
	if err != nil {
		return intact
	}

	bodies := b[extentHeaderBytes+len(entries):][:bodyBytes]
	for ; len(entries) > 0; entries = entries[indexEntryBytes:] {
		e := parseIndexEntry(entries)
		if e.slot >= c.slots || int(e.bytes) > len(bodies) {
			return bitmap{}
		}
		if crc32.Checksum(bodies[:e.bytes], castagnoli) == e.sum {
			intact.set(e.slot)
		}
		bodies = bodies[e.bytes:]
	}
	return intact
}

// failRead reports a failed read to the owner. A scratch store later calls repeat, with the owner's lock held.
func (s *Store) failRead(err error, repeat func()) {
	s.owner.Damaged(err)
	if s.folder.pager.scratch == nil {
		return
	}

	time.AfterFunc(rereadDelay, func() {
		s.owner.Lock()
		defer s.owner.Unlock()
		if !s.closed {
			repeat()
		}
	})
}

// failChunkRead is failRead for a chunk or its excerpt. The chunk is not requested again before the repetition.
func (s *Store) failChunkRead(qu *queue, c *chunk, err error) {
	c.loadState = loadFailed
	s.failRead(err, func() {
		if c.loadState == loadFailed {
			c.loadState = loadNone
		}
		s.owner.Arrived(qu.id)
	})
}
