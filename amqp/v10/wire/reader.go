package wire

import (
	"encoding/binary"
	"io"

	"warren/internal/readbuffer"
)

// Reader reads protocol headers and frames from a byte stream. Its buffer grows with the bytes received, never
// with a declared size. It is not safe for concurrent use.
type Reader struct {
	// FrameMax is the size of the largest frame that Next accepts.
	FrameMax uint32

	in readbuffer.Buffer
}

// NewReader returns a Reader of r.
func NewReader(r io.Reader, frameMax uint32) *Reader {
	return &Reader{FrameMax: frameMax, in: readbuffer.New(r)}
}

// Size returns the size of the buffer.
func (r *Reader) Size() int { return r.in.Size() }

// Shrink makes the buffer as small as its unread bytes allow. The last frame stays valid.
func (r *Reader) Shrink() { r.in.Shrink() }

// ReadHeader reads a protocol header.
func (r *Reader) ReadHeader() (string, error) {
	b, err := r.peek(len(ProtocolHeader))
	r.in.Discard(len(b))
	return string(b), err
}

// Next returns the next frame, whose body is valid until the next call. It returns io.EOF if the stream ends
// between frames. It returns an *Error, on this and all later calls, if a frame's header is invalid.
func (r *Reader) Next() (Frame, error) {
	header, err := r.peek(FrameHeaderBytes)
	if err != nil {
		return Frame{}, err
	}
	size, bodyOffset := binary.BigEndian.Uint32(header), 4*uint32(header[4])
	switch {
	case size > r.FrameMax:
		return Frame{}, Errorf(FramingError, "frame size (%d bytes) > maximum frame size (%d bytes)", size, r.FrameMax)
	case bodyOffset < FrameHeaderBytes || bodyOffset > size:
		return Frame{}, Errorf(FramingError, "a frame of %d bytes has its body at offset %d", size, bodyOffset)
	}
	b, err := r.peek(int(size))
	if err != nil {
		return Frame{}, err
	}
	r.in.Discard(len(b))
	return Frame{Type: b[5], Channel: binary.BigEndian.Uint16(b[6:]), Body: b[bodyOffset:]}, nil
}

func (r *Reader) peek(n int) ([]byte, error) {
	for r.in.Len() < n {
		if err := r.in.Fill(n); err != nil {
			return nil, err
		}
	}
	return r.in.Bytes()[:n:n], nil
}
