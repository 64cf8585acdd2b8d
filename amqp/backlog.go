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

func backlogBytesOf(f wire.Frame) int64 { return int64(deferredFrameBytes + len(f.Payload)) }

// awaitBacklogSpace waits while the connection's backlog is full and isNeeded returns true. Only the reader calls it.
// It needs no timeout, because all bytes belong to busy channels, which release them when the connection is cancelled.
func (c *conn) awaitBacklogSpace(isNeeded func() bool) {
	for c.Backlog().IsFull(backlogBytesMax) && isNeeded() {
		c.flushPending()
		<-c.backlogChanged
	}
}

// releaseBacklog takes bytes off the connection's backlog, and wakes the reader.
func (c *conn) releaseBacklog(bytes int64) {
	c.Backlog().Release(bytes)
	select {
	case c.backlogChanged <- struct{}{}:
	default:
	}
}

// deferFrame copies a frame to the backlog, blocking while that is full. It returns false if the reader owns
// the slot again and must handle the frame itself.
func (s *slot) deferFrame(f wire.Frame) bool {
	s.conn.awaitBacklogSpace(s.busy.Load)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.busy.Load() {
		return false
	}
	f.Payload = slices.Clone(f.Payload)
	s.backlog = append(s.backlog, f)
	s.conn.Backlog().Add(backlogBytesOf(f))
	return true
}

// drainBacklog handles the backlog until it is empty, and then returns ownership to the reader.
func (s *slot) drainBacklog() {
	for {
		f, ok := s.popBacklog()
		if !ok {
			// Publishes from the backlog must not wait for the reader's next flush.
			s.conn.session.Flush()
			if s.releaseOwnership(false) {
				return
			}
			continue
		}
		s.conn.out.WaitNotFull(context.Background())
		s.handleFrame(f)
	}
}

func (s *slot) popBacklog() (wire.Frame, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.backlog) == 0 {
		return wire.Frame{}, false
	}
	f := s.backlog[0]
	s.backlog[0] = wire.Frame{}
	s.backlog = s.backlog[1:]
	s.conn.releaseBacklog(backlogBytesOf(f))
	return f, true
}

// releaseOwnership returns the slot to the reader if the backlog is empty or force is set, and reports
// whether it did.
func (s *slot) releaseOwnership(force bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.backlog) > 0 && !force {
		return false
	}
	var discardedBytes int64
	for _, f := range s.backlog {
		discardedBytes += backlogBytesOf(f)
	}
	s.backlog = nil
	s.asyncOwner = false
	s.publishingWithoutConfirms.Store(false)
	s.busy.Store(false)
	s.conn.releaseBacklog(discardedBytes)
	return true
}
