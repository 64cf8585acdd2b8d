package streamclient

import (
	"context"
	"time"

	"warren/mq/chunk"
)

type pacing struct {
	unchargedBytes int    // read and not yet charged to the pacer; reset by a short read, which shows that no more data follows
	wasThrottled   bool   // the pacer has asked for a wait at least once
	minLag         uint64 // the cursor's smallest lag in messages since wasThrottled was set; 0 if unknown
}

// throttleRead waits before a read of old data, if the pacer asks for it. Checking the cursor's lag may take a
// request to another node, so the checks begin only when the pacer first asks for a wait.
func (c *cursor) throttleRead(ctx context.Context) error {
	bytes := c.unchargedBytes
	if bytes < readBytes {
		return nil
	}
	c.unchargedBytes = 0
	if c.wasThrottled {
		if ok, err := c.isCatchingUp(ctx); !ok {
			return err
		}
	}
	delay := c.client.Pacer.Charge(bytes)
	if delay == 0 {
		return nil
	}
	if !c.wasThrottled {
		c.wasThrottled = true
		if ok, err := c.isCatchingUp(ctx); !ok {
			return err
		}
	}
	if c.client.Account.UnderPressure() { // others may need the buffer during the wait
		if !c.tookChunk {
			return nil // do not discard a partly read chunk
		}
		c.discardBuffer()
	}
	c.client.Pacer.waits.Add(1)
	select {
	case <-time.After(delay):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// isCatchingUp reports whether the cursor is before the newest chunk, and closer to the end of the stream
// than ever before. Only such a cursor is paced, so pacing neither delays a large new message nor makes a
// reader of a fast stream fall behind.
//
// Retention can remove old messages faster than new ones arrive, and so overtake a cursor whose lag is
// falling. Once retention has removed messages, the cursor must therefore also be in the newer half of the
// stream.
func (c *cursor) isCatchingUp(ctx context.Context) (bool, error) {
	extent, err := c.source().extent(ctx)
	end := c.nextOffset.Load()
	if h, err := chunk.ParseHeader(c.unread); err == nil {
		end = h.Next()
	}
	if err != nil || extent.Next <= end {
		return false, err
	}
	lag := extent.Next - c.nextOffset.Load()
	nearRetention := extent.First > 0 && c.nextOffset.Load() < extent.First+lag
	if nearRetention || c.minLag != 0 && lag > c.minLag {
		return false, nil
	}
	c.minLag = lag
	return true, nil
}
