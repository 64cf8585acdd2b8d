package mqtt

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
)

// Conn reads and writes the packets of one connection. One goroutine may read while another writes.
type Conn struct {
	Version Version
	socket  io.Writer
	reader  *bufio.Reader
	body    []byte
}

// NewConn returns a connection that reads up to bufferSize bytes ahead. It sends nothing.
func NewConn(socket io.ReadWriter, v Version, bufferSize int) *Conn {
	return &Conn{Version: v, socket: socket, reader: bufio.NewReaderSize(socket, bufferSize)}
}

// Send writes packets with one call of Write.
func (c *Conn) Send(packets ...Packet) error {
	var out []byte
	for _, p := range packets {
		out = Append(out, c.Version, p)
	}
	_, err := c.socket.Write(out)
	return err
}

// Read returns the next packet, whose Payload and Reasons are valid until the next call.
func (c *Conn) Read() (Packet, error) {
	first, err := c.reader.ReadByte()
	if err != nil {
		return Packet{}, err
	}
	size, err := binary.ReadUvarint(c.reader)
	if err != nil {
		return Packet{}, err
	}
	if size >= 1<<28 {
		return Packet{}, fmt.Errorf("%w: its length is %d", ErrMalformed, size)
	}
	c.body = slices.Grow(c.body[:0], int(size))[:size]
	if _, err := io.ReadFull(c.reader, c.body); err != nil {
		return Packet{}, err
	}
	return decode(c.Version, first, c.body)
}

// ReadSuccess is like Read, but returns an error for DISCONNECT and for a packet that reports a failure.
func (c *Conn) ReadSuccess() (Packet, error) {
	p, err := c.Read()
	failed := p.Reason >= Failure || p.Type == ConnAck && p.Reason != 0 || slices.ContainsFunc(p.Reasons, func(r byte) bool { return r >= Failure })
	if err == nil && (failed || p.Type == Disconnect) {
		err = fmt.Errorf("the server sent %v", p)
	}
	return p, err
}

// Call sends a request and returns the next packet, which must report success.
func (c *Conn) Call(request Packet) (Packet, error) {
	if err := c.Send(request); err != nil {
		return Packet{}, err
	}
	return c.ReadSuccess()
}

// Response returns the packet that continues the QoS 1 or QoS 2 exchange of p, if there is one.
func Response(p Packet) (response Packet, ok bool) {
	switch {
	case p.Type == Publish && p.QoS == 1:
		return Packet{Type: PubAck, ID: p.ID}, true
	case p.Type == Publish && p.QoS == 2:
		return Packet{Type: PubRec, ID: p.ID}, true
	case p.Type == PubRec || p.Type == PubRel:
		return Packet{Type: p.Type + 1, ID: p.ID}, true
	}
	return Packet{}, false
}
