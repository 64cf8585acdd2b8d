package spool

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"warren/internal/blockfile"
	"warren/internal/budget"
	"warren/internal/simtime"
)

const accountBytes = 1 << 20

func startSpool(t *testing.T, path string) *Spool {
	s := New(path, budget.NewAccount(accountBytes), slog.New(slog.DiscardHandler))
	done := make(chan struct{})
	go func() { s.Run(t.Context()); close(done) }()
	t.Cleanup(func() { <-done })
	return s
}

// connect returns both ends of an unbuffered connection.
func connect(t *testing.T, s *Spool) (server *Conn, client net.Conn) {
	serverEnd, clientEnd := net.Pipe()
	server = s.Wrap(serverEnd)
	t.Cleanup(func() { server.Close(); clientEnd.Close() })
	return server, clientEnd
}

func randomBytes(seed uint64, n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(seed)}).Read(b)
	return b
}

// writeInPieces writes as a protocol does: all of b counts as memory until it is written or spooled.
func writeInPieces(c *Conn, b []byte, pieceBytes int) error {
	c.Memory.Add(int64(len(b)))
	defer c.Memory.ReleaseAll()
	for len(b) > 0 {
		n := min(len(b), pieceBytes)
		if _, err := c.Write(b[:n]); err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

func flushAll(c *Conn) (err error) {
	for c.Spooled() && err == nil {
		err = c.Flush()
	}
	return err
}

func TestSpooledOutputPreservesOrder(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "spool")
		s, outputs := startSpool(t, path), map[net.Conn][]byte{}
		for i := range 5 {
			server, client := connect(t, s)
			b := randomBytes(uint64(i), accountBytes+i*12345)
			outputs[client] = b
			go func() {
				if err := errors.Join(writeInPieces(server, b, 1000+i*30_000), flushAll(server), server.Close()); err != nil {
					t.Error(err)
				}
			}()
		}
		time.Sleep(time.Second)
		if used := s.account.Used(); used != 0 {
			t.Errorf("stalled connections hold %d bytes of memory, want 0", used)
		}
		for client, want := range outputs {
			if got, err := io.ReadAll(client); err != nil || !bytes.Equal(got, want) {
				t.Errorf("read %d bytes (error %v) that differ from the %d written", len(got), err, len(want))
			}
		}
		if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) || s.Bytes() != 0 {
			t.Errorf("spooled bytes = %d, Stat error = %v; want 0 and a deleted file", s.Bytes(), err)
		}
	})
}

func TestNothingIsSpooledWithoutPressure(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		s := startSpool(t, filepath.Join(t.TempDir(), "spool"))
		server, _ := connect(t, s)
		go func() { _ = writeInPieces(server, make([]byte, accountBytes/2), 1000) }()
		time.Sleep(time.Minute)
		if s.Bytes() != 0 {
			t.Errorf("%d bytes are spooled, want 0", s.Bytes())
		}
	})
}

func TestWriteFallsBackToSocketOnDiskFailure(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		server, client := connect(t, startSpool(t, filepath.Join(t.TempDir(), "missing", "spool")))
		want := randomBytes(1, accountBytes)
		go func() { _ = errors.Join(writeInPieces(server, want, 100_000), server.Close()) }()
		time.Sleep(100 * time.Millisecond)
		if got, err := io.ReadAll(client); err != nil || !bytes.Equal(got, want) {
			t.Errorf("read %d bytes (error %v) that differ from the %d written", len(got), err, len(want))
		}
	})
}

func TestWriteDeadlineSurvivesAnInterruption(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		server, _ := connect(t, startSpool(t, filepath.Join(t.TempDir(), "spool")))
		deadline := time.Now().Add(time.Second)
		if err := errors.Join(server.SetWriteDeadline(deadline), writeInPieces(server, make([]byte, accountBytes), 1000)); err != nil {
			t.Fatal(err)
		}
		if err := flushAll(server); !errors.Is(err, os.ErrDeadlineExceeded) || !time.Now().Equal(deadline) {
			t.Errorf("Flush = %v, %v after the deadline, want a timeout at the deadline", err, time.Since(deadline))
		}
	})
}

func TestClosedConnectionFreesItsBlocks(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "spool")
		s := startSpool(t, path)
		openConn, _ := connect(t, s)
		closedConn, _ := connect(t, s)
		if err := errors.Join(writeInPieces(openConn, make([]byte, accountBytes), blockBytes), writeInPieces(closedConn, make([]byte, 24<<20), blockBytes), closedConn.Close()); err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if s.Bytes() != accountBytes || info.Size() > accountBytes+blockfile.TruncateBlocks*blockBytes {
			t.Errorf("%d bytes are spooled in a file of %d, want %d in a truncated file", s.Bytes(), info.Size(), accountBytes)
		}
	})
}

// Link credit narrows by Bytes, also for deliveries that wait for a protocol's window.
func TestDeliveriesCountAsOutput(t *testing.T) {
	s := New(filepath.Join(t.TempDir(), "spool"), budget.NewAccount(accountBytes), slog.New(slog.DiscardHandler))
	d := s.NewDeliveries()
	defer d.Clear()
	if !d.Store(make([]byte, 100)) || s.Bytes() != 100 {
		t.Errorf("%d bytes are spooled, want 100", s.Bytes())
	}
}
