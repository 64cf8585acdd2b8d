package logging

import (
	"bytes"
	"io"
	"testing"
	"time"
)

func TestPipeCountsWhatAStalledReaderMisses(t *testing.T) {
	const lines, lineBytes = 3000, 1000
	r, w := io.Pipe()
	var dropped, reported int
	p := NewPipe(w, func() { dropped++ }, func(n int) { reported += n })
	for range lines {
		p.Write(bytes.Repeat([]byte("x"), lineBytes))
	}
	p.Flush(time.Now())
	go func() {
		p.Flush(time.Now().Add(time.Hour))
		w.Close()
	}()
	read, _ := io.Copy(io.Discard, r)
	if dropped == 0 || reported != dropped || int(read)/lineBytes+dropped != lines {
		t.Errorf("%d bytes arrived; %d lines were dropped, and %d reported", read, dropped, reported)
	}
}

func TestPipeCountsWhatAClosedReaderMisses(t *testing.T) {
	r, w := io.Pipe()
	r.Close()
	dropped := 0
	p := NewPipe(w, func() { dropped++ }, func(int) { t.Error("the pipe has resumed") })
	p.Write([]byte("line\n"))
	p.Flush(time.Now().Add(time.Hour))
	if dropped != 1 {
		t.Errorf("%d lines were dropped", dropped)
	}
}
