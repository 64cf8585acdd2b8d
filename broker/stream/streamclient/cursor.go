package streamclient

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"warren/broker/stream/streamlog"
	"warren/mq"
	"warren/mq/chunk"
	"warren/mq/chunk/convert"
)

// readBytes is the maximum size of one read. A larger chunk takes several reads.
const readBytes = 256 << 10

// cursor implements mq.StreamCursor.
type cursor struct {
	*sharedStream
	client     *Client
	conn       uint64
	spec       mq.StreamReadSpec
	start      uint64
	nextOffset atomic.Uint64 // the first offset that Next has neither returned nor skipped
	closed     bool
	onSkip     func(next uint64) // may be nil
	replicaChoice
	pacing
	reservation

	target         streamlog.Target   // what the next seek looks for
	hasPosition    bool               // pos and expectedOffset are valid
	pos            streamlog.Position // position of the first byte of unread
	expectedOffset uint64             // the first offset of the chunk that starts at pos
	buf            []byte             // from the pool
	bufBytes       int                // the size that was requested for buf
	unread         []byte             // the part of buf not yet returned; all of it comes from one replica
}

func (c *cursor) Start() uint64 { return c.start }

// OnSkip makes Next call f with the offset after each chunk that the filter skips.
func (c *cursor) OnSkip(f func(next uint64)) { c.onSkip = f }

// Rewind makes Next continue with the chunk that contains offset.
func (c *cursor) Rewind(offset uint64) {
	c.discardBuffer()
	c.hasPosition, c.neededBytes = false, 0
	c.nextOffset.Store(offset)
}

func (c *cursor) Close() {
	if c.closed {
		return
	}
	c.closed = true
	c.discardBuffer()
	c.client.mu.Lock()
	delete(c.client.cursors, c)
	c.client.cursorCount.Store(int64(len(c.client.cursors)))
	c.client.mu.Unlock()
	c.client.releaseStream(c.sharedStream)
}

// discardBuffer frees the buffer and its reservation. Its unread bytes will be read again.
func (c *cursor) discardBuffer() {
	c.setBuffer(nil, 0)
	c.client.Account.Release(int64(c.reservedBytes))
	c.reservedBytes, c.idleTime = 0, 0
}

func (c *cursor) setBuffer(buf []byte, size int) {
	if c.buf != nil {
		c.client.Peers.Buffers().Put(c.buf)
	}
	c.buf, c.unread, c.bufBytes = buf, buf, size
}

func (c *cursor) Next(ctx context.Context) (chunk.Chunk, error) { return c.nextChunk(ctx, false) }

// NextToUnpack returns the next chunk, and also reserves the memory that unpacking it needs.
func (c *cursor) NextToUnpack(ctx context.Context) (chunk.Chunk, error) {
	return c.nextChunk(ctx, true)
}

func (c *cursor) nextChunk(ctx context.Context, unpacks bool) (chunk.Chunk, error) {
	for c.lifetime.Err() == nil {
		next, err := c.takeChunk(unpacks)
		switch {
		case err == nil && next.Matches(c.spec.Filter):
			return next, nil
		case err == nil:
			if c.onSkip != nil {
				c.onSkip(c.expectedOffset)
			}
		case errors.Is(err, chunk.ErrShort), errors.Is(err, errNoSpace):
			err = c.retryOnReplicas(ctx, c.fillBuffer)
		default:
			c.source().verify(c.pos.Segment)
			c.hasPosition = false
			err = c.failOver(ctx, fmt.Errorf("%s at byte %d: %w", c.pos.Segment.FileName(), c.pos.Byte, err))
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, c.notFound()
}

// takeChunk checks and removes the first chunk of the buffer.
func (c *cursor) takeChunk(unpacks bool) (chunk.Chunk, error) {
	next, rest, err := chunk.Parse(c.unread)
	if err != nil {
		return nil, err
	}
	h := next.Header()
	if h.First != c.expectedOffset {
		return nil, fmt.Errorf("%w: found offset %d instead of %d", chunk.ErrDamaged, h.First, c.expectedOffset)
	}
	if unpacks && next.Matches(c.spec.Filter) {
		if err := c.tryReserve(c.bufBytes + convert.UnpackBytes(next)); err != nil {
			return nil, err
		}
	}
	c.unread, c.expectedOffset, c.failures, c.tookChunk, c.neededBytes = rest, h.Next(), 0, true, 0
	c.pos.Byte += int64(len(next))
	c.nextOffset.Store(h.Next())
	return next, nil
}

// seek positions the cursor at the chunk that contains the next offset, or at the first chunk if retention
// has removed that offset.
func (c *cursor) seek(ctx context.Context) error {
	c.target.Offset = c.nextOffset.Load()
	at, first, err := c.source().seek(ctx, c.target)
	if err == nil {
		c.pos, c.expectedOffset, c.hasPosition = at, first, true
	}
	return err
}

// fillBuffer reads more bytes into the buffer. Replicas write whole chunks, so it has to wait for new data
// only when the buffer is empty. It frees an empty buffer first.
func (c *cursor) fillBuffer(ctx context.Context) error {
	if len(c.unread) == 0 || c.shouldFreeBuffer() {
		c.discardBuffer()
		c.switchToLocalIfCaughtUp()
	}
	if err := c.throttleRead(ctx); err != nil {
		return err
	}
	if !c.hasPosition {
		if err := c.seek(ctx); err != nil {
			return err
		}
	}
	c.tookChunk = false
	if c.neededBytes == 0 {
		c.readSize = c.client.fairReadSize()
	}
	if err := c.awaitSpace(ctx); err != nil {
		return err
	}
	from := c.pos
	from.Byte += int64(len(c.unread))
	err := c.source().read(ctx, from, c)
	if errors.Is(err, errNoSpace) {
		return nil // the next call waits for memory
	}
	if err != nil {
		c.neededBytes = 0
	}
	switch {
	case errors.Is(err, streamlog.ErrSeek):
		c.discardBuffer()
		c.hasPosition = false
		return nil
	case errors.Is(err, errIdle) && len(c.unread) > 0:
		c.source().verify(c.pos.Segment)
		return fmt.Errorf("%w: the replica ends inside a chunk", chunk.ErrDamaged)
	}
	return err
}

// extend appends n bytes to the buffer, and returns them for the caller to fill.
func (c *cursor) extend(n int) ([]byte, error) {
	if unreadLen := len(c.unread); cap(c.unread)-unreadLen < n {
		size := unreadLen + n
		if h, err := chunk.ParseHeader(c.unread); err == nil && h.Size() > size {
			size = h.Size() + max(n, c.readSize) // a large chunk is copied once
		}
		if err := c.tryReserve(size); err != nil {
			return nil, err
		}
		c.setBuffer(append(c.client.Peers.Buffers().Get(size), c.unread...), size)
	}
	c.unchargedBytes += n
	if n < c.readSize {
		c.unchargedBytes = 0
	}
	c.unread = c.unread[:len(c.unread)+n]
	return c.unread[len(c.unread)-n:], nil
}

// preferredSize returns the size of the next read. It exceeds readSize while the rest of a large chunk is
// missing.
func (c *cursor) preferredSize() int {
	if h, err := chunk.ParseHeader(c.unread); err == nil {
		return min(max(h.Size()-len(c.unread), c.readSize), readBytes)
	}
	return c.readSize
}
