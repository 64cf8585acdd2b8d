package frontend

import (
	"sync"
	"sync/atomic"
	"time"

	"warren/frontend/spool"
	"warren/internal/budget"
	"warren/internal/socket"
)

// output is the state of a connection's writes. After InterruptWithTimeout, only the time inside Write counts
// against CloseTimeout. The broker may take longer to stop a consumer, and its last deliveries without
// acknowledgement would be lost although the client reads.
type output struct {
	spooled *spool.Conn // a layer of the connection

	mu          sync.Mutex    // orders the changes of the socket's deadline with those of timeoutSet
	timeoutSet  atomic.Bool   // InterruptWithTimeout has set the current deadline
	blockedTime time.Duration // in Write since InterruptWithTimeout; the writer owns it
}

// Write implements io.Writer, for one goroutine at a time.
func (c *Conn) Write(b []byte) (int, error) {
	if c.out.timeoutSet.Load() {
		defer c.countBlocked(c.renewWriteDeadline())
	}
	n, err := c.in.nc.Write(b)
	c.server.count.bytesSent.Add(uint64(n))
	c.bytesSent.Add(uint64(n))
	return n, err
}

// OutputMemory counts the messages that wait for the writer in the node's budget. A protocol adds those
// that it holds outside its WriteQueue. The rest is released when Protocol.Serve returns, and nothing may be
// added afterwards.
func (c *Conn) OutputMemory() *budget.Meter { return &c.out.spooled.Memory }

// isSpooled reports whether written bytes are on disk, because the client does not read and memory is short.
// The writer then continues to write what is queued, but returns no credit for it. When its queue is empty,
// it releases its buffers and calls flushSpool.
func (c *Conn) isSpooled() bool { return c.out.spooled.Spooled() }

// flushSpool waits until the socket has taken the spooled bytes, or further output should be spooled.
// Only the goroutine that writes calls it.
func (c *Conn) flushSpool() error {
	if c.out.timeoutSet.Load() {
		defer c.countBlocked(c.renewWriteDeadline())
	}
	return c.out.spooled.Flush()
}

// outputProgress returns a count of bytes that grows while the client reads. Completed writes are only the
// fallback, because Linux resumes a blocked write when a third of the send buffer is free, which can be megabytes.
func (c *Conn) outputProgress() uint64 {
	if bytes := socket.Acknowledged(rawSocket(c.nc)); bytes > 0 {
		return bytes
	}
	return c.bytesSent.Load() + c.out.spooled.Flushed()
}

func (c *Conn) countBlocked(since time.Time) { c.out.blockedTime += time.Since(since) }

// renewWriteDeadline gives an interrupted connection the rest of its CloseTimeout, from now.
func (c *Conn) renewWriteDeadline() (now time.Time) {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	if now = time.Now(); c.out.timeoutSet.Load() {
		_ = c.in.nc.SetWriteDeadline(now.Add(c.Config.CloseTimeout - c.out.blockedTime)) // the write reports a failure
	}
	return now
}

// SetWriteDeadline limits Write, in place of the limit of InterruptWithTimeout. If it fails, so does the next Write.
func (c *Conn) SetWriteDeadline(t time.Time) { c.setWriteDeadline(t, false) }

func (c *Conn) setWriteDeadline(t time.Time, timeoutSet bool) {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	c.out.timeoutSet.Store(timeoutSet)
	_ = c.in.nc.SetWriteDeadline(t) // the next write reports a failure
}
