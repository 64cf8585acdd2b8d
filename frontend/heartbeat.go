package frontend

import (
	"cmp"
	"time"
)

// Heartbeats are the negotiated heartbeat settings of a connection.
type Heartbeats struct {
	Interval time.Duration // between heartbeats to the client; 0 for none
	Timeout  time.Duration // how long one Read may wait; 0 for no limit
	// Stalled, if set, reports whether the reader is blocked waiting for the writer, and so cannot read
	// heartbeats. The socket is closed if the reader stays blocked for Timeout while the client reads
	// nothing.
	Stalled func() bool
}

// StartHeartbeats starts to enforce h.Timeout, and returns a channel that receives a value every
// h.Interval. The reader calls it at most once.
func (c *Conn) StartHeartbeats(h Heartbeats) <-chan struct{} {
	c.reservations.stalled = h.Stalled // must be set before the first call of ReserveInput
	if h.Interval == 0 && h.Timeout == 0 {
		return nil
	}
	m := &heartbeatMonitor{Heartbeats: h, conn: c, period: cmp.Or(h.Interval, h.Timeout)}
	if h.Interval > 0 {
		m.due = make(chan struct{}, 1)
	}
	if h.Timeout > 0 { // checks must not be further apart than the timeout
		m.period = min(m.period, h.Timeout)
	}
	now := time.Now()
	m.nextDue, m.progressAt = now.Add(h.Interval), now
	c.in.timeout = h.Timeout
	c.in.heartbeats = c.server.wheel.Add(now.Add(m.period), m.check)
	return m.due
}

func (c *Conn) stopHeartbeats() {
	if c.in.heartbeats != nil {
		c.server.wheel.Remove(c.in.heartbeats)
	}
}

// heartbeatMonitor schedules a connection's heartbeats and detects missing ones. It runs on the
// Server's timer wheel, because two timers for each of many idle connections would keep a node busy.
type heartbeatMonitor struct {
	Heartbeats
	conn       *Conn
	period     time.Duration // the longest time between checks
	due        chan struct{}
	nextDue    time.Time
	sent       uint64    // the connection's output at progressAt
	progressAt time.Time // when the client last read, or the reader was last not stalled
}

// check returns the time of the next check.
func (m *heartbeatMonitor) check(now time.Time) time.Time {
	next := now.Add(m.period)
	if m.due != nil {
		m.signalIfDue(now)
		next = earlier(next, m.nextDue)
	}
	in := &m.conn.in
	since := in.readingSince.Load()
	if since == 0 {
		m.closeIfStalled(now)
		return next
	}
	if end := in.begin.Add(time.Duration(since) + m.Timeout); now.Before(end) {
		return earlier(next, end)
	}
	in.abortRead() // even if data has just arrived, the client was silent for too long
	return next
}

func (m *heartbeatMonitor) signalIfDue(now time.Time) {
	if now.Before(m.nextDue) {
		return
	}
	select {
	case m.due <- struct{}{}:
	default: // the writer is busy, and its frames serve as heartbeats
	}
	if m.nextDue = m.nextDue.Add(m.Interval); m.nextDue.Before(now) { // the machine was suspended
		m.nextDue = now.Add(m.Interval)
	}
}

func (m *heartbeatMonitor) closeIfStalled(now time.Time) {
	if sent := m.conn.outputProgress(); sent != m.sent || m.Timeout == 0 || m.Stalled == nil || !m.Stalled() {
		m.sent, m.progressAt = sent, now
	} else if now.Sub(m.progressAt) >= m.Timeout {
		m.conn.CloseSocket()
	}
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
