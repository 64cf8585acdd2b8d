package session

import (
	"strings"
	"testing"

	"warren/mq"
)

func TestTracerDropsEventsBeyondItsBounds(t *testing.T) {
	tracer := &firehoseTracer{}
	tracer.mu.Lock()
	tracer.running = true // keeps the publishing goroutine from starting
	tracer.mu.Unlock()
	c := append(mq.NewContent("", "q", []byte{0, 0}, 1), 'x')
	for range maxTraceEvents + 5 {
		tracer.Trace(traceEvent{VHost: "/", Content: c})
	}
	big := append(mq.NewContent("", "q", []byte{0, 0}, maxTraceBytes), strings.Repeat("x", maxTraceBytes)...)
	tracer.mu.Lock()
	if len(tracer.pending) != maxTraceEvents || tracer.droppedCount != 5 {
		t.Errorf("queued = %d, dropped = %d, want a full queue and 5", len(tracer.pending), tracer.droppedCount)
	}
	tracer.pending, tracer.bytes = nil, 0
	tracer.mu.Unlock()
	tracer.Trace(traceEvent{VHost: "/", Content: big})
	tracer.Trace(traceEvent{VHost: "/", Content: big})
	tracer.mu.Lock()
	defer tracer.mu.Unlock()
	if len(tracer.pending) != 1 {
		t.Errorf("%d messages of %d bytes are queued, want 1", len(tracer.pending), maxTraceBytes)
	}
}
