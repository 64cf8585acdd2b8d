package wire

import (
	"encoding/binary"
	"io"

	"warren/internal/buffer"
)

const (
	sizeBytes = 4
	// The bounds of one read from the source, unless a frame is larger.
	readBytesMin, readBytesMax = 4 << 10, 256 << 10
)

// Reader splits a byte stream into frames. Its buffer grows with the input that arrives, not with the
// declared sizes of frames, and shrinks when the input slows down.
type Reader struct {
	// FrameBytesMax limits the declared size of a frame.
	FrameBytesMax int
	// Buffers, if set, recycles the buffers of several Readers.
	Buffers *buffer.Pool
	// Reserve, if set, is called once before the rest of a frame of more than ReserveAbove bytes is read.
	// It may call Shrink. Next returns its error.
	Reserve      func(frameBytes int) error
	ReserveAbove int

	source        io.Reader
	buf           []byte
	start         int // the offset of the unread bytes in buf
	lastReadBytes int
}

// NewReader returns a Reader.
func NewReader(source io.Reader, frameBytesMax int) *Reader {
	return &Reader{source: source, FrameBytesMax: frameBytesMax}
}

// BufferBytes returns the size of the buffer.
func (r *Reader) BufferBytes() int { return cap(r.buf) }

// Next returns the next frame. All frames stay valid until the Reader next uses its source, which
// Next does only if Buffered is false. An *Error means that the frame's size is invalid.
func (r *Reader) Next() (Frame, error) {
	for reserved := r.Reserve == nil; ; {
		size, known := r.nextSize()
		switch {
		case known && size > int64(r.FrameBytesMax):
			return Frame{}, Errorf(FrameTooLarge, "frame of %d bytes is larger than the limit of %d", size, r.FrameBytesMax)
		case known && size < 4:
			return Frame{}, Errorf(UnknownFrame, "frame of %d bytes has no key and version", size)
		case r.Buffered():
			b := r.buf[r.start+sizeBytes:][:size:size]
			r.start += sizeBytes + len(b)
			return Frame{Key: Key(binary.BigEndian.Uint16(b)), Version: binary.BigEndian.Uint16(b[2:]), Body: b[4:]}, nil
		}
		if !reserved && size > int64(r.ReserveAbove) {
			if err := r.Reserve(int(size)); err != nil {
				return Frame{}, err
			}
			reserved = true
		}
		if err := r.fillBuffer(sizeBytes + int(size)); err != nil {
			return Frame{}, err
		}
	}
}

// Shrink makes the buffer as small as its unread bytes allow. It invalidates all frames.
func (r *Reader) Shrink() {
	if unread := r.buf[r.start:]; cap(r.buf) > 2*max(len(unread), readBytesMin) {
		old := r.buf
		r.buf, r.start, r.lastReadBytes = append(r.Buffers.Get(max(len(unread), readBytesMin)), unread...), 0, 0
		r.Buffers.Put(old)
	}
}

// Buffered reports whether the buffer has a complete frame.
func (r *Reader) Buffered() bool {
	size, known := r.nextSize()
	return known && size <= int64(len(r.buf)-r.start-sizeBytes)
}

func (r *Reader) nextSize() (size int64, known bool) {
	if len(r.buf)-r.start < sizeBytes {
		return 0, false
	}
	return int64(binary.BigEndian.Uint32(r.buf[r.start:])), true
}

// fillBuffer performs one read from the source. frameBytes is the size of the incomplete frame, and guides the
// growth of the buffer.
func (r *Reader) fillBuffer(frameBytes int) error {
	unread := r.buf[r.start:]
	want := max(min(frameBytes, 8*len(unread)), len(unread)+min(max(4*r.lastReadBytes, readBytesMin), readBytesMax))
	if len(unread) == cap(r.buf) || want > 2*cap(r.buf) || len(unread) == 0 && cap(r.buf) > 8*want {
		old := r.buf
		r.buf = append(r.Buffers.Get(want), unread...)
		r.Buffers.Put(old)
	} else if r.start > 0 {
		r.buf = append(r.buf[:0], unread...)
	}
	n, err := r.source.Read(r.buf[len(r.buf):cap(r.buf)])
	r.buf, r.start, r.lastReadBytes = r.buf[:len(r.buf)+n], 0, n
	if n > 0 {
		return nil
	}
	if err == io.EOF && len(r.buf) > 0 {
		return io.ErrUnexpectedEOF
	}
	return err
}
