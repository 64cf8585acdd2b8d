package amqp

import (
	"context"

	"warren/frontend"
)

// On the direct path, the reader completes an operation itself: it does the work of a queue leader on this node, and
// writes the output for its own connection. It never waits for a commit, another node or the socket.

// flushDirect is flushPending on the direct path. The reader calls it between frames, where it holds no lock.
// Only input that ends with a settlement takes that path. A publish has to wait for its commit in any case.
func (c *conn) flushDirect() {
	session, ok := c.session.(frontend.DirectSession)
	if ok && c.batchingSlot != nil {
		c.flushBatchedSettlements()
		c.out.WriteDirect(session.FlushDirect)
	}
	c.flushPending()
}

// getDirect handles a basic.get on the direct path, unless started is false. If the response is not ready at once, the
// slot's goroutine waits for it.
func (s *slot) getDirect(queue string, noAck bool) (started bool, err error) {
	session, ok := s.conn.session.(frontend.DirectSession)
	if !ok || s.backlog.Busy() {
		return false, nil
	}
	finish, ready := session.StartGet(&s.ch.Origin, queue, noAck)
	switch {
	case finish == nil:
		return false, nil
	case ready:
		s.conn.out.WriteDirect(func() { err = s.respondToGet(s.conn.Context(), finish, noAck) })
		return true, err
	}
	return true, s.runAsync(func(ctx context.Context) error { return s.respondToGet(ctx, finish, noAck) })
}
