package raftgroup

import (
	"sync"
	"sync/atomic"
)

// logGrowth measures how much a log has grown since its newest snapshot. A failed snapshot subtracts nothing.
type logGrowth struct {
	bytes, count atomic.Int64 // of all entries

	coverMu                    sync.Mutex
	coveredBytes, coveredCount atomic.Int64 // of the entries that a snapshot covers
}

// growthMark is the value of a logGrowth at one moment.
type growthMark struct{ bytes, count int64 }

func (g *logGrowth) add(bytes, count int64) {
	g.bytes.Add(bytes)
	g.count.Add(count)
}

// mark returns the current totals. Only the goroutine that calls add may call it.
func (g *logGrowth) mark() growthMark { return growthMark{g.bytes.Load(), g.count.Load()} }

// markCovered records that a snapshot taken at m is on disk. A newer snapshot may exist already, if a leader
// sent one while the local snapshot was being written.
func (g *logGrowth) markCovered(m growthMark) {
	g.coverMu.Lock()
	defer g.coverMu.Unlock()
	g.coveredBytes.Store(max(m.bytes, g.coveredBytes.Load()))
	g.coveredCount.Store(max(m.count, g.coveredCount.Load()))
}

// bytesSinceSnapshot returns the entry bytes since the newest snapshot. The covered bytes are read first, so the
// result is never negative.
func (g *logGrowth) bytesSinceSnapshot() int64 {
	covered := g.coveredBytes.Load()
	return g.bytes.Load() - covered
}

func (g *logGrowth) entriesSinceSnapshot() int64 {
	covered := g.coveredCount.Load()
	return g.count.Load() - covered
}
