package amqp10

import (
	"encoding/binary"
	"fmt"
	"io"

	"warren/mq/amqp10/codec"
)

// Frame is a received frame. Its values are valid until the next read.
type Frame struct {
	Code    uint64
	Fields  [14]codec.Value
	channel uint16

	// Link is the link of an attach, a flow, a transfer or a detach. Conn.Track sets it and the other fields.
	Link *Link
	// Message is set in the last transfer of a delivery, which has the given DeliveryID.
	Message    []byte
	DeliveryID uint32
	payload    []byte
}

// ProtocolError describes a frame that no broker may send.
type ProtocolError string

func (e ProtocolError) Error() string { return string(e) }

func protocolErrorf(format string, args ...any) error {
	return ProtocolError(fmt.Sprintf(format, args...))
}

// Error is an error that the broker has sent.
type Error struct{ Condition, Description string }

func (e Error) Error() string { return e.Condition + ": " + e.Description }

// ErrorOf decodes an error. Its condition is empty if v is null.
func ErrorOf(v codec.Value) Error {
	return Error{string(Field(v, 0).Data), string(Field(v, 1).Data)}
}

// Field returns an item of a list, or the zero Value.
func Field(list codec.Value, index int) codec.Value {
	var fields [len(Frame{}.Fields)]codec.Value
	list.ReadFields(fields[:index+1])
	return fields[index]
}

// CodeOf returns the numeric descriptor of a value, or 0.
func CodeOf(v codec.Value) uint64 { return v.Descriptor().Uint64() }

func (f *Frame) uint32(index int) uint32 { return uint32(f.Fields[index].Uint64()) }

// Error returns the error of a detach, an end or a close.
func (f *Frame) Error() Error {
	if f.Code == Detach {
		return ErrorOf(f.Fields[2])
	}
	return ErrorOf(f.Fields[0])
}

// Range returns the first and the last delivery ID of a disposition.
func (f *Frame) Range() (first, last uint32) {
	return f.uint32(1), max(f.uint32(1), f.uint32(2))
}

// Read returns the next frame that is not a heartbeat. It may run concurrently with the other methods.
func (c *Conn) Read() (*Frame, error) {
	for {
		header := c.input[:frameHeaderBytes]
		if _, err := io.ReadFull(c.reader, header); err != nil {
			return nil, err
		}
		size, offset := int(binary.BigEndian.Uint32(header)), 4*int(header[4])
		if size > len(c.input) || offset < frameHeaderBytes || offset > size {
			return nil, protocolErrorf("a frame has the header %x", header)
		}
		if _, err := io.ReadFull(c.reader, c.input[frameHeaderBytes:size]); err != nil {
			return nil, err
		}
		if size == offset {
			continue
		}
		performative, payload, ok := codec.Split(c.input[offset:size])
		if !ok || codec.Validate(performative) != nil {
			return nil, protocolErrorf("a frame is malformed: %.100x", c.input[:size])
		}
		c.frame = Frame{Code: CodeOf(performative), channel: binary.BigEndian.Uint16(header[6:]), payload: payload}
		performative.ReadFields(c.frame.Fields[:])
		return &c.frame, nil
	}
}

// Message is a decoded message. A missing section is the zero Value.
type Message struct {
	Header, Annotations, Properties, ApplicationProperties codec.Value
	// Body is the content of the last data section.
	Body []byte
	// Bare is the encoding of the sections that a broker must not change.
	Bare []byte
}

// ParseMessage splits a message into its sections.
func ParseMessage(b []byte) (m Message, err error) {
	for len(b) > 0 {
		section, rest, ok := codec.Split(b)
		if !ok || codec.Validate(section) != nil {
			return m, protocolErrorf("a message has a malformed section: %.100x", b)
		}
		if CodeOf(section) >= Properties && m.Bare == nil {
			m.Bare = b
		}
		switch b = rest; CodeOf(section) {
		case Header:
			m.Header = section
		case MessageAnnotations:
			m.Annotations = section
		case Properties:
			m.Properties = section
		case ApplicationProperties:
			m.ApplicationProperties = section
		case Data:
			m.Body = section.Data
		}
	}
	return m, nil
}
