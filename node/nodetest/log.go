package nodetest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
)

// LogBuffer collects log output. It is safe for concurrent use.
type LogBuffer struct {
	mu   sync.Mutex
	Text bytes.Buffer
}

// Write implements io.Writer.
func (l *LogBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.Text.Write(b)
}

// Take returns and clears the buffered output.
func (l *LogBuffer) Take() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.Text.Reset()
	return l.Text.String()
}

// NewLog returns a logger whose output is shown if the test fails.
func NewLog(t *testing.T) *slog.Logger {
	l := &LogBuffer{}
	t.Cleanup(func() {
		if t.Failed() {
			l.mu.Lock() // memberlist may still write
			defer l.mu.Unlock()
			t.Log(l.Text.String())
		}
	})
	return slog.New(slog.NewTextHandler(l, nil))
}

// AuditEvents returns a summary of each line of an audit trail.
func (l *LogBuffer) AuditEvents(t *testing.T) (events []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for s := range strings.Lines(l.Text.String()) {
		var e struct{ Time, Node, What, Who, Address, Via, VHost, Object, Outcome, Reason string }
		if err := json.Unmarshal([]byte(s), &e); err != nil || e.Time == "" || e.Node != "one" || !strings.HasPrefix(e.Address, "127.0.0.1:") {
			t.Errorf("invalid audit record %s: %v", s, err)
		}
		events = append(events, strings.TrimSpace(fmt.Sprintf("%s %s %s %s|%s %s %s", e.Who, e.Via, e.What, e.VHost, e.Object, e.Outcome, e.Reason)))
	}
	return events
}
