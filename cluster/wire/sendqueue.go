package wire

import (
	"net"
	"sync"
	"time"

	"warren/internal/buffer"
	"warren/internal/socket"
)

const (
	// flushBytes is the size at which a write is issued although more frames are queued.
	flushBytes = 256 << 10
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
	bytesMax   int
	wake       chan struct{} // cap 1: frames are queued, or the queue is closed
	processors processorCache

	mu     sync.Mutex
	frames []Frame
	bytes  int // of frames, and of the batch that is being written
	closed bool

	writeMu sync.Mutex   // held while writing; guards the fields below
	writer  *batchWriter // nil before Run
	batch   []Frame
}

// NewSendQueue returns a queue that holds up to bytesMax bytes.
func NewSendQueue(bytesMax int) *SendQueue {
	return &SendQueue{bytesMax: bytesMax, wake: make(chan struct{}, 1)}
}

// Push queues a frame. full reports that the queue is at its limit. If both results are false, it is closed.
func (q *SendQueue) Push(f Frame) (ok, full bool) { return q.push(f, true) }

func (q *SendQueue) push(f Frame, wake bool) (ok, full bool) {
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
	if first && wake {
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
	q.writeMu.Lock()
	q.writer = newBatchWriter(c)
	q.writeMu.Unlock()
	var tick <-chan time.Time
	if ping != nil {
		t := time.NewTicker(interval)
		defer t.Stop()
		tick = t.C
	}
	for {
		var f *Frame
		select {
		case <-q.wake:
		case <-tick:
			p := ping()
			f = &p
		}
		if closed, err := q.write(f); closed || err != nil {
			return err
		}
	}
}

// write writes first, if it is not nil, and then all queued frames.
func (q *SendQueue) write(first *Frame) (closed bool, err error) {
	q.writeMu.Lock()
	defer q.writeMu.Unlock()
	g := q.writer
	if err := g.writeRemainder(); err != nil {
		return false, err
	}
	if first != nil {
		g.add(first)
		if err := g.flush(); err != nil {
			return false, err
		}
	}
	for {
		closed = q.nextBatch()
		if closed || len(q.batch) == 0 {
			return closed, nil
		}
		if err := g.writeBatch(q.batch); err != nil {
			return false, err
		}
	}
}

// nextBatch releases the written batch and takes the queued frames as the next. q.writeMu must be held.
func (q *SendQueue) nextBatch() (closed bool) {
	for i := range q.batch {
		q.batch[i].Pool.Put(q.batch[i].Body)
	}
	q.batch, closed = q.swap(q.batch, q.writer.writtenBytes)
	q.writer.writtenBytes = 0
	return closed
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
	writtenBytes int // frame bytes since the last swap
	records      recordWriter
	checksummed  bool // conn is a ChecksumConn

	tcp       socket.VectorWriter // the socket beneath the records; nil with TLS
	unwritten net.Buffers         // the remainder of a non-blocking write
	lastWrite time.Time
}

func newBatchWriter(c net.Conn) *batchWriter {
	g := &batchWriter{conn: Unwrap(c)}
	inner := g.conn
	if s, ok := inner.(*ChecksumConn); ok {
		inner, g.checksummed = s.Conn, true
	}
	g.tcp, _ = socket.Wrap(inner).(socket.VectorWriter)
	return g
}

func (g *batchWriter) writeBatch(batch []Frame) error {
	for i := range batch {
		g.add(&batch[i])
		g.writtenBytes += batch[i].Bytes()
		if g.bytes >= flushBytes {
			if err := g.flush(); err != nil {
				return err
			}
		}
	}
	return g.flush()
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
	g.lastWrite = time.Now()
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

// writeRemainder writes the remainder of a non-blocking write.
func (g *batchWriter) writeRemainder() error {
	if g.unwritten == nil {
		return nil
	}
	g.setDeadline()
	err := g.tcp.WriteAll(g.unwritten)
	g.unwritten = nil
	g.reset()
	return err
}

// reset releases the written slices.
func (g *batchWriter) reset() {
	clear(g.bufs)
	clear(g.records.bufs)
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
