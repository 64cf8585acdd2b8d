package server

import (
	"context"
	"math"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

const (
	// The limit leaves space for garbage: a sixteenth of the live heap, and at least garbageBytesMin.
	garbageDivisor, garbageBytesMin = 16, 4 << 20
	// With so little, the collector can take half of the CPU time. It gets a quarter of the live heap as long as the limit
	// exceeds the target by at most excessPercent, which is still below the memory alarm. If that alarm is set high, the
	// limit must also stay within ampleTotalPercent of the total memory, because sockets need the rest.
	ampleGarbageDivisor, excessPercent, ampleTotalPercent = 4, 11, 66
	// runtimeReservePercent is the part of the limit that the Go runtime keeps as a safety margin.
	runtimeReservePercent = 3
	// limitStepBytes is the granularity of a raised limit, because each change stops the world.
	limitStepBytes = 1 << 20
)

// memoryLimiter sets the Go runtime's soft memory limit to a target, or just above the memory in use if that is more.
// With a limit below the live heap, the collector would run continuously without freeing anything, and take
// the CPU time from the consumers that can free it. The zero value has no target.
type memoryLimiter struct {
	mu     sync.Mutex
	target uint64
	total  uint64 // the node's memory; 0 if unknown
	limit  int64  // the last value set
}

// setTarget changes the target; 0 removes it.
func (m *memoryLimiter) setTarget(bytes, total uint64) {
	m.mu.Lock()
	m.target, m.total = bytes, total
	m.mu.Unlock()
	m.updateLimit()
}

// run updates the limit after each collection, until ctx ends.
func (m *memoryLimiter) run(ctx context.Context) {
	for collected := notifyGC(); ; {
		select {
		case <-collected:
			m.updateLimit()
		case <-ctx.Done():
			return
		}
	}
}

func (m *memoryLimiter) updateLimit() {
	m.mu.Lock()
	defer m.mu.Unlock()
	limit := int64(math.MaxInt64)
	if m.target > 0 {
		limit = int64(min(readFootprint().limitFor(m.target, m.total), math.MaxInt64))
	}
	if limit != m.limit {
		m.limit = limit
		debug.SetMemoryLimit(limit)
	}
}

// footprint is the memory that a collection cannot free.
type footprint struct{ live, overhead uint64 }

func readFootprint() footprint {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/free:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	value := func(i int) uint64 { return samples[i].Value.Uint64() }
	return footprint{live: value(0), overhead: value(1) - value(2) - value(3) - value(4)}
}

// limitFor returns the target, or a higher limit if the target leaves too little space for garbage.
func (f footprint) limitFor(target, total uint64) uint64 {
	ample := min(f.limitWithGarbage(f.live/ampleGarbageDivisor), target/100*(100+excessPercent), total/100*ampleTotalPercent)
	return max(target, ample, f.limitWithGarbage(max(f.live/garbageDivisor, garbageBytesMin)))
}

func (f footprint) limitWithGarbage(bytes uint64) uint64 {
	needed := (f.live+bytes)/(100-runtimeReservePercent)*100 + f.overhead
	return (needed/limitStepBytes + 1) * limitStepBytes
}
