package amqp

import (
	"context"
	"slices"

	"warren/amqp/wire"
)

const (
	// backlogBytesMax limits the backlogs of a connection's busy channels together.
	backlogBytesMax = 4 << 20
	// deferredFrameBytes is the memory of a frame in a backlog, besides its payload.
	deferredFrameBytes = 64
	// postponedPublishBytes is the memory of the goroutine of a publish that waits.
	postponedPublishBytes = 8 << 10
)

// deferredWork is an item of a slot's backlog: a method that may block, or else a frame that arrived behind one.
type deferredWork struct {
	method func(context.Context) error
	frame  wire.Frame
}

// deferMethod passes ownership of the slot from the reader to the goroutine of its backlog.
func (s *slot) deferMethod(method func(context.Context) error, bytes int64) {
	s.conn.flushBatchedSettlements() // while the reader still owns the slot
	s.backlog.Add(deferredWork{method: method}, bytes)
}

// deferFrame copies a frame to the backlog, blocking while that is full. It returns false if the reader owns
// the slot again and must handle the frame itself.
func (s *slot) deferFrame(f wire.Frame) bool {
	s.awaitBacklogSpace()
	if !s.backlog.Busy() {
		return false
	}
	if isChannelClose(f) {
		s.deferredCloses.Add(1)
	}
	f.Payload = slices.Clone(f.Payload)
	s.backlog.Add(deferredWork{frame: f}, int64(deferredFrameBytes+len(f.Payload)))
	return true
}

func (s *slot) awaitBacklogSpace() { s.backlog.AwaitSpace(backlogBytesMax, s.conn.flushPending) }

// HandleBacklogItem implements frontend.BacklogHandler.
func (s *slot) HandleBacklogItem(w deferredWork) {
	if w.method == nil {
		if isChannelClose(w.frame) {
			s.deferredCloses.Add(-1)
		}
		s.conn.out.WaitNotFull(context.Background())
		s.handleFrame(w.frame)
		return
	}
	if err := w.method(s.conn.Context()); err != nil {
		s.fail(err)
	}
}

// FlushBacklog implements frontend.BacklogHandler.
func (s *slot) FlushBacklog() { s.conn.session.Flush() }
