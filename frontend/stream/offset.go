package stream

import (
	"context"
	"slices"
	"time"

	"warren/frontend/stream/wire"
	"warren/mq"
)

const (
	// offsetsWaitMax is how long the response to Unsubscribe or Close waits for stored offsets to be
	// committed.
	offsetsWaitMax = 2 * time.Second
	// offsetStreamsMax bounds the length of connection.offsetStreams.
	offsetStreamsMax = 256
)

// storeOffset passes an offset to the broker before the next frame is read. A failure is only logged,
// because the command has no response.
func (c *connection) storeOffset(m *wire.StoreOffset) {
	ctx, cancel := c.requestContext()
	defer cancel()
	err := checkReference(m.Reference)
	if err == nil {
		err = c.withStream(ctx, m.Stream, mq.StreamRead, func(s mq.Stream) error { return s.StoreOffset(ctx, m.Reference, m.Offset) })
	}
	if err != nil {
		c.reportError(err)
		return
	}
	if !slices.Contains(c.offsetStreams, m.Stream) {
		c.offsetStreams = append(c.offsetStreams, m.Stream)
	}
	if len(c.offsetStreams) > offsetStreamsMax {
		c.awaitOffsets()
	}
}

// awaitOffsets waits until the offsets that the connection has stored are committed, so that the next
// consumer can read them through any node. The wait is limited, so that a client can still disconnect from a
// node that has no majority.
func (c *connection) awaitOffsets() {
	ctx, cancel := context.WithTimeout(c.conn.Context(), offsetsWaitMax)
	defer cancel()
	for _, name := range c.offsetStreams {
		_ = c.withStream(ctx, name, mq.StreamRead, func(s mq.Stream) error {
			_, err := s.Stats(ctx) // Stats is ordered after everything that this node has sent to the stream
			return err
		})
	}
	c.offsetStreams = nil
}

func (c *connection) queryOffset(ctx context.Context, m *wire.QueryOffset, r *wire.Response) error {
	return c.withStream(ctx, m.Stream, mq.StreamRead, func(s mq.Stream) (err error) {
		known := false
		if r.Number, known, err = s.StoredOffset(ctx, m.Reference); err == nil && !known {
			return wire.Errorf(wire.NoOffset, "no offset is stored")
		}
		return err
	})
}

func (c *connection) resolveOffset(ctx context.Context, m *wire.ResolveOffsetSpec, r *wire.Response) error {
	r.Offset.Type = wire.OffsetAbsolute
	start, err := parseStreamStart(m.Offset)
	if err != nil {
		return err
	}
	return c.withStream(ctx, m.Stream, mq.StreamRead, func(s mq.Stream) (err error) {
		r.Offset.Value, err = s.Resolve(ctx, start)
		return err
	})
}

func parseStreamStart(spec wire.OffsetSpec) (mq.StreamStart, error) {
	start, ok := spec.Start()
	if !ok {
		return start, wire.Errorf(wire.PreconditionFailed, "unknown offset type %d", spec.Type)
	}
	return start, nil
}
