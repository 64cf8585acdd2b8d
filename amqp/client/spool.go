package client

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
)

// blockBytes is the unit in which a Spool allocates its file.
const blockBytes = 32 << 10

var errReleased = errors.New("the message's body has been released")

// Spool is a temporary file for the bodies that do not fit in the links' memory. All connections of
// a node share it, so it needs one file descriptor. The file is open only while it holds a body, and
// has no name then, so a crash leaves nothing behind. It is never synced: it replaces memory.
type Spool struct {
	path string

	mu       sync.Mutex
	file     *os.File // nil while used is empty
	used     []bool   // by block; the last is true
	searchAt int      // no block before it is free
}

// NewSpool returns a spool that creates its file at path.
func NewSpool(path string) *Spool { return &Spool{path: path} }

// allocate returns the lowest free block, which lets the file shrink. The file stays open until the block is freed.
func (s *Spool) allocate() (*os.File, int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file == nil {
		file, err := os.OpenFile(s.path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
		if err != nil {
			return nil, 0, err
		}
		_ = os.Remove(s.path) // otherwise the next use truncates it
		s.file = file
	}
	block := len(s.used)
	if i := slices.Index(s.used[s.searchAt:], false); i >= 0 {
		block = s.searchAt + i
	} else {
		s.used = append(s.used, false)
	}
	s.used[block], s.searchAt = true, block+1
	return s.file, block, nil
}

func (s *Spool) free(blocks []int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, block := range blocks {
		s.used[block], s.searchAt = false, min(s.searchAt, block)
	}
	end := len(s.used)
	for end > 0 && !s.used[end-1] {
		end--
	}
	// A failure to shrink the file only wastes space.
	switch {
	case end == len(s.used):
	case end == 0:
		_ = s.file.Close()
		s.file, s.used = nil, nil
	default:
		_ = s.file.Truncate(int64(end) * blockBytes)
		s.used = s.used[:end]
	}
}

// SpooledBody is the body of a delivery in a Spool. It is readable until the delivery's Lease is released.
type SpooledBody struct {
	spool *Spool
	size  int
	fail  func(error) // ends the connection that delivered it

	mu       sync.Mutex // held during I/O, so that a block is not reused meanwhile
	file     *os.File
	blocks   []int
	written  int
	released bool
}

// Len returns the size of the body, or 0 if b is nil.
func (b *SpooledBody) Len() int {
	if b == nil {
		return 0
	}
	return b.size
}

// diskBytes returns the space that the complete body takes.
func (b *SpooledBody) diskBytes() int64 {
	return int64(b.size+blockBytes-1) / blockBytes * blockBytes
}

func (b *SpooledBody) append(p []byte) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.released {
		return errReleased
	}
	for len(p) > 0 {
		if b.written == len(b.blocks)*blockBytes {
			file, block, err := b.spool.allocate()
			if err != nil {
				return spoolError(err)
			}
			b.file, b.blocks = file, append(b.blocks, block)
		}
		at, room := b.locate(b.written)
		n, err := b.file.WriteAt(p[:min(len(p), room)], at)
		if err != nil {
			return spoolError(err)
		}
		p, b.written = p[n:], b.written+n
	}
	return nil
}

// locate returns the position in the file of an offset in the body, and the bytes from there to the end of the block.
func (b *SpooledBody) locate(offset int) (at int64, room int) {
	return int64(b.blocks[offset/blockBytes])*blockBytes + int64(offset%blockBytes), blockBytes - offset%blockBytes
}

// ReadAt implements io.ReaderAt. A failure of the file also ends the connection that delivered the
// body, so that the source delivers it again.
func (b *SpooledBody) ReadAt(p []byte, offset int64) (read int, _ error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.released {
		return 0, errReleased
	}
	for read < len(p) {
		next := int(offset) + read
		if next >= b.written {
			return read, io.EOF
		}
		at, room := b.locate(next)
		n, err := b.file.ReadAt(p[read:read+min(len(p)-read, room, b.written-next)], at)
		if read += n; err != nil {
			err = spoolError(err)
			b.fail(err)
			return read, err
		}
	}
	return read, nil
}

func (b *SpooledBody) release() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.spool.free(b.blocks)
	b.blocks, b.released = nil, true
}

func spoolError(err error) error {
	return fmt.Errorf("a message does not fit in the memory for links, and cannot be kept on disk: %v", err)
}
