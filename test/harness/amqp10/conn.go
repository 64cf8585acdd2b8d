package amqp10

import (
	"bufio"
	"encoding/binary"
	"io"
	"strconv"
	"time"
)

const (
	frameHeaderBytes = 8
	// transferBytesMax bounds the size of a transfer frame without its payload.
	transferBytesMax = 128

	saslInit, saslOutcome = 0x41, 0x44
	saslFrame             = 1

	// Heartbeat is an empty frame.
	Heartbeat = "\x00\x00\x00\x08\x02\x00\x00\x00"
	// HeartbeatInterval keeps a connection within the broker's idle timeout.
	HeartbeatInterval = 10 * time.Second

	// Unauthorized is the condition of a refused login or a missing permission.
	Unauthorized = "amqp:unauthorized-access"
)

// Options are the parameters of a connection.
type Options struct {
	VHost, User, Password string
	// FrameMax is the size of the largest frame that the client sends and accepts.
	FrameMax int
	// Window is the incoming window of each session, in frames.
	Window uint32
}

// Conn is a connection. Its methods, and those of its sessions and links, collect frames until TakeOutput.
type Conn struct {
	options  Options
	reader   *bufio.Reader
	input    []byte
	frame    Frame
	output   []byte
	closed   bool
	sessions []*Session          // by the client's channel
	byRemote map[uint16]*Session // by the broker's channel
}

// Connect logs in and opens a connection. If the broker refuses it, the error is an Error.
func Connect(socket io.ReadWriter, o Options) (*Conn, error) {
	c := &Conn{options: o, reader: bufio.NewReaderSize(socket, o.FrameMax), input: make([]byte, o.FrameMax), byRemote: map[uint16]*Session{}}
	c.appendFrame(saslFrame, 0, Composite(saslInit, Symbol("PLAIN"), []byte("\x00"+o.User+"\x00"+o.Password)), nil)
	f, err := c.negotiate(socket, "AMQP\x03\x01\x00\x00")
	for err == nil && f.Code != saslOutcome {
		f, err = c.Read()
	}
	if err != nil {
		return nil, err
	}
	if code := f.uint32(0); code == 1 {
		return nil, Error{Unauthorized, "the login was refused"}
	} else if code != 0 {
		return nil, Error{"amqp:internal-error", "the login failed"}
	}
	c.appendFrame(0, 0, Composite(Open, "test", "vhost:"+o.VHost, uint32(o.FrameMax)), nil)
	if _, err := c.negotiate(socket, "AMQP\x00\x01\x00\x00"); err != nil {
		return nil, err
	}
	// A broker refuses a connection with a close after its open, so only the first session proves success.
	c.Begin()
	if _, err := socket.Write(c.TakeOutput(nil)); err != nil {
		return nil, err
	}
	if f, err = c.Read(); err != nil {
		return nil, err
	}
	if f.Code != Begin {
		return nil, f.Error()
	}
	return c, c.Track(f)
}

// negotiate sends a protocol header and the output, and returns the first frame after the broker's header.
func (c *Conn) negotiate(socket io.Writer, header string) (*Frame, error) {
	if _, err := socket.Write(c.TakeOutput([]byte(header))); err != nil {
		return nil, err
	}
	response := c.input[:len(header)]
	if _, err := io.ReadFull(c.reader, response); err != nil {
		return nil, err
	}
	if string(response) != header {
		return nil, protocolErrorf("the protocol header is %q, want %q", response, header)
	}
	return c.Read()
}

func (c *Conn) appendFrame(frameType byte, channel uint16, performative Described, payload []byte) {
	if c.closed {
		return
	}
	start := len(c.output)
	c.output = append(c.output, 0, 0, 0, 0, frameHeaderBytes/4, frameType, byte(channel>>8), byte(channel))
	c.output = append(Append(c.output, performative), payload...)
	binary.BigEndian.PutUint32(c.output[start:], uint32(len(c.output)-start))
}

// TakeOutput appends all frames that flow control permits.
func (c *Conn) TakeOutput(dst []byte) []byte {
	for _, s := range c.sessions {
		for len(s.backlog) > 0 && s.backlog[0]() {
			s.backlog = s.backlog[1:]
		}
	}
	dst, c.output = append(dst, c.output...), c.output[:0]
	return dst
}

// Close begins the closing handshake. No frame follows it.
func (c *Conn) Close() {
	c.appendFrame(0, 0, Composite(Close), nil)
	c.closed = true
}

// Session returns the session on a channel. Connect begins the one on channel 0.
func (c *Conn) Session(channel int) *Session { return c.sessions[channel] }

// Begin begins a session on the next channel.
func (c *Conn) Begin() *Session {
	s := &Session{conn: c, channel: uint16(len(c.sessions)), byRemote: map[uint32]*Link{}, incomingLimit: c.options.Window}
	c.sessions = append(c.sessions, s)
	s.send(Begin, nil, uint32(0), c.options.Window, outgoingWindow)
	return s
}

// Track applies a received frame to its session and its link. It returns a ProtocolError if the frame exceeds
// the session's window or the link's credit, or refers to something that does not exist.
func (c *Conn) Track(f *Frame) error {
	if f.Code == Close {
		return nil
	}
	if f.Code == Begin && int(f.uint32(0)) < len(c.sessions) {
		c.byRemote[f.channel] = c.sessions[f.uint32(0)]
	}
	s := c.byRemote[f.channel]
	if s == nil {
		return protocolErrorf("performative %#x is on the unused channel %d", f.Code, f.channel)
	}
	switch f.Code {
	case Begin:
		s.nextIncoming, s.outgoingLimit = f.uint32(1), f.uint32(2)
		s.incomingLimit += s.nextIncoming
	case Attach:
		handle, err := strconv.Atoi(string(f.Fields[0].Data))
		if err != nil || handle >= len(s.links) {
			return protocolErrorf("the broker attached the unknown link %q", f.Fields[0].Data)
		}
		f.Link = s.links[handle]
		s.byRemote[f.uint32(1)] = f.Link
		f.Link.trackAttach(f)
	case Flow:
		if s.outgoingLimit = f.uint32(0) + f.uint32(1); !f.Fields[4].IsNull() {
			return s.trackOnLink(f, 4, (*Link).trackFlow)
		}
	case Transfer:
		if err := s.countTransfer(); err != nil {
			return err
		}
		return s.trackOnLink(f, 0, (*Link).trackTransfer)
	case Detach:
		defer delete(s.byRemote, f.uint32(0))
		return s.trackOnLink(f, 0, (*Link).trackDetach)
	}
	return nil
}
