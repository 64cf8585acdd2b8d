package spool

import (
	"errors"
	"slices"
)

// errNotStored omits the cause of the failure, which is logged as a warning.
var errNotStored = errors.New("the spool file cannot be written")

// Buffer is a FIFO queue of bytes in the spool's file. It holds input that is processed later, such as an
// open transaction. It is not safe for concurrent use.
type Buffer struct {
	spool    *Spool
	backlog  backlog
	bytes    int64
	isOutput bool // it belongs to Deliveries, and counts for Spool.Bytes
}

// NewBuffer returns an empty Buffer. The caller must call Clear when it is done.
func (s *Spool) NewBuffer() *Buffer { return &Buffer{spool: s} }

// Append stores p. After an error, a part of p may be stored.
func (b *Buffer) Append(p []byte) error {
	stored := b.backlog.append(&b.spool.file, p)
	if b.addSize(int64(stored)); stored < len(p) {
		return errNotStored
	}
	return nil
}

// Peek fills p with the oldest bytes. The Buffer must have that many.
func (b *Buffer) Peek(p []byte) error {
	for rest := b.backlog; len(p) > 0; rest.blocks, rest.start = rest.blocks[1:], 0 {
		piece, err := rest.peek(&b.spool.file, p)
		if err != nil {
			return err
		}
		p = p[len(piece):]
	}
	return nil
}

// MoveTo moves the oldest n bytes to the end of dst. The Buffer must have that many.
func (b *Buffer) MoveTo(dst []byte, n int) ([]byte, error) {
	dst = slices.Grow(dst, n)[:len(dst)+n]
	if err := b.Peek(dst[len(dst)-n:]); err != nil {
		return nil, err
	}
	b.Discard(n)
	return dst, nil
}

// Discard removes the oldest n bytes. The Buffer must have that many.
func (b *Buffer) Discard(n int) {
	b.addSize(-int64(n))
	for n > 0 {
		piece := min(n, b.backlog.firstBlockBytes())
		b.backlog.discard(&b.spool.file, piece)
		n -= piece
	}
}

// Clear removes all bytes.
func (b *Buffer) Clear() {
	b.backlog.clear(&b.spool.file)
	b.addSize(-b.bytes)
}

func (b *Buffer) addSize(delta int64) {
	b.bytes += delta
	if !b.isOutput {
		b.spool.bufferBytes.Add(delta)
	}
}
