package wire

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"testing"
)

// toWire is a connection that keeps what is written.
type toWire struct {
	net.Conn
	bytes.Buffer
}

func (w *toWire) Read(p []byte) (int, error) { return w.Buffer.Read(p) }

func (w *toWire) Write(p []byte) (int, error) { return w.Buffer.Write(p) }

// recorded is what a connection with records sends for pieces.
func recorded(t *testing.T, pieces ...[]byte) []byte {
	t.Helper()
	var r recordWriter
	var sent toWire
	for _, p := range pieces {
		half := len(p) / 2
		if err := r.write(&sent, net.Buffers{p[:half], p[half:]}); err != nil {
			t.Fatal(err)
		}
	}
	return sent.Bytes()
}

// fromWire is a connection that brings b.
type fromWire struct {
	net.Conn
	io.Reader
}

func (f fromWire) Read(p []byte) (int, error) { return f.Reader.Read(p) }

func (fromWire) Close() error { return nil }

func summedFrom(b []byte) (s *Checked, wrong *int) {
	wrong = new(int)
	return NewChecked(fromWire{Reader: bytes.NewReader(b)}, func(error) { *wrong++ }), wrong
}

func TestRecordsBringWhatWasWritten(t *testing.T) {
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
	wire := recorded(t, pieces...)
	for _, size := range []int{1, 7, 4096, recordBytesMax, recordBytesMax + 1, len(want)} {
		s, wrong := summedFrom(wire)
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
		if !bytes.Equal(got, want) || *wrong != 0 {
			t.Errorf("reading %d bytes at a time brings something else", size)
		}
	}
}

func TestNothingOfADamagedRecordIsRead(t *testing.T) {
	first, second := []byte("to Alice"), []byte("pay 100 to Bob")
	whole := recorded(t, first, second)
	begin := len(recorded(t, first))
	for at := begin; at < len(whole); at++ {
		for bit := range 8 {
			b := bytes.Clone(whole)
			b[at] ^= 1 << bit
			s, wrong := summedFrom(b)
			got, err := io.ReadAll(s)
			if !bytes.Equal(got, first) || err == nil {
				t.Fatalf("bit %d of byte %d: read %q, %v", bit, at, got, err)
			}
			if *wrong != 1 || !errors.Is(err, errChecksum) {
				t.Errorf("bit %d of byte %d: %v, reported %d times", bit, at, err, *wrong)
			}
		}
	}
}
