package wire

import (
	"time"

	"warren/internal/cpuload"
)

// PushNow is like Push, but may also write the queued frames on the caller's goroutine, as far as it can
// without blocking. It does so if nothing was written recently and GOMAXPROCS is 1, which is the node's
// setting under light load. An inline write saves a goroutine switch. It also sends the frame before the
// caller blocks in a disk write, which would delay the writer goroutine.
func (q *SendQueue) PushNow(f Frame) (ok, full bool) {
	if f.Bytes() > inlineBytesMax || !cpuload.UsesOneProcessor() {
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
