package frontend

import (
	"io"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"
)

func TestOutputProgressAdvancesDuringBlockedWrite(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	client, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	nc, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	var writer sync.WaitGroup
	defer writer.Wait()
	defer nc.Close()
	c := newConn(t.Context(), New(nil, Config{}, slog.New(slog.DiscardHandler)), &Config{}, nc, "test", time.Time{})
	const outputBytes = 64 << 20 // more than the kernel buffers
	writer.Go(func() { _, _ = c.Write(make([]byte, outputBytes)) })

	deadline, tick := time.After(time.Minute), time.Tick(time.Millisecond)
	for read := uint64(progressBytes); read <= 8*progressBytes; read += progressBytes {
		if _, err := io.CopyN(io.Discard, client, progressBytes); err != nil {
			t.Fatal(err)
		}
		for c.outputProgress() < read {
			select {
			case <-tick:
			case <-deadline:
				t.Fatalf("progress is %d bytes after the client has read %d", c.outputProgress(), read)
			}
		}
	}
	if got := c.outputProgress(); got >= outputBytes {
		t.Errorf("progress is %d bytes, which includes output that the client has not received", got)
	}
}
