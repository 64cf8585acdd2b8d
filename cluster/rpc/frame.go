// Package rpc asks other nodes and answers them: many requests at a time over one connection,
// matched with their answers. It does not know what is asked, but for the numbers of the kinds.
package rpc

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"warren/cluster/port"
	"warren/cluster/wire"
	"warren/internal/buffer"
)

// Frames of the roles with requests and answers: u32 length of the body, u8
// type, u8 flags, u16 unused, u64 group (or kind of call), u64 correlation,
// body. Big-endian.
const HeadBytes = 24

// Types of requests. An answer has the type of its request and FlagAnswer.
const (
	TypeAppend uint8 = 1 + iota
	TypeVote
	TypePreVote
	TypeTimeoutNow
	TypeInstall
	TypeCall
	TypeFetch // on a bulk connection: a part of a snapshot's file
	TypeState // on a bulk connection: all files are there
)

// Flags of a frame.
const (
	FlagAnswer  = 1 << 0
	FlagError   = 1 << 1 // the body is an error's text
	FlagWorking = 1 << 2 // no answer yet: the other side is still at it
)

// Limits per role, in bytes of body. What is announced is never allocated
// before it arrives, beyond growStepBytes.
const (
	ControlBytesMax = 64 << 10
	dataBytesMax    = 64 << 20
	CallBytesMax    = 4 << 20
	growStepBytes   = 2 << 20
	// skipBytesMax is how long a frame may be that is passed over because it is
	// too long. What says that it is longer is none.
	skipBytesMax = 1 << 30
	// rpcQueueBytesMax bounds what waits for one peer on one connection.
	rpcQueueBytesMax = 256 << 20
	// inFlightMax bounds the requests of one connection that are being worked on.
	inFlightMax = 1024
)

var (
	// ErrPeerGone ends the calls that wait on a connection that has ended.
	ErrPeerGone = errors.New("connection to the peer is lost")
	errBusy     = errors.New("the send buffer for the peer is full")
)

// RemoteError is an error that the other side answered.
type RemoteError struct{ Text string }

func (e *RemoteError) Error() string { return e.Text }

// Unknown reports whether the other side is of a build from before a kind of call.
func (e *RemoteError) Unknown() bool { return strings.HasPrefix(e.Text, errUnknownCall.Error()) }

// Head is the header of a frame.
type Head struct {
	bodyBytes   uint32
	Type        uint8
	Flags       uint8
	Group       uint64
	Correlation uint64
}

// NewFrame makes a frame of a body in several pieces, the first of which is body.
func NewFrame(h Head, body []byte, more [][]byte) wire.Frame {
	f := wire.Frame{HeadBytes: HeadBytes, Body: body, More: more}
	f.HeadBytes = 0
	n := f.Bytes()
	f.HeadBytes = HeadBytes
	binary.BigEndian.PutUint32(f.Head[0:], uint32(n))
	f.Head[4], f.Head[5] = h.Type, h.Flags
	binary.BigEndian.PutUint64(f.Head[8:], h.Group)
	binary.BigEndian.PutUint64(f.Head[16:], h.Correlation)
	return f
}

func parseRPCHead(b *[HeadBytes]byte) Head {
	return Head{
		bodyBytes: binary.BigEndian.Uint32(b[0:]), Type: b[4], Flags: b[5],
		Group: binary.BigEndian.Uint64(b[8:]), Correlation: binary.BigEndian.Uint64(b[16:]),
	}
}

// Read reads one frame. The body is freshly allocated.
func Read(r io.Reader, bytesMax uint32) (Head, []byte, error) { return read(r, bytesMax, nil) }

func read(r io.Reader, bytesMax uint32, pool *buffer.Pool) (Head, []byte, error) {
	var b [HeadBytes]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return Head{}, nil, err
	}
	h := parseRPCHead(&b)
	if h.bodyBytes > bytesMax {
		return h, nil, fmt.Errorf("%w: %d bytes, limit %d", wire.ErrTooLong, h.bodyBytes, bytesMax)
	}
	body, err := wire.ReadBody(r, int(h.bodyBytes), growStepBytes, pool)
	return h, body, err
}

// skipBody passes over the body of a frame that Read found too long. The
// connection goes on: others than who sent that use it, too.
func skipBody(r io.Reader, h Head) error {
	if h.bodyBytes > skipBytesMax {
		return wire.ErrTooLong
	}
	_, err := io.CopyN(io.Discard, r, int64(h.bodyBytes))
	return err
}

func roleBytesMax(r port.Role) uint32 {
	switch r {
	case port.RoleControl:
		return ControlBytesMax
	case port.RoleData:
		return dataBytesMax
	default:
		return CallBytesMax
	}
}

// ReadInto reads a frame whose body fits into buf.
func ReadInto(r io.Reader, buf []byte) (Head, []byte, error) {
	var b [HeadBytes]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return Head{}, nil, err
	}
	h := parseRPCHead(&b)
	if int64(h.bodyBytes) > int64(len(buf)) {
		return h, nil, fmt.Errorf("%w: %d bytes, limit %d", wire.ErrTooLong, h.bodyBytes, len(buf))
	}
	_, err := io.ReadFull(r, buf[:h.bodyBytes])
	return h, buf[:h.bodyBytes], err
}

// Write writes a frame to a connection that nothing else writes to.
func Write(c net.Conn, h Head, body []byte) error {
	f := NewFrame(h, body, nil)
	c.SetWriteDeadline(time.Now().Add(wire.WriteTimeout))
	_, err := c.Write(append(f.Head[:f.HeadBytes:f.HeadBytes], body...))
	return err
}
