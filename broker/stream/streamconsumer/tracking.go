package streamconsumer

import (
	"context"

	"warren/fsm/meta"
	"warren/mq"
)

// With offset tracking, the consumer's lowest unfinished offset is stored in the stream under the consumer's
// name. An update may be late or lost, which causes redeliveries. No message is skipped, because every stored
// value was once the lowest unfinished offset, and the start offset is committed before the first delivery.

type storeState struct {
	name     string // empty without tracking
	lastSent uint64 // the last offset that was sent to the stream
	inFlight int
}

var errStartNotStored = &mq.Error{Code: mq.InternalError, ChannelOnly: true,
	Text: "failed to store the consumer's offset: check that a majority of the stream's nodes is running"}

// Tracks reports whether the consumer stores its offset.
func (c *Consumer) Tracks() bool { return c.storeState.name != "" }

// EnsureStart returns where a consumer will start. With tracking, it stores that offset if there is none.
func EnsureStart(ctx context.Context, s Stream, q *meta.Queue, spec *mq.ConsumeSpec, nowMs int64) (mq.StreamStart, error) {
	o, err := parseOptions(q, spec, nowMs)
	if err != nil || o.offsetName == "" {
		return o.read.Start, err
	}
	return loadOrStoreStart(ctx, s, o)
}

// openCursor opens a cursor at the consumer's stored offset, if it has one, and stores the start offset.
// Storing it also opens the outbox, which later updates must not do because they hold a lock.
func openCursor(ctx context.Context, s Stream, o options) (mq.StreamCursor, error) {
	if o.offsetName == "" {
		return s.Read(ctx, o.read)
	}
	var err error
	if o.read.Start, err = loadOrStoreStart(ctx, s, o); err != nil {
		return nil, err
	}
	cursor, err := s.Read(ctx, o.read)
	if err != nil {
		return nil, err
	}
	outcome := make(outcomeChan, 1)
	if err = s.Track(o.offsetName, cursor.Start(), outcome, 0); err == nil {
		select {
		case got := <-outcome:
			if got == mq.Confirmed {
				return cursor, nil
			}
		case <-ctx.Done():
		}
		err = errStartNotStored
	}
	cursor.Close()
	return nil, err
}

// loadOrStoreStart returns the stored offset. If there is none, it stores and returns the start that the
// consumer requested. StoreStart checks for a stored offset again, because a restore may have added one, and
// later messages, while the requested start was being resolved.
func loadOrStoreStart(ctx context.Context, s Stream, o options) (mq.StreamStart, error) {
	offset, known, err := s.StoredOffset(ctx, o.offsetName)
	if err == nil && !known {
		if offset, err = s.Resolve(ctx, o.read.Start); err == nil {
			offset, err = s.StoreStart(ctx, o.offsetName, offset)
		}
	}
	return mq.StreamStart{Kind: mq.StartOffset, Offset: offset}, err
}

type outcomeChan chan mq.Outcome

func (a outcomeChan) Confirm(_ uint64, o mq.Outcome) { a <- o }

// storeOffsetLocked sends the lowest unfinished offset to the stream if it has risen. A running consumer has
// at most one update in flight. A stopped consumer sends each update at once, so that its successor on this
// node finds the offset; its unsettled deliveries bound the number of those updates.
func (c *Consumer) storeOffsetLocked() {
	t := &c.storeState
	if t.name == "" || t.inFlight > 0 && !c.stopped {
		return
	}
	if offset := c.offsets.lowestUnfinished(); offset > t.lastSent && c.stream.Track(t.name, offset, storeConfirmer{c}, 0) == nil {
		t.lastSent = offset
		t.inFlight++
	}
}

// Store stores the lowest unfinished offset, and reports the outcome to confirmer. The caller must limit the
// number of calls that await an outcome.
func (c *Consumer) Store(confirmer mq.Confirmer, tag uint64) {
	c.mu.Lock()
	offset := c.offsets.lowestUnfinished()
	c.mu.Unlock()
	if !c.Tracks() {
		confirmer.Confirm(tag, mq.Confirmed)
	} else if c.stream.Track(c.storeState.name, offset, confirmer, tag) != nil {
		confirmer.Confirm(tag, mq.Rejected)
	}
}

// storeConfirmer receives the outcomes of a consumer's offset updates. A failed update is superseded by the
// next one.
type storeConfirmer struct{ *Consumer }

func (c storeConfirmer) Confirm(uint64, mq.Outcome) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.storeState.inFlight--
	c.storeOffsetLocked()
}
