package wire

import (
	"runtime"
	"sync/atomic"
	"time"
)

// PushNow is like Push, but may also write the queued frames on the caller's goroutine, as far as it can
// without blocking. It does so if nothing was written recently and GOMAXPROCS is 1, which is the node's
// setting under light load. An inline write saves a goroutine switch. It also sends the frame before the
// caller blocks in a disk write, which would delay the writer goroutine.
func (q *SendQueue) PushNow(f Frame) (ok, full bool) {
	if f.Bytes() > inlineBytesMax || !q.processors.isSingle() {
		return q.Push(f)
	}
	if ok, full = q.push(f, false); !ok {
		return ok, full
	}
	if !q.writeMu.TryLock() {
		q.signal() // the writer may have checked the queue already
		return true, false
	}
	done := q.writeNow()
	q.writeMu.Unlock()
	if !done {
		q.signal()
	}
	return true, false
}

const (
	// inlineBytesMax is the largest frame that PushNow writes on the caller's goroutine.
	inlineBytesMax = 384 << 10
	// inlineIdleMin is the minimum time since the last write for an inline write. For a dense stream of
	// frames, batching in the writer goroutine is cheaper.
	inlineIdleMin = 200 * time.Microsecond
)

// processorCheckFrames is the number of frames for which a processorCache keeps its result.
const processorCheckFrames = 256

// processorCache remembers whether GOMAXPROCS is 1, because asking the runtime takes the scheduler's global lock. An
// outdated result changes only which goroutine writes.
type processorCache struct {
	calls  atomic.Uint32
	single atomic.Bool
}

func (c *processorCache) isSingle() bool {
	if c.calls.Add(1)%processorCheckFrames == 1 {
		c.single.Store(runtime.GOMAXPROCS(0) == 1)
	}
	return c.single.Load()
}

// writeNow writes queued frames without blocking, and reports whether it wrote all. q.writeMu must be held.
func (q *SendQueue) writeNow() bool {
	g := q.writer
	if g == nil || g.unwritten != nil || g.tcp == nil {
		return false // Run has not started, or the write could block
	}
	last := g.lastWrite
	g.lastWrite = time.Now()
	if g.lastWrite.Sub(last) < inlineIdleMin || q.PendingBytes() > 2*inlineBytesMax {
		return false
	}
	for {
		closed := q.nextBatch()
		if closed || len(q.batch) == 0 {
			return !closed
		}
		for i := range q.batch {
			g.add(&q.batch[i])
			g.writtenBytes += q.batch[i].Bytes()
		}
		if !g.flushNow() {
			return false
		}
	}
}

// flushNow is a non-blocking flush. It reports whether everything was written.
func (g *batchWriter) flushNow() bool {
	g.commitScratch()
	bufs := g.bufs
	if g.checksummed {
		g.records.encode(g.bufs)
		bufs = g.records.bufs
	}
	if g.unwritten = g.tcp.WriteNow(bufs); g.unwritten != nil {
		return false
	}
	g.reset()
	return true
}
