package stream

import (
	"context"
	"slices"

	"warren/frontend/stream/wire"
	"warren/mq"
)

// Some clients query a reference's sequence first, and then declare its publisher. Only the declaration
// fences the earlier publishers, so their entries can raise the sequence in between. The client's first
// messages would then be confirmed and dropped as duplicates. Such a declaration therefore fails, with
// a code after which clients start again.

// queriedMax bounds connection.queried. It is the number of publishers that a connection can have.
const queriedMax = 256

type sequenceKey struct{ stream, reference string }

// querySequence answers 0 for an unknown reference.
func (c *connection) querySequence(ctx context.Context, m *wire.QueryPublisherSequence, r *wire.Response) error {
	return c.withStream(ctx, m.Stream, mq.StreamWrite, func(s mq.Stream) (err error) {
		if r.Number, _, err = s.Sequence(ctx, m.Reference); err == nil {
			c.recordQueried(sequenceKey{m.Stream, m.Reference}, r.Number)
		}
		return err
	})
}

// recordQueried remembers a sequence for the next declaration, unless the publisher is already declared.
func (c *connection) recordQueried(key sequenceKey, sequence uint64) {
	declared := func(p *publisher) bool { return key == sequenceKey{p.name, p.reference} }
	if checkReference(key.reference) != nil || slices.ContainsFunc(c.listPublishers(), declared) {
		return
	}
	if c.queried == nil || len(c.queried) >= queriedMax {
		c.queried = map[sequenceKey]uint64{}
	}
	c.queried[key] = sequence
}

// checkQueried fails, once, if the sequence of a fenced reference has risen since the client queried it.
func (c *connection) checkQueried(ctx context.Context, s mq.Stream, key sequenceKey) error {
	queried, ok := c.queried[key]
	if !ok {
		return nil
	}
	sequence, _, err := s.Sequence(ctx, key.reference)
	if err != nil {
		return err
	}
	if delete(c.queried, key); sequence > queried {
		return wire.Errorf(wire.StreamNotAvailable, "the publisher's sequence has risen since it was queried: query it again")
	}
	return nil
}
