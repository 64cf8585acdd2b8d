package session

import (
	"strings"
	"testing"

	"warren/mq"
)

func TestTracerDropsEventsBeyondItsBounds(t *testing.T) {
	b := &firehoseTracer{}
	b.mu.Lock()
	b.running = true // keeps the publishing goroutine from starting
	b.mu.Unlock()
	c := append(mq.NewContent("", "q", []byte{0, 0}, 1), 'x')
	for range maxTraceEvents + 5 {
		b.Trace(traceEvent{VHost: "/", Content: c})
	}
	big := append(mq.NewContent("", "q", []byte{0, 0}, maxTraceBytes), strings.Repeat("x", maxTraceBytes)...)
	b.mu.Lock()
	if len(b.waiting) != maxTraceEvents || b.dropped != 5 {
		t.Errorf("queued = %d, dropped = %d, want a full queue and 5", len(b.waiting), b.dropped)
	}
	b.waiting, b.bytes = nil, 0
	b.mu.Unlock()
	b.Trace(traceEvent{VHost: "/", Content: big})
	b.Trace(traceEvent{VHost: "/", Content: big})
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.waiting) != 1 {
		t.Errorf("%d messages of %d bytes are queued, want 1", len(b.waiting), maxTraceBytes)
	}
}
