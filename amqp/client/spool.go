package client

import (
	"errors"
	"fmt"
	"io"
	"sync"

	"warren/internal/blockfile"
)

// blockBytes is the unit in which a Spool allocates its file.
const blockBytes = 32 << 10

var errReleased = errors.New("the message's body has been released")

// Spool is the temporary file for the bodies that do not fit in the memory of a node's links.
type Spool struct{ file *blockfile.File }

// NewSpool returns a spool that creates its file at path. It deletes the file of an earlier process.
func NewSpool(path string) *Spool {
	s := &Spool{blockfile.New(path, blockBytes)}
	s.file.RemoveIfUnused()
	return s
}

// SpooledBody is the body of a delivery in a Spool. It is readable until the delivery's Lease is released.
type SpooledBody struct {
	spool *Spool
	size  int
	fail  func(error) // ends the connection that delivered it

	mu           sync.Mutex // held during I/O, so that a block is not reused meanwhile
	blocks       []int
	writtenBytes int
	released     bool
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
		if b.writtenBytes == len(b.blocks)*blockBytes {
			block, err := b.spool.file.Allocate()
			if err != nil {
				return spoolError(err)
			}
			b.blocks = append(b.blocks, block)
		}
		blockOffset := b.writtenBytes % blockBytes
		n := min(len(p), blockBytes-blockOffset)
		if err := b.spool.file.Write(p[:n], b.blocks[b.writtenBytes/blockBytes], blockOffset); err != nil {
			return spoolError(err)
		}
		p, b.writtenBytes = p[n:], b.writtenBytes+n
	}
	return nil
}

// ReadAt implements io.ReaderAt. A failure of the file also ends the connection that delivered the
// body, so that the source delivers it again.
func (b *SpooledBody) ReadAt(p []byte, offset int64) (total int, _ error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.released {
		return 0, errReleased
	}
	for total < len(p) {
		position := int(offset) + total
		if position >= b.writtenBytes {
			return total, io.EOF
		}
		blockOffset := position % blockBytes
		n := min(len(p)-total, blockBytes-blockOffset, b.writtenBytes-position)
		if err := b.spool.file.Read(p[total:total+n], b.blocks[position/blockBytes], blockOffset); err != nil {
			err = spoolError(err)
			b.fail(err)
			return total, err
		}
		total += n
	}
	return total, nil
}

func (b *SpooledBody) release() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, block := range b.blocks {
		b.spool.file.Release(block)
	}
	b.blocks, b.released = nil, true
}

func spoolError(err error) error {
	return fmt.Errorf("a message does not fit in the memory for links, and cannot be kept on disk: %v", err)
}
