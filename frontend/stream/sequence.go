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

// sequenceQueriesMax bounds connection.queried. It is the number of publishers that a connection can have.
const sequenceQueriesMax = 256

type sequenceKey struct{ stream, reference string }

func (k sequenceKey) matches(q sequenceQuery) bool { return q.key == k }

// sequenceQuery is a sequence that was reported to the client.
type sequenceQuery struct {
	key       sequenceKey
	sequence  uint64
	publisher *publisher // the connection's publisher of the reference at that time, or nil
	lastTag   uint64     // of its last entry at that time
}

// publishedSince reports whether the client has published since the query, and so has raised the sequence itself.
// Only a confirm proves that: another publisher of the reference may have fenced this one.
func (q sequenceQuery) publishedSince() bool {
	if q.publisher == nil {
		return false
	}
	_, confirmed := q.publisher.tags()
	return confirmed > q.lastTag
}

// querySequence returns 0 for an unknown reference.
func (c *connection) querySequence(ctx context.Context, m *wire.QueryPublisherSequence, r *wire.Response) error {
	return c.withStream(ctx, m.Stream, mq.StreamWrite, func(s mq.Stream) (err error) {
		if r.Number, _, err = s.Sequence(ctx, m.Reference); err == nil {
			c.recordSequenceQuery(sequenceKey{m.Stream, m.Reference}, r.Number)
		}
		return err
	})
}

// recordSequenceQuery remembers a sequence for the next declaration, at the expense of the oldest one.
func (c *connection) recordSequenceQuery(key sequenceKey, sequence uint64) {
	if checkReference(key.reference) != nil {
		return
	}
	q := sequenceQuery{key: key, sequence: sequence}
	for _, p := range c.listPublishers() {
		if key == (sequenceKey{p.name, p.reference}) {
			q.publisher = p
			q.lastTag, _ = p.tags()
		}
	}
	c.sequenceQueries = append(slices.DeleteFunc(c.sequenceQueries, key.matches), q)
	c.sequenceQueries = slices.Delete(c.sequenceQueries, 0, max(0, len(c.sequenceQueries)-sequenceQueriesMax))
}

// checkSequenceUnchanged fails, once, if the sequence of a fenced reference has risen since the client queried it.
func (c *connection) checkSequenceUnchanged(ctx context.Context, s mq.Stream, key sequenceKey) error {
	i := slices.IndexFunc(c.sequenceQueries, key.matches)
	if i < 0 || c.sequenceQueries[i].publishedSince() {
		return nil
	}
	reported := c.sequenceQueries[i].sequence
	sequence, _, err := s.Sequence(ctx, key.reference)
	if err != nil {
		return err
	}
	if c.sequenceQueries = slices.Delete(c.sequenceQueries, i, i+1); sequence > reported {
		return wire.Errorf(wire.StreamNotAvailable, "the publisher's sequence has risen since it was queried: query it again")
	}
	return nil
}
