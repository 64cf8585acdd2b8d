// Package mqtttest has a raw MQTT client for tests. It sends and receives single packets and keeps no session
// state. It starts no goroutine and no timer, so it also works under testing/synctest.
package mqtttest

import (
	"fmt"
	"net"

	"warren/frontend/mqtt/wire"
)

// Client is the client's end of a connection. One goroutine may receive while others send.
type Client struct {
	Conn    net.Conn // for deadlines, raw bytes and Close
	Version wire.Version

	packets *wire.Reader
}

// New returns a Client that speaks a version over nc. It sends nothing yet.
func New(nc net.Conn, v wire.Version) *Client {
	c := &Client{Conn: nc, Version: v, packets: wire.NewReader(nc, wire.PacketBytesMax)}
	c.packets.Version = v
	return c
}

// Send sends packets in one write.
func (c *Client) Send(packets ...wire.Packet) error {
	var b []byte
	for _, p := range packets {
		b = wire.Append(b, c.Version, p)
	}
	_, err := c.Conn.Write(b)
	return err
}

// Next returns the next packet, which the caller may keep. It may be called again after a timeout.
func (c *Client) Next() (wire.Packet, error) {
	p, err := c.packets.Next()
	if err != nil {
		return nil, err
	}
	return wire.Decode(wire.Append(nil, c.Version, p), c.Version) // a copy that does not refer to the read buffer
}

// Connect sends a CONNECT and returns the CONNACK, which may be a refusal.
func (c *Client) Connect(p *wire.Connect) (*wire.Connack, error) {
	if err := c.Send(p); err != nil {
		return nil, err
	}
	return Expect[*wire.Connack](c)
}

// Expect returns the next packet, or an error if it is not a P.
func Expect[P wire.Packet](c *Client) (P, error) {
	p, err := c.Next()
	expected, ok := p.(P)
	if err == nil && !ok {
		err = fmt.Errorf("received %v %+v, want %T", p.Type(), p, expected)
	}
	return expected, err
}
