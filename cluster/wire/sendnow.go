package wire

import (
	"runtime"
	"time"
)

// PushNow is Push. If the process uses one processor, since there is little to do, and the
// frame comes alone, it also writes what waits, as far as the connection takes it without a
// wait. So the frame is on its way without a change of goroutines, and before the caller
// blocks in a write to its disk: Go gives the processor to nobody else for a while then.
func (q *SendQueue) PushNow(f Frame) (ok, full bool) {
	if f.Bytes() > inlineBytesMax || runtime.GOMAXPROCS(0) > 1 {
		return q.Push(f)
	}
	if ok, full = q.push(f, false); !ok {
		return ok, full
	}
	if !q.writing.TryLock() {
		q.signal() // who writes may have looked for more already
		return true, false
	}
	done := q.writeNow()
	q.writing.Unlock()
	if !done {
		q.signal()
	}
	return true, false
}

const (
	// inlineBytesMax is how much PushNow copies into the kernel while its caller waits.
	inlineBytesMax = 384 << 10
	// inlineIdleMin is how long after the last write a frame counts as one that comes alone.
	// In a dense stream of frames a goroutine that gathers them takes less.
	inlineIdleMin = 200 * time.Microsecond
)

// writeNow writes what waits, and reports whether that is all. Runs with writing held.
func (q *SendQueue) writeNow() bool {
	g := q.out
	if g == nil || g.rest != nil || g.tcp == nil {
		return false // Run has not begun, or has to wait for the connection
	}
	last := g.lastWrite
	g.lastWrite = time.Now()
	if g.lastWrite.Sub(last) < inlineIdleMin || q.Waiting() > 2*inlineBytesMax {
		return false
	}
	for {
		closed := q.nextBatch()
		if closed || len(q.batch) == 0 {
			return !closed
		}
		for i := range q.batch {
			g.add(&q.batch[i])
			g.written += q.batch[i].Bytes()
		}
		if !g.flushNow() {
			return false
		}
	}
}

// flushNow is flush as far as the connection takes it at once.
func (g *batchWriter) flushNow() bool {
	g.commitScratch()
	bufs := g.bufs
	if g.checked {
		g.records.encode(g.bufs)
		bufs = g.records.bufs
	}
	if g.rest = g.tcp.WriteNow(bufs); g.rest != nil {
		return false
	}
	g.reset()
	return true
}
