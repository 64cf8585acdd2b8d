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

func (c *Capture) yieldQueue(id, seq uint64, yield pieceFunc) (more bool) {
	var head []byte
	for {
		read, limit := c.nextRead(id, seq)
		if read == nil {
			return true
		}
		err := c.reportDamage(read.Load())
		read.Release()
		if err != nil {
			yield(nil, err)
			return false
		}
		first, last := read.Span()
		for seq = max(seq, first); seq <= min(last, limit); seq++ {
			if !read.Has(seq) {
				continue
			}
			r := read.Record(seq)
			m := queue.Enqueued{Queue: mq.QueueID(id), Seq: mq.Seq(seq), Flags: r.Flags, Priority: r.Priority, ExpiryMs: r.ExpiryMs, Content: r.Body}
			head = queue.AppendMessageHead(head[:0], &m)
			if !yield(head, nil) || !yield(r.Body, nil) {
				return false
			}
		}
	}
}

// nextRead is like ReadRemaining, but uses Bodies while it can.
func (c *Capture) nextRead(id, seq uint64) (_ *segment.UncachedRead, last uint64) {
	if c.detached {
		return c.ReadRemaining(id, seq)
	}
	c.Bodies.ReleaseBefore(id, seq)
	read, _, found := c.Bodies.UncachedRead(id, seq)
	if found && read.Queue() != id {
		read.Release()
		return nil, 0
	}
	return read, math.MaxUint64
}

func (c *Capture) reportDamage(err error) error {
	if errors.Is(err, segment.ErrDamaged) {
		c.OnDamage(err)
	}
	return err
}
