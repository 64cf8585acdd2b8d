package frontend

import (
	"sync"
	"sync/atomic"
	"time"

	"warren/frontend/socketlimit"
	"warren/frontend/spool"
	"warren/internal/budget"
	"warren/internal/socket"
)

// output is the state of a connection's writes. After InterruptWithTimeout, only the time spent inside Write
// counts against CloseTimeout. Stopping a consumer may take the broker longer than CloseTimeout, and a fixed
// deadline would then lose the consumer's last no-ack deliveries even though the client is reading.
type output struct {
	spoolConn *spool.Conn // a layer of the connection

	buffer          *socketlimit.Buffer
	unobservedBytes int // see observeWrite; owned by the writer

	mu                 sync.Mutex    // orders the changes of the socket's deadline with those of closeTimeoutActive
	closeTimeoutActive atomic.Bool   // InterruptWithTimeout has set the current deadline
	blockedTime        time.Duration // time spent in Write since InterruptWithTimeout; owned by the writer
}

// Write implements io.Writer, for one goroutine at a time.
func (c *Conn) Write(b []byte) (int, error) {
	if c.out.closeTimeoutActive.Load() {
		defer c.addBlockedTime(c.renewWriteDeadline())
	}
	c.out.observeWrite(len(b))
	n, err := c.in.nc.Write(b)
	c.countSent(n)
	return n, err
}

// canWriteNow reports whether writeNow is available. With TLS or WebSocket, a write cannot stop at any byte.
func (c *Conn) canWriteNow() bool { return c.in.nc == c.out.spoolConn && c.out.spoolConn.CanWriteNow() }

// writeNow writes as much of b as it can without blocking. The next Write reports any error.
func (c *Conn) writeNow(b []byte) int {
	n := c.out.spoolConn.WriteNow(b)
	c.countSent(n)
	return n
}

func (c *Conn) countSent(bytes int) {
	c.server.counters.bytesSent.Add(uint64(bytes))
	c.bytesSent.Add(uint64(bytes))
}

// OutputMemory returns the meter that charges pending output to the node's memory budget. A protocol adds the
// messages that it holds outside its WriteQueue. Any remaining charge is released when Protocol.Serve
// returns, and nothing may be added afterwards.
func (c *Conn) OutputMemory() *budget.Meter { return &c.out.spoolConn.Memory }

// WatchPressure has w notified once, as soon as the node's memory for output is under pressure.
func (c *Conn) WatchPressure(w spool.Waiter) { c.out.spoolConn.Watch(w) }

// UnwatchPressure reverses WatchPressure.
func (c *Conn) UnwatchPressure(w spool.Waiter) { c.out.spoolConn.Unwatch(w) }

// isSpooled reports whether written bytes are waiting on disk, which happens if the client does not read
// while memory is short. The writer then continues to write queued output, but returns no link credit for it.
// When its queue is empty, the writer releases its buffers and calls flushSpool.
func (c *Conn) isSpooled() bool { return c.out.spoolConn.Spooled() }

// flushSpool writes the spooled bytes to the socket. It returns early if memory pressure requires more output
// to be spooled first. Only the writer goroutine calls it.
func (c *Conn) flushSpool() error {
	if c.out.closeTimeoutActive.Load() {
		defer c.addBlockedTime(c.renewWriteDeadline())
	}
	return c.out.spoolConn.Flush()
}

// outputProgress returns a byte count that grows while the client reads. It prefers the bytes that TCP has
// acknowledged. Completed writes are only a fallback, because Linux resumes a blocked write only when a third
// of the send buffer is free, which can be megabytes.
func (c *Conn) outputProgress() uint64 {
	if bytes := socket.Acknowledged(rawSocket(c.nc)); bytes > 0 {
		return bytes
	}
	return c.bytesSent.Load() + c.out.spoolConn.Flushed()
}

func (c *Conn) addBlockedTime(start time.Time) { c.out.blockedTime += time.Since(start) }

// renewWriteDeadline gives an interrupted connection the rest of its CloseTimeout, from now.
func (c *Conn) renewWriteDeadline() (now time.Time) {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	if now = time.Now(); c.out.closeTimeoutActive.Load() {
		_ = c.in.nc.SetWriteDeadline(now.Add(c.Config.CloseTimeout - c.out.blockedTime)) // the write reports a failure
	}
	return now
}

// SetWriteDeadline sets the deadline of Write, replacing any limit set by InterruptWithTimeout. An error is
// reported by the next Write.
func (c *Conn) SetWriteDeadline(t time.Time) { c.setWriteDeadline(t, false) }

func (c *Conn) setWriteDeadline(t time.Time, closeTimeoutActive bool) {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	c.out.closeTimeoutActive.Store(closeTimeoutActive)
	_ = c.in.nc.SetWriteDeadline(t) // the next write reports a failure
}
