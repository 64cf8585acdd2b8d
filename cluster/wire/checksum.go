package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"slices"

	"warren/internal/socket"
)

// Without a cluster secret there is no TLS, so only TCP's 16-bit checksum would protect replicated entries
// from faulty network hardware. All data after the hellos is therefore sent in
// records: u16 length, u16 complement of the length, u32 CRC-32C of the payload, payload. A corrupt record
// closes the connection before any of its data is delivered. Data in flight is resent, as after any lost
// connection.
const (
	recordHeadBytes = 8
	// recordBytesMax limits the data that is buffered until its checksum is verified.
	recordBytesMax = 32 << 10
	// recordsReadBytes is the maximum size of the read buffer. It starts at ReadBytes and grows when a read
	// fills it.
	recordsReadBytes = 4 * (recordHeadBytes + recordBytesMax)
)

var errChecksum = errors.New("checksum mismatch in data from a peer")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ChecksumConn is a connection that sends and receives checksummed records. Only one goroutine may read.
type ChecksumConn struct {
	net.Conn
	unread        []byte // received and not yet returned; a slice of buf
	buf           []byte
	bufWasFull    bool // the last read filled buf
	verifiedBytes int  // verified payload bytes at the start of unread
	err           error
	onMismatch    func(error)
}

// NewChecksumConn wraps c. The peer must use records too. On a checksum mismatch, onMismatch is called and
// the connection is closed.
func NewChecksumConn(c net.Conn, onMismatch func(error)) *ChecksumConn {
	c = socket.Wrap(c)
	return &ChecksumConn{Conn: c, buf: make([]byte, ReadBytes), onMismatch: onMismatch}
}

// Read implements io.Reader.
func (s *ChecksumConn) Read(p []byte) (int, error) {
	if len(p) == 0 || s.err != nil {
		return 0, s.err
	}
	if s.verifiedBytes == 0 {
		if err := s.nextRecord(); err != nil {
			return 0, err
		}
	}
	n := copy(p, s.unread[:s.verifiedBytes])
	s.unread, s.verifiedBytes = s.unread[n:], s.verifiedBytes-n
	return n, nil
}

// nextRecord reads and verifies the next record. An I/O error, such as a deadline, consumes nothing.
func (s *ChecksumConn) nextRecord() error {
	head, err := s.peek(recordHeadBytes)
	if err != nil {
		return err
	}
	n, inverse, sum := binary.BigEndian.Uint16(head), binary.BigEndian.Uint16(head[2:]), binary.BigEndian.Uint32(head[4:])
	// A corrupt length would make the reader wait for data that never arrives.
	if n != ^inverse || n == 0 || n > recordBytesMax {
		return s.fail(fmt.Errorf("%w: its length is %04x, and the complement of that %04x", errChecksum, n, inverse))
	}
	record, err := s.peek(recordHeadBytes + int(n))
	if err != nil {
		return err
	}
	if got := crc32.Checksum(record[recordHeadBytes:], castagnoli); got != sum {
		return s.fail(fmt.Errorf("%w: computed %08x over %d bytes, received %08x", errChecksum, got, n, sum))
	}
	s.unread, s.verifiedBytes = s.unread[recordHeadBytes:], int(n)
	return nil
}

// peek waits for the next n bytes.
func (s *ChecksumConn) peek(n int) ([]byte, error) {
	for len(s.unread) < n {
		if s.bufWasFull && len(s.buf) < recordsReadBytes {
			s.buf = make([]byte, min(4*len(s.buf), recordsReadBytes))
		}
		buffered := copy(s.buf, s.unread)
		got, err := s.Conn.Read(s.buf[buffered:])
		s.unread, s.bufWasFull = s.buf[:buffered+got], buffered+got == len(s.buf)
		if err != nil && len(s.unread) < n {
			return nil, unexpectedEOF(err, len(s.unread))
		}
	}
	return s.unread[:n], nil
}

// unexpectedEOF converts an io.EOF in the middle of a record to io.ErrUnexpectedEOF.
func unexpectedEOF(err error, buffered int) error {
	if err == io.EOF && buffered > 0 {
		return io.ErrUnexpectedEOF
	}
	return err
}

func (s *ChecksumConn) fail(err error) error {
	s.err = err
	s.onMismatch(err)
	s.Conn.Close()
	return err
}

// Write implements io.Writer.
func (s *ChecksumConn) Write(b []byte) (int, error) {
	if err := new(recordWriter).write(s.Conn, net.Buffers{b}); err != nil {
		return 0, err
	}
	return len(b), nil
}

// recordWriter splits data into records. Its buffers are reused between writes.
type recordWriter struct {
	heads []byte
	bufs  net.Buffers
}

// write writes bufs to c as records. It consumes bufs.
func (r *recordWriter) write(c net.Conn, bufs net.Buffers) error {
	r.encode(bufs)
	var err error
	if t, ok := c.(socket.VectorWriter); ok {
		err = t.WriteAll(r.bufs)
	} else {
		_, err = c.Write(slices.Concat(r.bufs...))
	}
	clear(r.bufs)
	return err
}

func (r *recordWriter) encode(bufs net.Buffers) {
	bytes := 0
	for _, b := range bufs {
		bytes += len(b)
	}
	// r.bufs points into heads, so heads must not be reallocated below.
	r.heads = slices.Grow(r.heads[:0], recordHeadBytes*(bytes/recordBytesMax+1))
	r.bufs = r.bufs[:0]
	for n, left := 0, bytes; left > 0; left -= n {
		n = min(left, recordBytesMax)
		headStart, first := len(r.heads), len(r.bufs)
		r.bufs = append(r.bufs, nil) // placeholder for the header
		sum := uint32(0)
		for need := n; need > 0; {
			b := bufs[0][:min(need, len(bufs[0]))]
			sum = crc32.Update(sum, castagnoli, b)
			r.bufs = append(r.bufs, b)
			need -= len(b)
			if bufs[0] = bufs[0][len(b):]; len(bufs[0]) == 0 {
				bufs = bufs[1:]
			}
		}
		r.heads = binary.BigEndian.AppendUint16(r.heads, uint16(n))
		r.heads = binary.BigEndian.AppendUint16(r.heads, ^uint16(n))
		r.heads = binary.BigEndian.AppendUint32(r.heads, sum)
		r.bufs[first] = r.heads[headStart:]
	}
}
