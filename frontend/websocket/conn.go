package websocket

import (
	"bufio"
	"bytes"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"unicode/utf8"

	"github.com/gobwas/ws"
)

// pongsMax is the number of pings that may await their pong. Older ones get none, as section 5.5.3 allows.
const pongsMax = 16

var (
	errInvalidText    = errors.New("a text message is not valid UTF-8; send other data in binary messages")
	errText           = errors.New("this protocol needs binary messages, but the client sent text")
	errLengthEncoding = errors.New("the length of a frame is not in its shortest encoding")
)

// Conn is a byte stream over WebSocket. Read ignores message boundaries, and buffers no
// message, so only the protocol limits sizes. Each Write sends one message.
type Conn struct {
	net.Conn
	listener      *listener
	authorization string // the request's header, if Options.HTTPAuth is set
	upgraded      atomic.Bool
	closeOnce     sync.Once
	ending        atomic.Pointer[ending] // set once the client has closed the connection or broken RFC 6455

	// Owned by the goroutine that reads.
	in         *bufio.Reader
	frame      ws.Header // the current data frame
	offset     int64     // the bytes of its payload that were read
	fragmented bool      // the current message continues in another frame
	isText     bool      // the current message must be UTF-8
	text       textValidator

	pongMu sync.Mutex // guards pongs
	pongs  [][]byte   // the payloads of unanswered pings

	writeMu  sync.Mutex // held while a frame is written
	writeErr error      // once set, all writes fail with it, because a frame may be incomplete
}

// NetConn returns the underlying connection.
func (c *Conn) NetConn() net.Conn { return c.Conn }

// TransportName precedes the protocol's name in lists of connections, as in "Web STOMP 1.2".
func (*Conn) TransportName() string { return "Web" }

// Read returns payload bytes, and io.EOF after the client's close frame. It returns no bytes for a frame without
// data, so that the caller notices that the client is alive. It can be retried after a timeout.
func (c *Conn) Read(b []byte) (int, error) {
	if !c.upgraded.Load() {
		return 0, errNoHandshake
	}
	if e := c.ending.Load(); e != nil {
		return 0, e.readErr
	}
	if c.offset == c.frame.Length {
		if err := c.nextFrame(); err != nil || c.offset == c.frame.Length {
			return 0, err
		}
	}
	n, err := c.in.Read(b[:min(int64(len(b)), c.frame.Length-c.offset)])
	ws.Cipher(b[:n], c.frame.Mask, int(c.offset%4))
	c.offset += int64(n)
	if err := c.checkText(b[:n]); err != nil {
		return 0, err
	}
	return n, err
}

// checkText checks the bytes of the current message that were just read.
func (c *Conn) checkText(b []byte) error {
	if c.isText && !c.text.Accept(b, c.frame.Fin && c.offset == c.frame.Length) {
		return c.fail(ws.StatusInvalidFramePayloadData, errInvalidText)
	}
	return nil
}

// nextFrame consumes the header of a data frame, or a whole control frame. After a timeout it has consumed
// nothing.
func (c *Conn) nextFrame() error {
	prefix, err := c.in.Peek(2)
	if err != nil {
		return err
	}
	head, err := c.in.Peek(headerBytes(prefix[1]))
	if err != nil {
		return err
	}
	h, err := c.parseHeader(head)
	if err != nil {
		return c.fail(ws.StatusProtocolError, err)
	}
	if h.OpCode.IsControl() {
		return c.readControlFrame(h, len(head))
	}
	if h.OpCode == ws.OpText && c.listener.options.BinaryOnly {
		return c.fail(ws.StatusUnsupportedData, errText)
	}
	c.frame, c.offset, c.fragmented = h, 0, !h.Fin
	if h.OpCode != ws.OpContinuation {
		c.isText = h.OpCode == ws.OpText
	}
	_, _ = c.in.Discard(len(head)) // cannot fail: the bytes are buffered
	return c.checkText(nil)        // an empty frame may end a message
}

func (c *Conn) parseHeader(head []byte) (ws.Header, error) {
	state := ws.StateServerSide
	if c.fragmented {
		state |= ws.StateFragmented
	}
	h, err := ws.ReadHeader(bytes.NewReader(head))
	switch {
	case err != nil:
		return h, err
	case ws.HeaderSize(h) != len(head):
		return h, errLengthEncoding
	}
	return h, ws.CheckHeader(h, state)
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

func (c *Conn) readControlFrame(h ws.Header, headBytes int) error {
	frame, err := c.in.Peek(headBytes + int(h.Length)) // CheckHeader allows 125 bytes
	if err != nil {
		return err
	}
	payload := bytes.Clone(frame[headBytes:])
	ws.Cipher(payload, h.Mask, 0)
	_, _ = c.in.Discard(len(frame)) // cannot fail: the bytes are buffered
	switch h.OpCode {
	case ws.OpClose:
		return c.handleClose(payload)
	case ws.OpPing:
		c.queuePong(payload)
	}
	return nil
}

// queuePong responds to a ping on another goroutine. The reader must not wait for a client that does not read,
// or its timeouts would not fire. At most one goroutine writes pongs and one waits. Both end when the
// connection closes.
func (c *Conn) queuePong(payload []byte) {
	c.pongMu.Lock()
	defer c.pongMu.Unlock()
	if c.pongs = append(c.pongs, payload); len(c.pongs) > pongsMax {
		c.pongs = slices.Delete(c.pongs, 0, 1)
	}
	if len(c.pongs) == 1 {
		go func() {
			c.writeMu.Lock()
			defer c.writeMu.Unlock()
			c.writePongsLocked()
		}()
	}
}

func (c *Conn) writePongsLocked() {
	c.pongMu.Lock()
	pongs := c.pongs
	c.pongs = nil
	c.pongMu.Unlock()
	for _, payload := range pongs {
		_ = c.writeFrameLocked(ws.OpPong, payload) // the next Write reports a failure
	}
}

// Write sends b as one message. After an error, including a timeout, all writes fail.
func (c *Conn) Write(b []byte) (int, error) {
	op := ws.OpText
	if c.listener.options.Binary || !utf8.Valid(b) { // browsers disconnect on invalid text
		op = ws.OpBinary
	}
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	c.writePongsLocked() // a pong precedes the responses to later messages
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
