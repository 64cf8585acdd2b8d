// Package v10test is a client for AMQP 1.0 at the level of frames, for tests, simulations and load generators.
// It works over any net.Conn, and under testing/synctest.
package v10test

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"net"
	"sync"

	"warren/amqp/v10/wire"
)

// Client sends and receives frames. One goroutine may call Next, and any may call the other methods. Sending
// never blocks, so that the client cannot deadlock with a server on a net.Pipe.
type Client struct {
	net.Conn
	// Open is the server's open, after Handshake.
	Open *wire.Open

	frames *wire.Reader

	mu      sync.Mutex
	unsent  []byte
	writing bool
	err     error // of a write
}

// Frame is a received frame. It owns its memory.
type Frame struct {
	Channel uint16
	Body    wire.Performative // nil for a heartbeat
	Payload []byte
}

// Login holds the parameters of a handshake. The zero value logs in as guest, to the default vhost.
type Login struct {
	User, Password, VHost string
	// Mechanism and Response, if set, replace PLAIN with User and Password.
	Mechanism string
	Response  []byte
	// Open, if set, is sent instead of one with VHost and no limits.
	Open *wire.Open
}

// SASLError is the outcome of a failed authentication.
type SASLError wire.SASLCode

func (e SASLError) Error() string { return fmt.Sprintf("SASL outcome %d", wire.SASLCode(e)) }

// NewClient returns a client that has sent nothing yet.
func NewClient(nc net.Conn) *Client {
	return &Client{Conn: nc, frames: wire.NewReader(nc, math.MaxInt32)}
}

// Handshake logs in and opens the connection. If the server refuses, it returns a SASLError or a *wire.Error.
func (c *Client) Handshake(l Login) error {
	if err := c.Authenticate(l); err != nil {
		return err
	}
	if l.Open == nil {
		l.Open = &wire.Open{ContainerID: "v10test", ChannelMax: math.MaxUint16}
		if l.VHost != "" {
			l.Open.Hostname = "vhost:" + l.VHost
		}
	}
	err := c.ExchangeHeaders(wire.ProtocolHeader)
	if err == nil {
		err = c.Send(0, l.Open, nil)
	}
	if err == nil {
		c.Open, err = Await[*wire.Open](c)
	}
	return err
}

// Authenticate runs the SASL layer.
func (c *Client) Authenticate(l Login) error {
	if _, err := c.Mechanisms(); err != nil {
		return err
	}
	if l.Mechanism == "" {
		l.Mechanism, l.Response = "PLAIN", []byte("\x00"+cmp.Or(l.User, "guest")+"\x00"+cmp.Or(l.Password, "guest"))
	}
	if err := c.Send(0, &wire.SASLInit{Mechanism: l.Mechanism, Response: l.Response}, nil); err != nil {
		return err
	}
	outcome, err := Await[*wire.SASLOutcome](c)
	if err == nil && outcome.Code != wire.SASLOK {
		return SASLError(outcome.Code)
	}
	return err
}

// Mechanisms starts the SASL layer, and returns the mechanisms that the server offers.
func (c *Client) Mechanisms() (names []string, err error) {
	if err := c.ExchangeHeaders(wire.SASLHeader); err != nil {
		return nil, err
	}
	offer, err := Await[*wire.SASLMechanisms](c)
	if err != nil {
		return nil, err
	}
	for name := range offer.Mechanisms.Items() {
		names = append(names, string(name.Data))
	}
	return names, nil
}

// ExchangeHeaders sends a protocol header, and checks that the server responds with the same.
func (c *Client) ExchangeHeaders(header string) error {
	if _, err := c.Write([]byte(header)); err != nil {
		return err
	}
	got, err := c.frames.ReadHeader()
	if err == nil && got != header {
		err = fmt.Errorf("the server sent the protocol header %q", got)
	}
	return err
}

// Send queues a frame. It returns the error of an earlier write.
func (c *Client) Send(channel uint16, p wire.Performative, payload []byte) error {
	return c.queue(func(dst []byte) []byte { return wire.AppendFrame(dst, channel, p, payload) })
}

// Write queues raw bytes. It returns the error of an earlier write.
func (c *Client) Write(b []byte) (int, error) {
	return len(b), c.queue(func(dst []byte) []byte { return append(dst, b...) })
}

func (c *Client) queue(appendTo func([]byte) []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return c.err
	}
	if c.unsent = appendTo(c.unsent); !c.writing {
		c.writing = true
		go c.writeUnsent()
	}
	return nil
}

func (c *Client) writeUnsent() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.unsent) > 0 && c.err == nil {
		b := c.unsent
		c.unsent = nil
		c.mu.Unlock()
		_, err := c.Conn.Write(b)
		c.mu.Lock()
		c.err = err
	}
	c.writing = false
}

// Next returns the next frame that is not a heartbeat.
func (c *Client) Next() (Frame, error) {
	for {
		if f, err := c.NextOrHeartbeat(); err != nil || f.Body != nil {
			return f, err
		}
	}
}

// NextOrHeartbeat returns the next frame.
func (c *Client) NextOrHeartbeat() (Frame, error) {
	f, err := c.frames.Next()
	if err != nil || len(f.Body) == 0 {
		return Frame{}, err
	}
	p, payload, err := new(wire.Parser).Parse(bytes.Clone(f.Body))
	return Frame{f.Channel, p, payload}, err
}

// Await returns the next performative, which must be a P. If the server closes the connection with an error
// instead, Await returns that *wire.Error.
func Await[P wire.Performative](c *Client) (P, error) {
	f, err := c.Next()
	p, ok := f.Body.(P)
	if err != nil || ok {
		return p, err
	}
	if closed, ok := f.Body.(*wire.Close); ok && closed.Error != nil {
		return p, closed.Error
	}
	return p, fmt.Errorf("got %s, want %T", describe(f.Body), p)
}

func describe(p wire.Performative) string {
	var e *wire.Error
	switch p := p.(type) {
	case *wire.Detach:
		e = p.Error
	case *wire.End:
		e = p.Error
	case *wire.Close:
		e = p.Error
	}
	if e != nil {
		return fmt.Sprintf("%T (%v)", p, e)
	}
	return fmt.Sprintf("%T%+v", p, p)
}
