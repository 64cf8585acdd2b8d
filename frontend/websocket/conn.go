package websocket

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/gobwas/ws"
)

// closeTimeout bounds the write of a close frame to a client that does not read.
const closeTimeout = 100 * time.Millisecond

// Conn is a byte stream over WebSocket. Read ignores message boundaries and types, and buffers no
// message, so only the protocol limits sizes. Each Write sends one message.
type Conn struct {
	net.Conn
	listener         *listener
	authorization    string // the request's header, if Options.HTTPAuth is set
	upgraded, closed atomic.Bool
	protocolViolated atomic.Bool // the client broke RFC 6455

	// Owned by the goroutine that reads.
	in         *bufio.Reader
	frame      ws.Header // the current data frame
	offset     int64     // the bytes of its payload that were read
	fragmented bool      // the current message continues in another frame
	readErr    error     // once set, all reads fail with it

	// pendingPong is the payload of the latest ping, until it is answered.
	pendingPong atomic.Pointer[[]byte]

	writeMu  sync.Mutex // held while a frame is written
	writeErr error      // once set, all writes fail with it, because a frame may be incomplete
}

// NetConn returns the underlying connection.
func (c *Conn) NetConn() net.Conn { return c.Conn }

// TransportName precedes the protocol's name in lists of connections, as in "Web STOMP 1.2".
func (*Conn) TransportName() string { return "Web" }

// Read returns payload bytes, and io.EOF after the client's close frame. It can be retried after a timeout.
func (c *Conn) Read(b []byte) (int, error) {
	if !c.upgraded.Load() {
		return 0, errNoHandshake
	}
	for c.offset == c.frame.Length {
		if c.readErr != nil {
			return 0, c.readErr
		}
		if err := c.nextFrame(); err != nil {
			return 0, err
		}
	}
	n, err := c.in.Read(b[:min(int64(len(b)), c.frame.Length-c.offset)])
	ws.Cipher(b[:n], c.frame.Mask, int(c.offset%4))
	c.offset += int64(n)
	return n, err
}

// nextFrame consumes the header of a data frame, or a whole control frame. If it returns an error,
// it has consumed nothing.
func (c *Conn) nextFrame() error {
	prefix, err := c.in.Peek(2)
	if err != nil {
		return err
	}
	head, err := c.in.Peek(headerBytes(prefix[1]))
	if err != nil {
		return err
	}
	state := ws.StateServerSide
	if c.fragmented {
		state |= ws.StateFragmented
	}
	h, err := ws.ReadHeader(bytes.NewReader(head))
	if err == nil {
		err = ws.CheckHeader(h, state)
	}
	if err != nil {
		c.protocolViolated.Store(true)
		c.readErr = fmt.Errorf("WebSocket: %w", err)
		return nil
	}
	size := len(head)
	if h.OpCode.IsControl() {
		controlFrame, err := c.in.Peek(size + int(h.Length)) // CheckHeader allows 125 bytes
		if err != nil {
			return err
		}
		c.handleControlFrame(h, controlFrame[size:])
		size = len(controlFrame)
	} else {
		c.frame, c.offset, c.fragmented = h, 0, !h.Fin
	}
	_, err = c.in.Discard(size)
	return err
}

// headerBytes returns the size of a frame header from its second byte (RFC 6455, section 5.2).
func headerBytes(secondByte byte) int {
	size := 2 + 4*int(secondByte>>7)
	switch secondByte & 0x7f {
	case 126:
		return size + 2
	case 127:
		return size + 8
	}
	return size
}

func (c *Conn) handleControlFrame(h ws.Header, maskedPayload []byte) {
	switch h.OpCode {
	case ws.OpClose:
		c.readErr = io.EOF // Close sends the response, after the protocol's last frames
	case ws.OpPing:
		payload := bytes.Clone(maskedPayload)
		ws.Cipher(payload, h.Mask, 0)
		// The reader must not wait for a client that does not read, or its timeouts would not fire.
		// At most one goroutine writes a pong and one waits. Both end when the connection closes.
		if c.pendingPong.Swap(&payload) == nil {
			go c.writePong()
		}
	}
}

// writePong answers the latest ping only, as section 5.5.3 allows.
func (c *Conn) writePong() {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	_ = c.writeFrameLocked(ws.OpPong, *c.pendingPong.Swap(nil)) // the next Write reports a failure
}

// Write sends b as one message. After an error, including a timeout, all writes fail.
func (c *Conn) Write(b []byte) (int, error) {
	op := ws.OpText
	if c.listener.options.Binary || !utf8.Valid(b) { // browsers disconnect on invalid text
		op = ws.OpBinary
	}
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	if err := c.writeFrameLocked(op, b); err != nil {
		return 0, err
	}
	return len(b), nil
}

func (c *Conn) writeFrameLocked(op ws.OpCode, payload []byte) error {
	if !c.upgraded.Load() {
		return errNoHandshake
	}
	if c.writeErr != nil {
		return c.writeErr
	}
	w := c.listener.writers.Get().(*bufio.Writer)
	defer c.listener.writers.Put(w)
	defer w.Reset(nil)
	w.Reset(c.Conn)
	_ = ws.WriteHeader(w, ws.Header{Fin: true, OpCode: op, Length: int64(len(payload))}) // Flush returns the first error
	_, _ = w.Write(payload)
	c.writeErr = w.Flush()
	return c.writeErr
}

// CloseWrite sends the close frame. The client can still read all earlier messages.
func (c *Conn) CloseWrite() error {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	return c.writeCloseLocked()
}

// Close sends the close frame unless a write is in progress, and closes the connection.
func (c *Conn) Close() error {
	if !c.closed.Swap(true) {
		c.listener.openConns.Add(-1)
	}
	if c.writeMu.TryLock() {
		_ = errors.Join(c.Conn.SetWriteDeadline(time.Now().Add(closeTimeout)), c.writeCloseLocked()) // the client may be gone
		c.writeMu.Unlock()
	}
	return c.Conn.Close()
}

func (c *Conn) writeCloseLocked() error {
	status := ws.StatusNormalClosure
	if c.protocolViolated.Load() {
		status = ws.StatusProtocolError
	}
	err := c.writeFrameLocked(ws.OpClose, ws.NewCloseFrameBody(status, ""))
	c.writeErr = net.ErrClosed
	return err
}
