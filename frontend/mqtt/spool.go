package mqtt

import (
	"bytes"

	"warren/frontend/mqtt/wire"
	core "warren/mq/mqtt"
)

// watchPressureLocked has SpoolWaiting called under memory pressure, if messages are waiting.
func (q *consumer) watchPressureLocked() {
	if q.first != nil {
		q.c.conn.WatchPressure(q)
	}
}

// SpoolWaiting implements spool.Waiter.
func (q *consumer) SpoolWaiting() {
	c := q.c
	defer c.conn.Recover("spool")
	c.out.Lock()
	defer c.out.Unlock()
	if q.isChecking { // a check of retained copies needs their payloads
		q.watchPressureLocked()
		return
	}
	from := q.first
	for m := q.first; m != nil; m = m.next {
		if m.isSpooled() {
			from = m.next // a message that was loaded again cannot return to the front of the file
		}
	}
	for m := from; m != nil; m = m.next {
		q.spoolLocked(m)
	}
}

func (m *queued) isSpooled() bool { return m.spooledBytes > 0 }

func (q *consumer) spoolLocked(m *queued) {
	if q.spool == nil {
		q.spool = q.c.conn.Config.Spool.NewDeliveries()
	}
	if !q.spool.Store(m.Content) {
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
	content, err := q.spool.Load(m.spooledBytes)
	if err != nil {
		go q.c.close(wire.Errorf(wire.ServerBusy, "a waiting message could not be read from the node's disk; connect again"))
		return false
	}
	m.spooledBytes, m.Content, m.message = 0, content, core.Decode(content)
	q.c.conn.OutputMemory().Add(m.memoryBytes())
	q.watchPressureLocked()
	return true
}
