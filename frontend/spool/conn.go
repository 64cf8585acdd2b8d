package spool

import (
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"warren/internal/budget"
	"warren/internal/socket"
	"warren/internal/timeslice"
)

// probeBytes is the size of the first write of a flush. If the client is still not reading, that write
// blocks, and the connection holds only this much memory.
const probeBytes = 1 << 10

// flushBytes is the size of the later writes. Each slow reader holds that much, so with whole blocks a hundred of them
// would keep a small node's account under pressure.
const flushBytes = 8 << 10

// Conn is a connection whose writes can be diverted to the spool. Once that has happened, Write stores all
// bytes until the next Flush. The writer must call Flush before it waits for more output, and before Close.
type Conn struct {
	net.Conn
	// Memory counts the bytes of the connection's output that are in memory. The protocol updates it.
	Memory budget.Meter

	inner        net.Conn
	spool        *Spool
	hasBacklog   atomic.Bool   // backlog is not empty
	flushedBytes atomic.Uint64 // bytes that went from the backlog to the socket

	writeMu   sync.Mutex // held during Write and Flush; guards the next four
	backlog   backlog
	diverted  bool
	timeSlice timeslice.Counter
	vector    [1][]byte // avoids an allocation in WriteNow

	mu          sync.Mutex // guards the rest, and orders changes of the socket's write deadline
	deadline    time.Time  // the write deadline that the caller set
	writing     bool
	interrupted bool // interruptWrite has replaced the socket's deadline with one in the past
	waiters     map[Waiter]struct{}
	notifiedAt  time.Time
}

// NetConn returns the underlying connection.
func (c *Conn) NetConn() net.Conn { return c.inner }

// Spooled reports whether bytes that Write has accepted are still on disk.
func (c *Conn) Spooled() bool { return c.hasBacklog.Load() }

// Flushed returns the total of the spooled bytes that the socket has taken.
func (c *Conn) Flushed() uint64 { return c.flushedBytes.Load() }

// Write sends b after any spooled bytes, or appends it to the spool if output is diverted. If the disk write
// fails, Write waits for the socket instead.
func (c *Conn) Write(b []byte) (int, error) {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	for rest := b; ; {
		if c.diverted {
			rest = rest[c.backlog.append(&c.spool.file, rest):]
			c.hasBacklog.Store(!c.backlog.isEmpty())
		}
		if len(rest) == 0 {
			return len(b), nil
		}
		if err := c.flushLocked(); err != nil {
			return len(b) - len(rest), err
		}
		if !c.diverted {
			n, err := c.writeSocket(rest)
			if rest = rest[n:]; err != nil {
				return len(b) - len(rest), err
			}
		}
	}
}

// CanWriteNow reports whether the socket supports WriteNow.
func (c *Conn) CanWriteNow() bool {
	_, ok := c.Conn.(socket.NonblockingWriter)
	return ok
}

// WriteNow writes as much of b as the socket takes without blocking, or nothing if earlier bytes are spooled. The next
// Write reports any error.
func (c *Conn) WriteNow(b []byte) (written int) {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	if !c.backlog.isEmpty() {
		return 0
	}
	c.vector[0] = b
	written = len(b)
	for _, rest := range c.Conn.(socket.NonblockingWriter).WriteNow(c.vector[:]) {
		written -= len(rest)
	}
	c.vector[0] = nil
	return written
}

// Flush writes the spooled bytes to the socket. If memory pressure interrupts it, Flush returns early and
// Spooled stays true, so that the caller can spool its remaining output.
func (c *Conn) Flush() error {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	return c.flushLocked()
}

func (c *Conn) flushLocked() error {
	if c.diverted = false; c.backlog.isEmpty() {
		return nil
	}
	if err := c.flushPiece(make([]byte, probeBytes)); err != nil {
		return err
	}
	buf := c.spool.buffers.Get(flushBytes)[:flushBytes]
	defer c.spool.buffers.Put(buf)
	c.Memory.Add(flushBytes)
	defer c.Memory.Release(flushBytes)
	for !c.backlog.isEmpty() && !c.diverted {
		if err := c.flushPiece(buf); err != nil {
			return err
		}
	}
	return nil
}

func (c *Conn) flushPiece(buf []byte) error {
	piece, err := c.backlog.peek(&c.spool.file, buf)
	if err != nil {
		return err
	}
	n, err := c.writeSocket(piece)
	c.backlog.discard(&c.spool.file, n)
	c.hasBacklog.Store(!c.backlog.isEmpty())
	c.flushedBytes.Add(uint64(n))
	return err
}

// writeSocket writes b to the socket. If interruptWrite ends the write, writeSocket sets diverted and returns
// a short count without an error.
func (c *Conn) writeSocket(b []byte) (int, error) {
	c.timeSlice.Add(len(b))
	c.mu.Lock()
	c.writing = true
	c.mu.Unlock()
	n, err := c.Conn.Write(b)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.writing = false; !c.interrupted {
		return n, err
	}
	c.interrupted = false
	_ = c.Conn.SetWriteDeadline(c.deadline) // the next write reports a failure
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.diverted = true
		return n, nil
	}
	return n, err
}

// interruptWrite ends a write to the socket that is in progress.
func (c *Conn) interruptWrite() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.writing && !c.interrupted {
		c.interrupted = true
		_ = c.Conn.SetWriteDeadline(time.Unix(1, 0)) // fails only on a closed socket, where the write fails anyway
	}
}

// SetWriteDeadline implements net.Conn.
func (c *Conn) SetWriteDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.deadline = t; c.interrupted {
		return nil
	}
	return c.Conn.SetWriteDeadline(t)
}

// SetDeadline implements net.Conn.
func (c *Conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// CloseWrite closes the sending side, if the underlying connection has one.
func (c *Conn) CloseWrite() error {
	if t, ok := c.inner.(interface{ CloseWrite() error }); ok {
		return t.CloseWrite()
	}
	return nil
}

// Close closes the socket, and discards the spooled bytes.
func (c *Conn) Close() error {
	err := c.Conn.Close() // first, because it ends a Write that holds writeMu
	if c.spool == nil {
		return err
	}
	c.spool.removeConn(c)
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	c.backlog.clear(&c.spool.file)
	c.diverted = false
	c.hasBacklog.Store(false)
	return err
}
