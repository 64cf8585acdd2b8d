package wire

import (
	"net"
	"runtime"
	"sync"
	"time"

	"warren/internal/buffer"
	"warren/internal/tick"
)

const (
	// flushBytes is the size at which a write is issued although more frames are queued.
	flushBytes = 256 << 10
	// gatherBytesMax is the size from which a write gains little by being shared; see SendQueue.Gathers.
	gatherBytesMax = 16 << 10
	// scratchBytes is the maximum size of the buffer that coalesces small slices.
	scratchBytes = 64 << 10
	// copyBytesMax is the largest slice that is copied. Larger ones are written in place.
	copyBytesMax = 4 << 10
	// WriteTimeout limits one write of at most flushBytes plus one frame. It is extended by a second for
	// every BytesPerSecondMin bytes in the write.
	WriteTimeout = 10 * time.Second
	// BytesPerSecondMin is the lowest throughput that timeouts allow for.
	BytesPerSecondMin = 1 << 20
	// batchFramesKept limits the capacity that is retained after a burst.
	batchFramesKept = 4096
	// headBytesMax is the maximum size of a frame header.
	headBytesMax = 24
)

// Frame is an outgoing frame: a header and the slices of its body, which must not be modified once queued.
type Frame struct {
	Head      [headBytesMax]byte
	HeadBytes uint8
	Body      []byte
	More      [][]byte
	// Pool, if set, receives Body after it is written.
	Pool *buffer.Pool
}

// Bytes returns the size of the frame, including its header.
func (f *Frame) Bytes() int {
	n := int(f.HeadBytes) + len(f.Body)
	for _, p := range f.More {
		n += len(p)
	}
	return n
}

// SendQueue is the queue of a connection's writer. Push never blocks: it fails when bytesMax are pending, and
// the owner then closes the connection.
type SendQueue struct {
	// Gathers, if set before Run, lets the goroutines that are ready to run add their frames to a write. Otherwise Go
	// runs the writer right after the first sender.
	Gathers bool

	bytesMax int
	wake     chan struct{} // cap 1: frames are queued, or the queue is closed

	mu     sync.Mutex
	frames []Frame
	bytes  int // of frames, and of the batch that is being written
	closed bool
}

// NewSendQueue returns a queue that holds up to bytesMax bytes.
func NewSendQueue(bytesMax int) *SendQueue {
	return &SendQueue{bytesMax: bytesMax, wake: make(chan struct{}, 1)}
}

// Push queues a frame. full reports that the queue is at its limit. If both results are false, it is closed.
func (q *SendQueue) Push(f Frame) (ok, full bool) {
	n := f.Bytes()
	q.mu.Lock()
	if q.closed {
		q.mu.Unlock()
		return false, false
	}
	if q.bytes > 0 && q.bytes+n > q.bytesMax {
		q.mu.Unlock()
		return false, true
	}
	q.bytes += n
	q.frames = append(q.frames, f)
	first := len(q.frames) == 1
	q.mu.Unlock()
	if first {
		q.signal()
	}
	return true, false
}

func (q *SendQueue) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// Close makes Push fail and Run return. Queued frames are dropped.
func (q *SendQueue) Close() {
	q.mu.Lock()
	q.closed = true
	q.frames = nil
	q.mu.Unlock()
	q.signal()
}

// PendingBytes returns the number of bytes not yet written.
func (q *SendQueue) PendingBytes() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes
}

// Run writes queued frames to c in as few writes as possible, until Close or an error. If ping is not nil,
// Run also writes its frame at each interval.
func (q *SendQueue) Run(c net.Conn, interval time.Duration, ping func() Frame) error {
	writer := &batchWriter{conn: Unwrap(c)}
	var batch []Frame
	var pingDue <-chan time.Time
	if ping != nil {
		pingDue = tick.After(interval)
	}
	for {
		select {
		case <-q.wake:
			if q.Gathers && q.PendingBytes() < gatherBytesMax {
				runtime.Gosched()
			}
		case <-pingDue:
			pingDue = tick.After(interval)
			q.Push(ping())
		}
		for written := 0; ; {
			var closed bool
			batch, closed = q.swap(batch, written)
			if closed {
				return nil
			}
			if len(batch) == 0 {
				break
			}
			var err error
			written, err = writer.writeBatch(batch)
			if err != nil {
				return err
			}
		}
	}
}

// swap returns the queued frames, and reuses last, the previous batch, as the new queue.
func (q *SendQueue) swap(last []Frame, written int) (batch []Frame, closed bool) {
	clear(last) // release the bodies
	if cap(last) > batchFramesKept {
		last = nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.bytes = max(q.bytes-written, 0)
	batch, q.frames = q.frames, last[:0]
	return batch, q.closed
}

// batchWriter collects slices for one vectored write.
type batchWriter struct {
	conn         net.Conn
	scratch      []byte // bufs point into it, or into an earlier, smaller allocation
	scratchStart int    // start of the part of scratch that is not in bufs yet
	bufs         net.Buffers
	bytes        int
	records      recordWriter
}

// writeBatch writes frames, returns their bodies to their pools, and returns their size.
func (g *batchWriter) writeBatch(batch []Frame) (bytes int, _ error) {
	for i := range batch {
		g.add(&batch[i])
		bytes += batch[i].Bytes()
		if g.bytes < flushBytes && i < len(batch)-1 {
			continue
		}
		err := g.flush()
		if err != nil {
			return 0, err
		}
	}
	for i := range batch {
		batch[i].Pool.Put(batch[i].Body)
	}
	return bytes, nil
}

// add appends a frame, which must not change until flush.
func (g *batchWriter) add(f *Frame) {
	g.addSlice(f.Head[:f.HeadBytes])
	g.addSlice(f.Body)
	for _, p := range f.More {
		g.addSlice(p)
	}
}

func (g *batchWriter) addSlice(b []byte) {
	if len(b) == 0 {
		return
	}
	g.bytes += len(b)
	if len(b) <= copyBytesMax && len(g.scratch)+len(b) <= scratchBytes {
		g.scratch = append(g.scratch, b...)
		return
	}
	g.commitScratch()
	g.bufs = append(g.bufs, b)
}

func (g *batchWriter) commitScratch() {
	if g.scratchStart < len(g.scratch) {
		g.bufs = append(g.bufs, g.scratch[g.scratchStart:len(g.scratch):len(g.scratch)])
		g.scratchStart = len(g.scratch)
	}
}

func (g *batchWriter) flush() error {
	g.commitScratch()
	if len(g.bufs) == 0 {
		return nil
	}
	g.setDeadline()
	allBufs := g.bufs
	var err error
	switch c := g.conn.(type) {
	case *ChecksumConn:
		err = g.records.write(c.Conn, g.bufs)
	default:
		_, err = g.bufs.WriteTo(c) // one writev without TLS
	}
	g.bufs = allBufs
	g.reset()
	return err
}

func (g *batchWriter) setDeadline() {
	g.conn.SetWriteDeadline(time.Now().Add(WriteTimeout + time.Duration(g.bytes/BytesPerSecondMin)*time.Second))
}

// reset releases the written slices.
func (g *batchWriter) reset() {
	clear(g.bufs)
	g.bufs, g.scratch, g.scratchStart, g.bytes = g.bufs[:0], g.scratch[:0], 0, 0
}

// wrapper is a connection that overrides only Close.
type wrapper interface{ Inner() net.Conn }

// Unwrap returns c without its wrappers, because net.Buffers uses writev only on sockets.
func Unwrap(c net.Conn) net.Conn {
	for {
		w, ok := c.(wrapper)
		if !ok {
			return c
		}
		c = w.Inner()
	}
}
