package wire

import (
	"bytes"
	"fmt"
	"io"
	"strconv"
	"strings"
)

const (
	// HeadersMax is how many header lines a frame may have.
	HeadersMax = 256
	// HeadBytesMax bounds the command and the headers together, and thereby each line. The headers
	// of a SEND then fit into one AMQP frame of the default size.
	HeadBytesMax = 64 << 10

	// A body without content-length must reserve FrameBytesMax, so its reservation is delayed until
	// unsizedReserveFactor times ReserveAbove bytes have arrived.
	unsizedReserveFactor = 4

	commandBytesMax    = 32
	bufferBytesMin     = 4 << 10   // the buffer size of a new or idle connection
	bufferBytesSoftMax = 128 << 10 // only a larger frame grows the buffer beyond this
)

// Error describes a frame that cannot be decoded. The start of the next frame is unknown after it.
type Error struct {
	TooLarge bool // the frame exceeds a limit; otherwise it is malformed
	Cause    string
}

// Error returns the cause.
func (e *Error) Error() string { return e.Cause }

func malformed(format string, args ...any) *Error {
	return &Error{Cause: fmt.Sprintf(format, args...)}
}

func tooLarge(format string, args ...any) *Error {
	return &Error{TooLarge: true, Cause: fmt.Sprintf(format, args...)}
}

// Reader decodes the frames of a byte stream. Its buffer grows with the bytes that have arrived,
// never with a declared length, and shrinks when traffic is light. It is not safe for concurrent use.
type Reader struct {
	// Version and FrameBytesMax may change between frames.
	Version       Version
	FrameBytesMax int
	// Reserve, if set, is called at most once for each frame, before a body of more than ReserveAbove bytes
	// is read. It gets the frame without its body and a bound of its size, and may call Shrink. Next returns its error.
	Reserve      func(head *Frame, frameBytes int) error
	ReserveAbove int

	r             io.Reader
	buf           []byte
	start, end    int // buf[start:end] has been read but not yet returned
	lastReadBytes int
	frame         Frame
}

// NewReader returns a Reader for STOMP 1.2 that accepts frames of up to frameBytesMax.
func NewReader(r io.Reader, frameBytesMax int) *Reader {
	return &Reader{Version: V12, FrameBytesMax: frameBytesMax, r: r, buf: make([]byte, bufferBytesMin)}
}

// Redirect replaces the stream, and keeps the bytes that are buffered.
func (r *Reader) Redirect(stream io.Reader) { r.r = stream }

// BufferBytes returns the size of the buffer.
func (r *Reader) BufferBytes() int { return len(r.buf) }

// Next returns the next frame and skips heartbeats. The frame and its body are valid until the next
// call. Its strings stay valid, and share one allocation.
//
// The error is io.EOF if the stream ends between frames, an *Error for a bad frame, and otherwise
// that of the stream. Next must not be called after an *Error.
func (r *Reader) Next() (*Frame, error) {
	clear(r.frame.Headers)
	r.frame = Frame{Headers: r.frame.Headers[:0]}
	r.Discard(false)
	if err := r.skipSeparators(); err != nil {
		return nil, err
	}
	if err := r.checkCommand(); err != nil {
		return nil, err
	}
	headBytes, err := r.findBody()
	if err != nil {
		return nil, err
	}
	if err := r.parseHead(string(r.buffered()[:headBytes])); err != nil {
		return nil, err
	}
	nul, err := r.findFrameEnd(headBytes)
	if err != nil {
		return nil, err
	}
	r.frame.Body = r.buffered()[headBytes:nul:nul]
	r.start += nul + 1
	return &r.frame, nil
}

// Discard invalidates the last frame. It shrinks the buffer if that frame has enlarged it, or if shrink is set.
func (r *Reader) Discard(shrink bool) {
	if r.frame.Body = nil; shrink || len(r.buf) > bufferBytesSoftMax {
		r.Shrink()
	}
}

// Shrink makes the buffer as small as its unread bytes allow.
func (r *Reader) Shrink() {
	if size := max(r.end-r.start, bufferBytesMin); size < len(r.buf) {
		rest := r.buffered()
		r.buf = make([]byte, size)
		r.start, r.end = 0, copy(r.buf, rest)
	}
}

func (r *Reader) buffered() []byte { return r.buf[r.start:r.end] }

// skipSeparators skips line ends, which are heartbeats, and the extra NUL bytes that some clients send.
func (r *Reader) skipSeparators() error {
	for {
		for ; r.start < r.end; r.start++ {
			if b := r.buf[r.start]; b != '\n' && b != '\r' && b != 0 {
				return nil
			}
		}
		if err := r.fillBuffer(); err != nil {
			return err
		}
	}
}

// checkCommand rejects another protocol at its first bytes, instead of waiting for a line end.
func (r *Reader) checkCommand() error {
	for at := 0; ; at++ {
		if err := r.ensureBuffered(at + 1); err != nil {
			return err
		}
		b := r.buffered()
		if b[at] == '\n' || b[at] == '\r' {
			return nil
		}
		if b[at] <= ' ' || b[at] > '~' || at == commandBytesMax {
			return malformed("the frame starts with %+q, which is not a STOMP command", b[:at+1])
		}
	}
}

// findBody returns the offset after the blank line that ends the headers.
func (r *Reader) findBody() (int, error) {
	for at, lineStart, lines := 0, 0, 0; ; at++ {
		if at == HeadBytesMax {
			return 0, tooLarge("the headers are larger than the maximum of %d bytes", HeadBytesMax)
		}
		if at >= min(r.end-r.start, r.FrameBytesMax) {
			if err := r.ensureBuffered(at + 1); err != nil {
				return 0, err
			}
		}
		switch r.buf[r.start+at] {
		case 0:
			return 0, malformed("a NUL byte precedes the blank line that must follow the headers")
		case '\n':
			if at == lineStart || at == lineStart+1 && r.buf[r.start+lineStart] == '\r' {
				return at + 1, nil
			}
			if lineStart, lines = at+1, lines+1; lines > 1+HeadersMax {
				return 0, tooLarge("the frame has more than the maximum of %d headers", HeadersMax)
			}
		}
	}
}

// parseHead decodes the command and the headers. If a header is repeated, the first value is used.
func (r *Reader) parseHead(head string) error {
	f := &r.frame
	for line := range strings.Lines(head) {
		line = strings.TrimSuffix(line[:len(line)-1], "\r")
		switch {
		case line == "":
		case f.Command != "":
			h, err := r.parseHeader(line)
			if err != nil {
				return err
			}
			if _, repeated := f.Lookup(h.Name); !repeated {
				f.Headers = append(f.Headers, h)
			}
		case strings.Contains(line, "\r"):
			return malformed("the command contains a carriage return")
		default:
			f.Command = line
		}
	}
	if r.Version == V10 {
		f.TrimValues()
	}
	return nil
}

// parseHeader decodes one line. Its errors quote no value, which may be a password.
func (r *Reader) parseHeader(line string) (Header, error) {
	name, value, ok := strings.Cut(line, ":")
	if !ok || name == "" {
		return Header{}, malformed("a header line does not have the form name:value")
	}
	if r.Version == V10 {
		return Header{name, value}, nil
	}
	name, undefinedInName := unescape(name)
	value, undefinedInValue := unescape(value)
	// The specification exempts CONNECT from escaping, but RabbitMQ does not. Clients of both kinds
	// exist, so the login frames resolve the defined sequences and keep the others.
	if login := r.frame.Command == "CONNECT" || r.frame.Command == "STOMP"; !login && undefinedInName+undefinedInValue != "" {
		return Header{}, malformed(`header %.64q has an undefined escape sequence; write a backslash as \\`, name)
	}
	return Header{name, value}, nil
}

// findFrameEnd returns the offset of the NUL byte that ends the frame. Like RabbitMQ it reads
// content-length only in SEND: some clients copy the headers of a MESSAGE into their ACK.
func (r *Reader) findFrameEnd(headBytes int) (int, error) {
	if declared, ok := r.frame.Lookup("content-length"); ok && r.frame.Command == "SEND" {
		n, err := strconv.ParseUint(strings.Trim(declared, " "), 10, 63)
		if err != nil {
			return 0, malformed("content-length %.64q is not a number of bytes", declared)
		}
		nul := headBytes + int(min(n, uint64(r.FrameBytesMax)))
		if r.Reserve != nil && nul-headBytes > r.ReserveAbove && nul < r.FrameBytesMax {
			if err := r.Reserve(&r.frame, nul+1); err != nil {
				return 0, err
			}
		}
		if err := r.ensureBuffered(nul + 1); err != nil {
			return 0, err
		}
		if r.buffered()[nul] != 0 {
			return 0, malformed("no NUL byte follows the %d bytes that content-length declares", n)
		}
		return nul, nil
	}
	for searched, reserved := headBytes, r.Reserve == nil; ; {
		if !reserved && searched-headBytes > unsizedReserveFactor*r.ReserveAbove {
			if reserved = true; searched < r.FrameBytesMax {
				if err := r.Reserve(&r.frame, r.FrameBytesMax); err != nil {
					return 0, err
				}
			}
		}
		if err := r.ensureBuffered(searched + 1); err != nil {
			return 0, err
		}
		b := r.buffered()[:min(r.end-r.start, r.FrameBytesMax)]
		if at := bytes.IndexByte(b[searched:], 0); at >= 0 {
			return searched + at, nil
		}
		searched = len(b)
	}
}

// ensureBuffered reads until n bytes of the current frame are in the buffer.
func (r *Reader) ensureBuffered(n int) error {
	if n > r.FrameBytesMax {
		return tooLarge("the frame is larger than the maximum of %d bytes", r.FrameBytesMax)
	}
	for r.end-r.start < n {
		if err := r.fillBuffer(); err == io.EOF {
			return io.ErrUnexpectedEOF
		} else if err != nil {
			return err
		}
	}
	return nil
}

// fillBuffer reads at least one byte.
func (r *Reader) fillBuffer() error {
	used, size := r.end-r.start, len(r.buf)
	switch {
	case used == size:
		size = min(2*size, max(r.FrameBytesMax, size+1))
	case used == 0 && r.lastReadBytes < size/8:
		size = max(size/2, bufferBytesMin)
	case r.end == size && size < min(bufferBytesSoftMax, r.FrameBytesMax):
		size *= 2
	}
	if rest := r.buffered(); size != len(r.buf) || r.start > 0 {
		if size != len(r.buf) {
			r.buf = make([]byte, size)
		}
		r.start, r.end = 0, copy(r.buf, rest)
	}
	n, err := io.ReadAtLeast(r.r, r.buf[r.end:min(size, r.end+bufferBytesSoftMax)], 1) // read a bounded amount, so that Shrink can free a large buffer
	r.end, r.lastReadBytes = r.end+n, n
	return err
}
