package wire

import (
	"io"
	"math"
)

// Client is a minimal client for tests and benchmarks. One goroutine may call Send while another
// calls Next. It negotiates no heartbeats.
type Client struct {
	// Frames reads the connection. Use it with DecodeInto to avoid the allocations of Next.
	Frames *Reader
	// Properties are those of the responses to PeerProperties and Open.
	Properties Properties
	// OnFrame, if set, receives the frames that arrive while Call waits. They are valid during the call.
	OnFrame func(Command)

	conn        io.Writer
	buf         []byte
	correlation uint32
}

// NewClient returns a Client for a connection, without a handshake.
func NewClient(conn io.ReadWriter) *Client {
	return &Client{Frames: NewReader(conn, math.MaxInt32), conn: conn}
}

// Connect runs the handshake with the mechanism PLAIN.
func Connect(conn io.ReadWriter, user, password, vhost string) (*Client, error) {
	c := NewClient(conn)
	login := &SaslAuthenticate{Mechanism: "PLAIN", Data: []byte("\x00" + user + "\x00" + password)}
	for _, request := range []Request{&PeerProperties{}, &SaslHandshake{}, login, &Open{VHost: vhost}} {
		response, err := c.Call(request)
		if err == nil && request == login {
			err = c.acceptTune()
		}
		if err != nil {
			return nil, err
		}
		c.Properties = append(c.Properties, response.Properties...)
	}
	return c, nil
}

func (c *Client) acceptTune() error {
	cmd, err := c.Next()
	if err != nil {
		return err
	}
	proposal, ok := cmd.(*Tune)
	if !ok {
		return Errorf(UnknownFrame, "received %s instead of tune", cmd.Key())
	}
	return c.Send(&Tune{FrameBytesMax: proposal.FrameBytesMax})
}

// Send writes some commands at once.
func (c *Client) Send(commands ...Command) error {
	c.buf = c.buf[:0]
	for _, cmd := range commands {
		c.buf = Append(c.buf, cmd)
	}
	_, err := c.conn.Write(c.buf)
	return err
}

// Next returns the next command, whose byte slices are valid until the next read.
func (c *Client) Next() (Command, error) {
	f, err := c.Frames.Next()
	if err != nil {
		return nil, err
	}
	return Decode(f)
}

// Call sends a request other than Metadata, and reads until its response. A code other than OK, and
// a Close from the server, are returned as an *Error.
func (c *Client) Call(request Request) (*Response, error) {
	c.correlation++
	request.Head().Correlation = c.correlation
	if err := c.Send(request); err != nil {
		return nil, err
	}
	for {
		cmd, err := c.Next()
		if err != nil {
			return nil, err
		}
		switch m := cmd.(type) {
		case *Close:
			return nil, &Error{Code: m.Code, Reason: m.Reason}
		case *Response:
			if m.Correlation == c.correlation && m.Code != OK {
				return m, Errorf(m.Code, "%s failed", m.To)
			} else if m.Correlation == c.correlation {
				return m, nil
			}
		}
		if c.OnFrame != nil {
			c.OnFrame(cmd)
		}
	}
}
