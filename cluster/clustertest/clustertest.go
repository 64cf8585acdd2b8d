// Package clustertest has what the tests of cluster and of the packages below it share: logs,
// errors, ids, and time that a test waits. It knows none of these packages.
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
	"testing/synctest"
	"time"
)

// Eventually waits until ok answers true.
func Eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	deadline := time.NewTimer(Soon)
	defer deadline.Stop()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for !ok() {
		select {
		case <-tick.C:
		case <-deadline.C:
			t.Fatalf("not within %s: %s", Soon, what)
		}
	}
}

// Soon is how long a test waits for what must happen.
const Soon = time.Minute

// Log shows what a node logs with a test that is verbose.
func Log(t *testing.T) *slog.Logger {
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
	t  *testing.T
}

func (w *testWriter) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.t != nil {
		w.t.Log(strings.TrimSpace(string(b)))
	}
	return len(b), nil
}

// Must ends the test if there is an error.
func Must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Pause lets the bubble's clock run.
func Pause(d time.Duration) { <-time.After(d) }

// Bubble runs a test on fake time.
func Bubble(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	synctest.Test(t, f)
}

// Err is an error without a meaning.
var Err = errors.New("for the test")

// Within is a context that ends with the test, or after d.
func Within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// Ids of nodes and of clusters.
const (
	NodeA    = "00000000000000aa"
	NodeB    = "00000000000000bb"
	ClusterA = "00000000000000c1"
	ClusterB = "00000000000000c2"
)

// Logged collects what a node logs.
type Logged struct {
	mu sync.Mutex
	b  bytes.Buffer
}

// Write implements io.Writer.
func (l *Logged) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

// String is all that was logged.
func (l *Logged) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// Has reports whether some text was logged.
func (l *Logged) Has(text string) bool { return strings.Contains(l.String(), text) }

// Secrets of clusters.
var (
	SecretA = []byte("a secret of thirty-two bytes, #1")
	SecretB = []byte("a secret of thirty-two bytes, #2")
)

// Say sends bytes to an address, and returns all that is answered.
func Say(t *testing.T, addr string, b []byte) []byte {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(Soon))
	c.Write(b)
	c.(*net.TCPConn).CloseWrite()
	response, _ := io.ReadAll(c)
	return response
}
