package wire

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"testing"
)

// bufferConn is a connection that stores what is written to it.
type bufferConn struct {
	net.Conn
	bytes.Buffer
}

func (w *bufferConn) Read(p []byte) (int, error) { return w.Buffer.Read(p) }

func (w *bufferConn) Write(p []byte) (int, error) { return w.Buffer.Write(p) }

// encodeRecords returns the records for a sequence of writes.
func encodeRecords(t *testing.T, pieces ...[]byte) []byte {
	t.Helper()
	var r recordWriter
	var sent bufferConn
	for _, p := range pieces {
		half := len(p) / 2
		if err := r.write(&sent, net.Buffers{p[:half], p[half:]}); err != nil {
			t.Fatal(err)
		}
	}
	return sent.Bytes()
}

type readerConn struct {
	net.Conn
	io.Reader
}

func (f readerConn) Read(p []byte) (int, error) { return f.Reader.Read(p) }

func (readerConn) Close() error { return nil }

func newChecksumReader(b []byte) (s *ChecksumConn, mismatches *int) {
	mismatches = new(int)
	return NewChecksumConn(readerConn{Reader: bytes.NewReader(b)}, func(error) { *mismatches++ }), mismatches
}

func TestRecordsRoundTrip(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	var want []byte
	var pieces [][]byte
	for _, n := range []int{1, 2, 100, recordBytesMax - 1, recordBytesMax, recordBytesMax + 1, 5*recordBytesMax + 7, 3, 2 * recordBytesMax} {
		p := make([]byte, n)
		for i := range p {
			p[i] = byte(rnd.Uint32())
		}
		pieces, want = append(pieces, p), append(want, p...)
	}
	wire := encodeRecords(t, pieces...)
	for _, size := range []int{1, 7, 4096, recordBytesMax, recordBytesMax + 1, len(want)} {
		s, mismatches := newChecksumReader(wire)
		var got []byte
		buf := make([]byte, size)
		for {
			n, err := s.Read(buf)
			got = append(got, buf[:n]...)
			if err == io.EOF {
				break
			}
			if err != nil {
				t.Fatalf("reading %d bytes at a time: %v", size, err)
			}
		}
		if !bytes.Equal(got, want) || *mismatches != 0 {
			t.Errorf("reading %d bytes at a time: wrong data or checksum mismatch", size)
		}
	}
}

func TestCorruptRecordNotDelivered(t *testing.T) {
	first, second := []byte("to Alice"), []byte("pay 100 to Bob")
	encoded := encodeRecords(t, first, second)
	begin := len(encodeRecords(t, first))
	for offset := begin; offset < len(encoded); offset++ {
		for bit := range 8 {
			b := bytes.Clone(encoded)
			b[offset] ^= 1 << bit
			s, mismatches := newChecksumReader(b)
			got, err := io.ReadAll(s)
			if !bytes.Equal(got, first) || err == nil {
				t.Fatalf("bit %d of byte %d: read %q, %v", bit, offset, got, err)
			}
			if *mismatches != 1 || !errors.Is(err, errChecksum) {
				t.Errorf("bit %d of byte %d: %v, reported %d times", bit, offset, err, *mismatches)
			}
		}
	}
}
