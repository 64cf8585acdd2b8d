package mqtt

import (
	"bytes"
	"time"

	"warren/frontend/mqtt/wire"
	"warren/frontend/spool"
	"warren/mq"
	core "warren/mq/mqtt"
)

// Messages that wait for a client's window never reach the socket, so the connection's spool does not see them. While
// the node's memory for deliveries is under pressure, a consumer therefore moves them to the spool file itself.
// Otherwise stalled clients would stop all consumers of their node. Prefetch and link credit bound the file.

// A consumer with waiting messages checks for memory pressure at one of these intervals.
const (
	spoolCheckInterval    = 500 * time.Millisecond
	pressureCheckInterval = 50 * time.Millisecond
)

// consumerSpool holds the contents of a consumer's spooled messages, in their order. The writeQueue's lock guards it.
type consumerSpool struct {
	contents       *spool.Buffer // nil while it is unused
	checkScheduled bool
	failed         bool // the file is full or broken, so further messages stay in memory
}

// scheduleSpoolCheckLocked has checkSpool called soon, if messages are waiting.
func (q *consumer) scheduleSpoolCheckLocked() {
	conn := q.c.conn
	if q.first == nil || q.spool.checkScheduled || q.spool.failed || conn.Config.Spool == nil {
		return
	}
	interval := spoolCheckInterval
	if conn.OutputMemory().Account.UnderPressure() {
		interval = pressureCheckInterval
	}
	q.spool.checkScheduled = true
	time.AfterFunc(interval, q.checkSpool)
}

// checkSpool spools the waiting messages if memory is under pressure, and otherwise checks again later.
func (q *consumer) checkSpool() {
	c := q.c
	defer c.conn.Recover("spool")
	c.out.Lock()
	defer c.out.Unlock()
	q.spool.checkScheduled = false
	if q.isChecking || !c.conn.OutputMemory().Account.UnderPressure() { // a check of retained copies needs their payloads
		q.scheduleSpoolCheckLocked()
		return
	}
	from := q.first
	for m := q.first; m != nil; m = m.next {
		if m.isSpooled() {
			from = m.next // a message that was loaded again cannot return to the front of the file
		}
	}
	for m := from; m != nil && !q.spool.failed; m = m.next {
		q.spoolLocked(m)
	}
}

func (m *queued) isSpooled() bool { return m.spooledBytes > 0 }

func (q *consumer) spoolLocked(m *queued) {
	if q.spool.contents == nil {
		q.spool.contents = q.c.conn.Config.Spool.NewBuffer()
	}
	if q.spool.failed = q.spool.contents.Append(m.Content) != nil; q.spool.failed {
		return
	}
	q.c.conn.OutputMemory().Release(m.memoryBytes())
	m.message.Payload, m.message.CorrelationData = nil, bytes.Clone(m.message.CorrelationData)
	m.releaseContent()
	m.spooledBytes, m.Content, m.Memory = len(m.Content), nil, nil
}

// loadFirstLocked brings the first message back into memory, and reports whether it has. A failure closes the
// connection, which returns the message to its queue.
func (q *consumer) loadFirstLocked() bool {
	m := q.first
	content := mq.Content(mq.Uncleared(m.spooledBytes))[:m.spooledBytes]
	if err := q.spool.contents.Peek(content); err != nil {
		go q.c.close(wire.Errorf(wire.ServerBusy, "a waiting message could not be read from the node's disk; connect again"))
		return false
	}
	q.spool.contents.Discard(len(content))
	m.spooledBytes, m.Content, m.message = 0, content, core.Decode(content)
	q.c.conn.OutputMemory().Add(m.memoryBytes())
	q.scheduleSpoolCheckLocked()
	return true
}

// clear frees the consumer's part of the file. No spooled message may be left.
func (s *consumerSpool) clear() {
	if s.contents != nil {
		s.contents.Clear()
		s.contents = nil
	}
}
