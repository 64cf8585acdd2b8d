package frontend

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"time"

	"warren/frontend/socketlimit"
	"warren/internal/descriptors"
)

// ErrInterrupted is the error of Read after Interrupt.
var ErrInterrupted = errors.New("connection is closing")

// input is the state of a connection's reads. Other goroutines use only nc and the atomic fields.
type input struct {
	nc              net.Conn
	unread          []byte     // what ChooseByHeader has read
	ahead           *readAhead // nil unless ReadAhead has started a goroutine whose input is not used up
	bytesReceived   atomic.Uint64
	interrupted     atomic.Bool
	reading         atomic.Bool // a read waits for the socket
	ignoreInterrupt bool        // set by ReadFor

	buffer          *socketlimit.Buffer
	unobservedBytes int // see observeRead

	deadline       time.Time // set by the handshake or ReadFor; zero while the heartbeat timeout applies
	socketDeadline time.Time // the read deadline last set on the socket

	heartbeatTimer   *wheelEntry
	heartbeatTimeout time.Duration
	heartbeatsMissed atomic.Bool
	createdAt        time.Time
	readStartOffset  atomic.Int64 // start of a read that heartbeatTimeout limits, relative to createdAt; 0 if there is none
	unblockedOffset  atomic.Int64 // when an alarm last stopped blocking the connection, relative to createdAt

	quickAck      func() // nil if the socket does not support TCP_QUICKACK
	lastReadSmall bool   // the last read was shorter than smallReadBytes
}

// smallReadBytes is the read size below which the kernel may delay its TCP acknowledgement. The kernel
// acknowledges two full segments immediately.
const smallReadBytes = 1024

// Read implements io.Reader. It returns os.ErrDeadlineExceeded after the handshake timeout or
// missed heartbeats.
func (c *Conn) Read(b []byte) (int, error) {
	if len(c.in.unread) > 0 {
		n := copy(b, c.in.unread)
		c.in.unread = c.in.unread[n:]
		return n, nil
	}
	if c.in.ahead != nil && len(b) > 0 {
		n, err := c.in.ahead.take(b)
		if n > 0 || err != nil {
			return n, err
		}
		c.endReadAhead()
	}
	return c.readSocket(b)
}

func (c *Conn) readSocket(b []byte) (int, error) {
	for { // a Transport returns no bytes for its own frames, such as pings, which count as heartbeats
		if n, err := c.readOnce(b); n > 0 || err != nil || len(b) == 0 {
			return n, err
		}
	}
}

func (c *Conn) readOnce(b []byte) (int, error) {
	in := &c.in
	if in.deadline != in.socketDeadline {
		if err := in.nc.SetReadDeadline(in.deadline); err != nil {
			return 0, err
		}
		in.socketDeadline = in.deadline
	}
	if !in.ignoreInterrupt && in.interrupted.Load() { // checked after setting the deadline, which may have overwritten the one from abortRead
		return 0, ErrInterrupted
	}
	if in.deadline.IsZero() && in.heartbeatTimeout > 0 {
		in.readStartOffset.Store(1 + int64(time.Since(in.createdAt)))
	}
	if len(b) > contendedReadBytes && c.InputContended() {
		b = b[:contendedReadBytes]
	}
	limit := in.buffer.Limit()
	if limit > 0 {
		b = b[:min(len(b), limit/readDivisor)]
	}
	in.reading.Store(true)
	n, err := in.nc.Read(b)
	in.reading.Store(false)
	in.readStartOffset.Store(0)
	in.observeRead(n, n == len(b))
	in.lastReadSmall = n < smallReadBytes
	c.server.counters.bytesReceived.Add(uint64(n))
	in.bytesReceived.Add(uint64(n))
	if err != nil {
		c.server.closeRounds.Wait()
		if n == 0 && c.isReplaced() {
			c.forceClose(errReplaced)
		}
	}
	if n == 0 && err != nil && !in.ignoreInterrupt && in.interrupted.Load() {
		err = ErrInterrupted
	}
	return n, err
}

// abortRead makes a Read in progress fail. Setting the deadline fails only if the socket is closed, in which
// case the Read fails anyway.
func (in *input) abortRead() { _ = in.nc.SetReadDeadline(time.Unix(1, 0)) }

// Interrupt marks the connection as closing. From then on Read fails, and Server.Connections omits the
// connection.
func (c *Conn) Interrupt() {
	if !c.in.interrupted.Swap(true) {
		c.in.abortRead()
		c.backlog.wakeReader()
	}
}

// Closing reports whether Interrupt was called.
func (c *Conn) Closing() bool { return c.in.interrupted.Load() }

// ReadFor sets the read deadline to d from now. After Start, it also lets reads succeed despite Interrupt, so
// that a closing connection can read the client's last frame.
func (c *Conn) ReadFor(d time.Duration) {
	c.endReadAhead()
	if c.isReplaced() { // another client waits for its place
		d = 0
	}
	c.in.ignoreInterrupt, c.in.deadline = c.client != nil, time.Now().Add(d)
}

// Linger closes the sending side and discards input for up to CloseTimeout. It lets the client read
// the last frame, which closing a socket with unread input would discard.
func (c *Conn) Linger() {
	c.BeginLinger()
	_, _ = io.CopyN(io.Discard, c, LingerBytesMax) // any error ends the wait
}

// LingerBytesMax is how much input a closing connection discards.
const LingerBytesMax = 1 << 20

// BeginLinger is Linger for a protocol that reads the remaining input itself.
func (c *Conn) BeginLinger() {
	closeWrite(c.nc)
	if t, ok := c.nc.(*tls.Conn); ok { // some clients notice only the end of TCP
		closeWrite(t.NetConn())
	}
	c.ReadFor(c.Config.CloseTimeout)
}

func closeWrite(nc net.Conn) {
	if t, ok := nc.(interface{ CloseWrite() error }); ok {
		_ = t.CloseWrite() // the next read reports a failure
	}
}

// AwaitCloseResponse calls read, which may take up to timeout to read the client's response to the server's last
// frame. CloseTimeout applies instead after Shutdown, and if the connection holds memory for incoming messages.
// It also applies on a node that is short of resources, because leaked connections never respond.
func (c *Conn) AwaitCloseResponse(timeout time.Duration, read func()) {
	if c.holdsInput() || c.Alarmed() || descriptors.Exhausted() {
		timeout = 0
	}
	c.ReadFor(max(timeout, c.Config.CloseTimeout))
	defer context.AfterFunc(c.shutdownCtx, func() { time.AfterFunc(c.Config.CloseTimeout, c.CloseSocket) })()
	read()
}

// RestartHandshakeTimeout gives the client a full HandshakeTimeout for the next step of its handshake. A
// protocol must call it only a bounded number of times.
func (c *Conn) RestartHandshakeTimeout() {
	c.in.deadline = time.Now().Add(c.Config.HandshakeTimeout)
	c.SetWriteDeadline(c.in.deadline)
}

// QuickAck makes the kernel acknowledge the last read if it was small. A protocol calls it after a frame that
// gets no response. Otherwise the kernel would delay the acknowledgement by up to 40 ms, during which a
// client that uses Nagle's algorithm (such as Node's amqplib) sends nothing.
func (c *Conn) QuickAck() {
	if c.in.ahead == nil && c.in.lastReadSmall && c.in.quickAck != nil {
		c.in.quickAck()
	}
}

// CloseSocket makes all reads and writes fail.
func (c *Conn) CloseSocket() { c.in.nc.Close() }
