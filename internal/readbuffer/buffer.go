// Package readbuffer buffers the input of a protocol whose frames start with their size.
package readbuffer

import "io"

const (
	bufferBytesMin = 4 << 10   // for a new or idle connection, by default
	bufferBytesMax = 128 << 10 // for a busy connection; only a larger frame grows the buffer further
	// smallReadsMax is the number of consecutive reads that leave the buffer mostly unused before it is
	// halved.
	smallReadsMax = 8
	// emptyReadsMax limits consecutive reads that return no data and no error.
	emptyReadsMax = 100
)

// Buffer holds the bytes that were read from a stream and not yet consumed. It starts small, doubles when a read
// fills it, and shrinks when the stream is idle. It grows with the bytes received, never with a declared size.
// It is not safe for concurrent use.
type Buffer struct {
	r          io.Reader
	buf        []byte
	start, end int // bounds of the unconsumed bytes in buf
	smallReads int
	bytesMin   int // the size of a new or idle buffer
}

// New returns an empty Buffer that reads from r.
func New(r io.Reader) Buffer { return NewSize(r, bufferBytesMin) }

// NewSize is like New, for a buffer that starts with bytesMin bytes and never has fewer.
func NewSize(r io.Reader, bytesMin int) Buffer {
	return Buffer{r: r, buf: make([]byte, bytesMin), bytesMin: bytesMin}
}

// Bytes returns the unconsumed bytes.
func (r *Buffer) Bytes() []byte { return r.buf[r.start:r.end] }

// Len returns the number of unconsumed bytes.
func (r *Buffer) Len() int { return r.end - r.start }

// Size returns the allocated bytes.
func (r *Buffer) Size() int { return len(r.buf) }

// Discard consumes n bytes.
func (r *Buffer) Discard(n int) { r.start += n }

// Fill reads more data. frameBytes is the size of the next frame, or 0 if unknown. It returns io.EOF
// only if no bytes are buffered. It invalidates earlier results of Bytes.
func (r *Buffer) Fill(frameBytes int) error {
	r.prepareBuffer(frameBytes)
	free := len(r.buf) - r.end
	for range emptyReadsMax {
		n, err := r.r.Read(r.buf[r.end:])
		r.end += n
		if n > 0 {
			r.recordRead(n, free)
			return nil // the next Read repeats any error
		}
		if err == io.EOF && r.end > r.start {
			return io.ErrUnexpectedEOF
		}
		if err != nil {
			return err
		}
	}
	return io.ErrNoProgress
}

// recordRead doubles the buffer after a read that filled it, and counts small reads so that prepareBuffer can
// halve it.
func (r *Buffer) recordRead(n, free int) {
	switch {
	case n == free && len(r.buf) < bufferBytesMax:
		r.resize(2 * len(r.buf))
	case r.end-r.start > len(r.buf)/4:
		r.smallReads = 0
	default:
		r.smallReads++
	}
}

// prepareBuffer moves the unconsumed bytes to the front. It grows the buffer if the frame does not fit, and
// halves it after many small reads.
func (r *Buffer) prepareBuffer(frameBytes int) {
	if r.start > 0 {
		r.end = copy(r.buf, r.buf[r.start:r.end])
		r.start = 0
	}
	switch {
	case r.end == len(r.buf): // the buffer is full with part of a larger frame
		r.resize(min(2*len(r.buf), max(frameBytes, bufferBytesMin)))
	case r.smallReads >= smallReadsMax && len(r.buf) > r.bytesMin && r.end <= len(r.buf)/4:
		r.resize(len(r.buf) / 2)
	}
}

// Shrink makes the buffer as small as its unread bytes allow. Earlier frames stay valid.
func (r *Buffer) Shrink() {
	if n := max(r.Len(), r.bytesMin); n < len(r.buf) {
		r.resize(n)
	}
}

func (r *Buffer) resize(n int) {
	buf := make([]byte, n)
	r.end = copy(buf, r.buf[r.start:r.end])
	r.start = 0
	r.buf = buf
	r.smallReads = 0
}
