package streamclient

import (
	"context"
	"time"

	"warren/mq/chunk"
)

// pacing is a cursor's state for the node's Pacer.
type pacing struct {
	unchargedBytes int    // bytes of the last reads that were full, so that more bytes probably follow
	limited        bool   // the pacer has asked for a wait at least once
	minLag         uint64 // in messages, since then; 0 if unknown
}

// pace waits before a read of old data, if the pacer asks for it. A cursor begins to check its lag, which
// may take a request to another node, only at the pacer's first demand.
func (c *cursor) pace(ctx context.Context) error {
	bytes := c.unchargedBytes
	if bytes < readBytes {
		return nil
	}
	c.unchargedBytes = 0
	if c.limited {
		if ok, err := c.isCatchingUp(ctx); !ok {
			return err
		}
	}
	delay := c.client.Pacer.Charge(bytes)
	if delay == 0 {
		return nil
	}
	if !c.limited {
		c.limited = true
		if ok, err := c.isCatchingUp(ctx); !ok {
			return err
		}
	}
	if c.client.Account.UnderPressure() { // others may need the buffer during the wait
		if !c.tookChunk {
			return nil // within a chunk
		}
		c.discard()
	}
	select {
	case <-time.After(delay):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// isCatchingUp reports whether the cursor is before the newest chunk, and closer to the end of the stream than
// ever before. Pacing therefore neither delays a large new message, nor makes a reader of a fast stream
// fall behind.
//
// Retention can remove old messages faster than new ones arrive, and so overtake a cursor whose lag falls.
// Once it has begun, the cursor must therefore also be in the newer half of the stream.
func (c *cursor) isCatchingUp(ctx context.Context) (bool, error) {
	extent, err := c.source().extent(ctx)
	end := c.next.Load()
	if h, err := chunk.ParseHeader(c.unread); err == nil {
		end = h.Next()
	}
	if err != nil || extent.Next <= end {
		return false, err
	}
	lag := extent.Next - c.next.Load()
	nearRetention := extent.First > 0 && c.next.Load() < extent.First+lag
	if nearRetention || c.minLag != 0 && lag > c.minLag {
		return false, nil
	}
	c.minLag = lag
	return true, nil
}
