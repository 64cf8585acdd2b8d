package streamclient

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"warren/broker/streamlog"
	"warren/mq"
	"warren/mq/chunk"
)

// readBytes is the size of one read. A larger chunk takes several.
const readBytes = 256 << 10

// cursor implements mq.StreamCursor.
type cursor struct {
	*shared
	client *Client
	conn   uint64
	spec   mq.StreamReadSpec
	start  uint64
	next   atomic.Uint64 // the first offset that Next has neither returned nor skipped
	closed bool
	choice
	pacing

	target   streamlog.Target   // of a seek
	placed   bool               // at and expected are valid
	at       streamlog.Position // of the first byte of unread
	expected uint64             // the first offset of the chunk there
	buf      []byte             // from the pool
	unread   []byte             // the end of buf; all from one replica
}

func (c *cursor) Start() uint64 { return c.start }

// Rewind makes Next continue with the chunk of an offset.
func (c *cursor) Rewind(offset uint64) {
	c.discard()
	c.placed = false
	c.next.Store(offset)
}

func (c *cursor) Close() {
	if c.closed {
		return
	}
	c.closed = true
	c.discard()
	c.client.mu.Lock()
	delete(c.client.cursors, c)
	c.client.mu.Unlock()
	c.client.release(c.shared)
}

// discard frees the buffer. Its unread bytes will be read again.
func (c *cursor) discard() {
	if c.buf != nil {
		c.client.Peers.Buffers().Put(c.buf)
	}
	c.buf, c.unread = nil, nil
}

func (c *cursor) Next(ctx context.Context) (chunk.Chunk, error) {
	for c.exists.Err() == nil {
		next, err := c.take()
		switch {
		case err == nil && next.Matches(c.spec.Filter):
			return next, nil
		case err == nil:
			continue
		case errors.Is(err, chunk.ErrShort):
			err = c.retry(ctx, c.fill)
		default:
			c.source().verify(c.at.Segment)
			c.placed = false
			err = c.fail(ctx, fmt.Errorf("%s at byte %d: %w", c.at.Segment.FileName(), c.at.Byte, err))
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, c.notFound()
}

// take checks and removes the first chunk of the buffer.
func (c *cursor) take() (chunk.Chunk, error) {
	next, rest, err := chunk.Parse(c.unread)
	if err != nil {
		return nil, err
	}
	h := next.Header()
	if h.First != c.expected {
		return nil, fmt.Errorf("%w: found offset %d instead of %d", chunk.ErrDamaged, h.First, c.expected)
	}
	c.unread, c.expected, c.failures = rest, h.Next(), 0
	c.at.Byte += int64(len(next))
	c.next.Store(h.Next())
	return next, nil
}

// seek finds the chunk of the next offset, or the first chunk if retention has removed that one.
func (c *cursor) seek(ctx context.Context) error {
	c.target.Offset = c.next.Load()
	at, first, err := c.source().seek(ctx, c.target)
	if err == nil {
		c.at, c.expected, c.placed = at, first, true
	}
	return err
}

// fill reads more bytes. Replicas write whole chunks, so it waits only with an empty buffer, which it frees.
func (c *cursor) fill(ctx context.Context) error {
	if len(c.unread) == 0 {
		c.discard()
		c.preferLocal()
	}
	if err := c.pace(ctx); err != nil {
		return err
	}
	if !c.placed {
		if err := c.seek(ctx); err != nil {
			return err
		}
	}
	from := c.at
	from.Byte += int64(len(c.unread))
	err := c.source().read(ctx, from, c)
	switch {
	case errors.Is(err, streamlog.ErrSeek):
		c.discard()
		c.placed = false
		return nil
	case errors.Is(err, errIdle) && len(c.unread) > 0:
		c.source().verify(c.at.Segment)
		return fmt.Errorf("%w: the replica ends inside a chunk", chunk.ErrDamaged)
	}
	return err
}

// extend appends n bytes to the buffer, and returns them for the caller to fill.
func (c *cursor) extend(n int) []byte {
	if kept := len(c.unread); cap(c.unread)-kept < n {
		size := kept + n
		if h, err := chunk.ParseHeader(c.unread); err == nil && h.Size() > size {
			size = h.Size() + readBytes // a large chunk is copied once
		}
		buf := append(c.client.Peers.Buffers().Get(size), c.unread...)
		c.discard()
		c.buf, c.unread = buf, buf
	}
	c.unread, c.fullRead = c.unread[:len(c.unread)+n], n == readBytes
	return c.unread[len(c.unread)-n:]
}
