package standby

import (
	"context"
	"errors"
	"iter"
	"math"

	"warren/broker/stream/streamlog"
	"warren/fsm/queue"
	"warren/mq"
	"warren/storage/segment"
)

// Capture holds the queues of a group that have changed since a Cursor.
type Capture struct {
	Cursor    Cursor            // marks this capture
	ViewIndex uint64            // of the leader
	Images    *queue.Images     // nil if nothing has changed
	Bodies    *segment.View     // of a queue group that has changed
	Streams   *streamlog.Export // of a stream group that has changed
	// ReadRemaining reads a queue's next messages from the group instead of Bodies, or returns nil. Those after
	// last are newer than the capture.
	ReadRemaining func(id, seq uint64) (read *segment.UncachedRead, last uint64)
	// Resume ends the group's pause, and reports whether it has lasted until now.
	Resume   func() bool
	OnDamage func(error)

	detached bool // Bodies and Streams are released
}

// releaseFiles lets the group delete the captured messages. Later reads omit those that it has removed.
func (c *Capture) releaseFiles() {
	if c.detached {
		return
	}
	c.detached = true
	if c.Bodies != nil {
		c.Bodies.Release()
	}
	if c.Streams != nil {
		c.Streams.Release()
	}
}

// pieceFunc receives bytes of records, which are valid until it returns. It returns false to end the read.
type pieceFunc = func([]byte, error) bool

// messages returns the records of the wanted messages, and their estimated size. wants is sorted by queue.
func (c *Capture) messages(ctx context.Context, wants []queue.Want) (_ iter.Seq2[[]byte, error], bytes int64, _ error) {
	if c.Streams != nil {
		return c.chunks(ctx, wants)
	}
	for _, w := range wants {
		bytes += c.Bodies.BytesFrom(uint64(w.Queue), w.From)
	}
	return func(yield pieceFunc) {
		for _, w := range wants {
			if !c.yieldQueue(uint64(w.Queue), w.From, yield) {
				return
			}
		}
	}, bytes, nil
}

func (c *Capture) yieldQueue(id, from uint64, yield pieceFunc) (more bool) {
	var last uint64
	open := func(seq uint64) (chunk *segment.UncachedRead) {
		chunk, last = c.nextRead(id, seq)
		return chunk
	}

	var head []byte
	more = true
	err := segment.Walk(from, open, func(seq uint64, r segment.Record) bool {
		if seq > last {
			return false
		}
		m := queue.Enqueued{Queue: mq.QueueID(id), Seq: mq.Seq(seq), Flags: r.Flags, Priority: r.Priority, ExpiryMs: r.ExpiryMs, Content: r.Body}
		head = queue.AppendMessageHead(head[:0], &m)
		more = yield(head, nil) && yield(r.Body, nil)
		return more
	})
	if err != nil {
		yield(nil, c.reportDamage(err))
		return false
	}
	return more
}

// nextRead is like ReadRemaining, but uses Bodies while it can.
func (c *Capture) nextRead(id, seq uint64) (_ *segment.UncachedRead, last uint64) {
	if c.detached {
		return c.ReadRemaining(id, seq)
	}
	c.Bodies.ReleaseBefore(id, seq)
	return c.Bodies.UncachedRead(id, seq), math.MaxUint64
}

func (c *Capture) reportDamage(err error) error {
	if errors.Is(err, segment.ErrDamaged) {
		c.OnDamage(err)
	}
	return err
}
