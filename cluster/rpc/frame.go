// Package rpc implements requests and responses between nodes, multiplexed over one connection per role. It
// defines the request types and call kinds, but does not interpret bodies.
package rpc

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"warren/cluster/port"
	"warren/cluster/wire"
	"warren/internal/buffer"
)

// HeadBytes is the size of a frame header: u32 body length, u8 type, u8 flags, u16 unused, u64 group (or call
// kind), u64 correlation id, all big-endian.
const HeadBytes = 24

// Request types. A response has the type of its request, and FlagResponse.
const (
	TypeAppend uint8 = 1 + iota
	TypeVote
	TypePreVote
	TypeTimeoutNow
	TypeInstall
	TypeCall
	TypeFetch // on a bulk connection: requests a part of a snapshot's file
	TypeState // on a bulk connection: all files have arrived
)

// Flags of a frame.
const (
	FlagResponse  = 1 << 0
	FlagError     = 1 << 1 // the body is an error's text
	FlagWorking   = 1 << 2 // keep-alive: the request is still being processed
	FlagContinued = 1 << 3 // the group's next request follows at once; a hint
	FlagLimited   = 1 << 4 // a block of a snapshot counts towards the receiver's rate limit
)

// PooledBytesMax is the size of the largest request body that Serve reads into a pooled buffer.
const PooledBytesMax = growStepBytes

// Body size limits per role. At most growStepBytes are allocated before the data arrives.
const (
	ControlBytesMax = 64 << 10
	dataBytesMax    = 64 << 20
	CallBytesMax    = 4 << 20
	growStepBytes   = 2 << 20
	// skipBytesMax is the largest oversized frame that is skipped. A greater length is treated as garbage.
	skipBytesMax = 1 << 30
	// rpcQueueBytesMax limits the send queue of one connection.
	rpcQueueBytesMax = 256 << 20
	// inFlightMax limits the requests in progress on one connection.
	inFlightMax = 1024
)

var (
	// ErrPeerGone is returned by calls whose connection was closed.
	ErrPeerGone = errors.New("connection to the peer is lost")
	errBusy     = errors.New("the send buffer for the peer is full")
)

// RemoteError is an error returned by the peer.
type RemoteError struct{ Text string }

func (e *RemoteError) Error() string { return e.Text }

// Head is the header of a frame.
type Head struct {
	bodyBytes   uint32
	Type        uint8
	Flags       uint8
	Group       uint64
	Correlation uint64
}

// NewFrame returns a frame whose body is the concatenation of body and more.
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

// skipBody discards the body of an oversized frame. The connection stays open, because other callers share
// it.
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

// Write writes a frame to a connection that has no other writer.
func Write(c net.Conn, h Head, body []byte) error {
	f := NewFrame(h, body, nil)
	c.SetWriteDeadline(time.Now().Add(wire.WriteTimeout))
	_, err := c.Write(append(f.Head[:f.HeadBytes:f.HeadBytes], body...))
	return err
}
