// Package clustertest provides helpers for the tests of cluster and its subpackages. It imports none of them.
package clustertest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/internal/testwait"
)

// Eventually waits until ok returns true, and fails the test after Timeout.
func Eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	testwait.Poller{Interval: 5 * time.Millisecond, Timeout: Timeout}.For(t, what, ok)
}

// Timeout is how long a test waits for an expected event.
const Timeout = time.Minute

// Log returns a logger that writes to the test's log in verbose mode, and discards otherwise.
func Log(t testing.TB) *slog.Logger {
	t.Helper()
	if !testing.Verbose() {
		return slog.New(slog.DiscardHandler)
	}
	w := &testWriter{t: t}
	t.Cleanup(func() { // memberlist's goroutines outlive its Shutdown by a moment
		w.mu.Lock()
		defer w.mu.Unlock()
		w.t = nil
	})
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelInfo}))
}

type testWriter struct {
	mu sync.Mutex
	t  testing.TB
}

func (w *testWriter) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.t != nil {
		w.t.Log(strings.TrimSpace(string(b)))
	}
	return len(b), nil
}

// Must fails the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Pause sleeps for d, which advances the fake clock inside RunWithFakeClock.
func Pause(d time.Duration) { <-time.After(d) }

// RunWithFakeClock runs a test with a fake clock.
func RunWithFakeClock(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	simtime.Test(t, f)
}

// Err is an arbitrary error.
var Err = errors.New("for the test")

// TimeoutContext returns a context that is done after d or when the test ends.
func TimeoutContext(t testing.TB, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// Node and cluster ids.
const (
	NodeA    = "00000000000000aa"
	NodeB    = "00000000000000bb"
	ClusterA = "00000000000000c1"
	ClusterB = "00000000000000c2"
)

// LogBuffer collects log output. It is safe for concurrent use.
type LogBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

// Write implements io.Writer.
func (l *LogBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

// String returns the output so far.
func (l *LogBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// Has reports whether the output contains text.
func (l *LogBuffer) Has(text string) bool { return strings.Contains(l.String(), text) }

// Cluster secrets.
var (
	SecretA = []byte("a secret of thirty-two bytes, #1")
	SecretB = []byte("a secret of thirty-two bytes, #2")
)

// RoundTrip sends b to addr, and returns the entire response.
func RoundTrip(t testing.TB, addr string, b []byte) []byte {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(Timeout))
	c.Write(b)
	c.(*net.TCPConn).CloseWrite()
	response, _ := io.ReadAll(c)
	return response
}
