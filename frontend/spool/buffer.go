package spool

import "errors"

// errNotStored follows a warning in the log, which has the cause.
var errNotStored = errors.New("the spool file cannot be written")

// Buffer is a queue of bytes in the spool's file, for input that waits. One goroutine at a time may use it.
type Buffer struct {
	spool   *Spool
	backlog backlog
	bytes   int64
}

// NewBuffer returns an empty Buffer. Its user must call Clear in the end.
func (s *Spool) NewBuffer() *Buffer { return &Buffer{spool: s} }

// Append stores b. After an error, a part of b may be stored.
func (b *Buffer) Append(p []byte) error {
	stored := b.backlog.append(&b.spool.file, p)
	if b.count(int64(stored)); stored < len(p) {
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

// Discard removes the oldest n bytes. The Buffer must have that many.
func (b *Buffer) Discard(n int) {
	b.count(-int64(n))
	for n > 0 {
		piece := min(n, b.backlog.firstBytes())
		b.backlog.discard(&b.spool.file, piece)
		n -= piece
	}
}

// Clear removes all bytes.
func (b *Buffer) Clear() {
	b.backlog.clear(&b.spool.file)
	b.count(-b.bytes)
}

func (b *Buffer) count(bytes int64) {
	b.bytes += bytes
	b.spool.buffered.Add(bytes)
}
