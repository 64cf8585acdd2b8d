package frontend

import (
	"cmp"
	"time"
)

// MissedHeartbeatsMax is the number of negotiated heartbeat timeouts for which a client may be silent. RabbitMQ
// closes a connection after two to three, depending on the phase of its timer, and programs that block their
// I/O loop rely on that.
const MissedHeartbeatsMax = 3

// stallTimeoutMin is the least time for which a client may stop reading, which is RabbitMQ's send timeout.
const stallTimeoutMin = 30 * time.Second

// Heartbeats are the negotiated heartbeat settings of a connection.
type Heartbeats struct {
	Interval time.Duration // between heartbeats to the client; 0 for none
	Timeout  time.Duration // how long the client may be silent, unless an alarm blocks it; 0 for no limit
	// IgnoresAlarms applies Timeout also during an alarm, whenever the reader waits for input.
	IgnoresAlarms bool
	// Stalled, if set, reports whether the reader is blocked waiting for the writer, and so cannot read
	// heartbeats. The socket is closed if the reader stays blocked for Timeout, and at least for
	// stallTimeoutMin, while the client reads nothing.
	Stalled func() bool
	// Probe, if set, queues output that the client ignores, and does not block. It is for a protocol whose writer sends no
	// heartbeats. Output reveals a client that has closed its socket behind input that the node does not read.
	Probe func()
}

// StartHeartbeats starts to enforce h.Timeout, and returns a channel that receives a value every
// h.Interval, and for each probe unless h.Probe is set. The reader calls it at most once.
func (c *Conn) StartHeartbeats(h Heartbeats) <-chan struct{} {
	c.reservations.isReaderStalled = h.Stalled // must be set before the first call of ReserveInput
	var due chan struct{}
	if h.Probe == nil {
		due = make(chan struct{}, 1)
		h.Probe = func() { signalHeartbeat(due) }
	}
	c.mu.Lock()
	c.departure.probe, c.departure.heartbeatTimeout = h.Probe, h.Timeout
	c.mu.Unlock()
	if h.Interval == 0 && h.Timeout == 0 {
		return due
	}
	m := &heartbeatMonitor{Heartbeats: h, conn: c, checkInterval: cmp.Or(h.Interval, h.Timeout)}
	if h.Interval > 0 {
		m.heartbeatDue = due
	}
	if h.Timeout > 0 { // checks must not be further apart than the timeout
		m.checkInterval = min(m.checkInterval, h.Timeout)
		c.Config.Socket.extendKeepAlive(rawSocket(c.nc), h.Timeout)
	}
	now := time.Now()
	m.nextHeartbeatAt, m.lastProgressAt = now.Add(h.Interval), now
	c.in.heartbeatTimeout = h.Timeout
	c.in.heartbeatTimer = c.server.wheel.Add(now.Add(m.checkInterval), m.checkHeartbeats)
	return due
}

func signalHeartbeat(due chan<- struct{}) {
	select {
	case due <- struct{}{}:
	default: // the writer is busy, and its frames serve as heartbeats
	}
}

func (c *Conn) stopHeartbeats() {
	if c.in.heartbeatTimer != nil {
		c.server.wheel.Remove(c.in.heartbeatTimer)
	}
}

// heartbeatMonitor schedules a connection's heartbeats and detects missing ones. It runs on the
// Server's timer wheel, because two timers for each of many idle connections would keep a node busy.
type heartbeatMonitor struct {
	Heartbeats
	conn            *Conn
	checkInterval   time.Duration // the longest time between checks
	heartbeatDue    chan struct{}
	nextHeartbeatAt time.Time
	lastOutputBytes uint64    // the connection's output progress at lastProgressAt
	lastProgressAt  time.Time // when the client last read, or the reader was last not stalled
}

// checkHeartbeats signals a heartbeat that is due, enforces the timeout, and returns the time of the next
// check.
func (m *heartbeatMonitor) checkHeartbeats(now time.Time) time.Time {
	next := now.Add(m.checkInterval)
	if m.heartbeatDue != nil {
		m.signalIfDue(now)
		next = minTime(next, m.nextHeartbeatAt)
	}
	in := &m.conn.in
	readStart := in.readStartOffset.Load()
	if readStart == 0 {
		m.closeIfStalled(now)
		return next
	}
	if !m.IgnoresAlarms && m.conn.blockedByAlarm.Load() { // a blocked client may be waiting in a write
		return next
	}
	silentSince := max(readStart, in.unblockedOffset.Load())
	if deadline := in.createdAt.Add(time.Duration(silentSince) + m.Timeout); now.Before(deadline) {
		return minTime(next, deadline)
	}
	in.heartbeatsMissed.Store(true)
	in.abortRead() // even if data has just arrived, the client was silent for too long
	return next
}

func (m *heartbeatMonitor) signalIfDue(now time.Time) {
	if now.Before(m.nextHeartbeatAt) {
		return
	}
	signalHeartbeat(m.heartbeatDue)
	if m.nextHeartbeatAt = m.nextHeartbeatAt.Add(m.Interval); m.nextHeartbeatAt.Before(now) { // the machine was suspended
		m.nextHeartbeatAt = now.Add(m.Interval)
	}
}

func (m *heartbeatMonitor) closeIfStalled(now time.Time) {
	if sent := m.conn.outputProgress(); sent != m.lastOutputBytes || m.Timeout == 0 || m.Stalled == nil || !m.Stalled() {
		m.lastOutputBytes, m.lastProgressAt = sent, now
	} else if now.Sub(m.lastProgressAt) >= max(m.Timeout, stallTimeoutMin) {
		m.conn.CloseSocket()
	}
}

func minTime(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
