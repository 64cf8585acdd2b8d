package wire

import (
	"net"
	"sync"
	"time"

	"warren/internal/buffer"
	"warren/internal/socket"
)

const (
	// flushBytes is how much goes into one write at most, while more waits.
	flushBytes = 256 << 10
	// scratchBytes is what the buffer grows to that small pieces are gathered in.
	scratchBytes = 64 << 10
	// copyBytesMax is the largest piece that is copied; a larger one is written
	// from where it lies.
	copyBytesMax = 4 << 10
	// WriteTimeout bounds one write of at most flushBytes and one frame, which has
	// a second more for each BytesPerSecondMin.
	WriteTimeout = 10 * time.Second
	// BytesPerSecondMin is the slowest link that a timeout allows for.
	BytesPerSecondMin = 1 << 20
	// batchFramesKept bounds what a burst leaves allocated.
	batchFramesKept = 4096
	// headBytesMax is the longest header of a frame.
	headBytesMax = 24
)

// Frame is a frame on its way out: a header and the pieces of its body,
// which nobody may change any more.
type Frame struct {
	Head      [headBytesMax]byte
	HeadBytes uint8
	Body      []byte
	More      [][]byte
	// Pool, if set, gets Body when that is written.
	Pool *buffer.Pool
}

// Bytes is how long the frame is, with its header.
func (f *Frame) Bytes() int {
	n := int(f.HeadBytes) + len(f.Body)
	for _, p := range f.More {
		n += len(p)
	}
	return n
}

// SendQueue is the mailbox of a connection's writer. push never blocks; when
// bytesMax are waiting it answers false, and the owner cuts the connection.
type SendQueue struct {
	bytesMax int
	Wake     chan struct{} // cap 1: something waits, or closed

	mu     sync.Mutex
	frames []Frame
	bytes  int // of frames, and of the batch that is being written
	closed bool

	writing sync.Mutex   // guards what follows: whoever writes has it
	out     *batchWriter // of the connection; nil before Run
	batch   []Frame
}

// NewSendQueue makes a queue for so many bytes.
func NewSendQueue(bytesMax int) *SendQueue {
	return &SendQueue{bytesMax: bytesMax, Wake: make(chan struct{}, 1)}
}

// Push hands a frame to the writer. full means that there is no room; both
// false, that the queue is closed.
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
	case q.Wake <- struct{}{}:
	default:
	}
}

// Close makes Push answer false and Run return. What waits is not written.
func (q *SendQueue) Close() {
	q.mu.Lock()
	q.closed = true
	q.frames = nil
	q.mu.Unlock()
	q.signal()
}

// Waiting is how many bytes have not been written.
func (q *SendQueue) Waiting() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes
}

// Run writes what is pushed to c, everything that waits in as few writes as
// possible, until close or an error. ping is called (if set) after each every; its
// frame is written then.
func (q *SendQueue) Run(c net.Conn, interval time.Duration, ping func() Frame) error {
	q.writing.Lock()
	q.out = newBatchWriter(c)
	q.writing.Unlock()
	var tick <-chan time.Time
	if ping != nil {
		t := time.NewTicker(interval)
		defer t.Stop()
		tick = t.C
	}
	for {
		var f *Frame
		select {
		case <-q.Wake:
		case <-tick:
			p := ping()
			f = &p
		}
		if closed, err := q.write(f); closed || err != nil {
			return err
		}
	}
}

// write writes a frame, if there is one, and all that waits.
func (q *SendQueue) write(first *Frame) (closed bool, err error) {
	q.writing.Lock()
	defer q.writing.Unlock()
	g := q.out
	if err := g.writeRest(); err != nil {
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

// nextBatch makes what waits the batch. All of the last one is written. Runs with writing held.
func (q *SendQueue) nextBatch() (closed bool) {
	for i := range q.batch {
		q.batch[i].Pool.Put(q.batch[i].Body)
	}
	q.batch, closed = q.Swap(q.batch, q.out.written)
	q.out.written = 0
	return closed
}

// Swap takes what waits and gives the emptied last batch back for reuse.
func (q *SendQueue) Swap(last []Frame, written int) (batch []Frame, closed bool) {
	clear(last) // lets go of the bodies
	if cap(last) > batchFramesKept {
		last = nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.bytes = max(q.bytes-written, 0)
	batch, q.frames = q.frames, last[:0]
	return batch, q.closed
}

// batchWriter collects pieces for one write.
type batchWriter struct {
	conn    net.Conn
	scratch []byte // bufs point into it, or into the smaller one before it
	from    int    // where the piece of scratch that is not in bufs yet begins
	bufs    net.Buffers
	bytes   int
	written int // frames' bytes since the last swap
	records recordWriter
	checked bool // conn has records

	tcp       socket.Gatherer // the same below its records; nil if there is TLS
	rest      net.Buffers     // what tcp did not take at once
	lastWrite time.Time       // last
}

func newBatchWriter(c net.Conn) *batchWriter {
	g := &batchWriter{conn: Bare(c)}
	inner := g.conn
	if s, ok := inner.(*Checked); ok {
		inner, g.checked = s.Conn, true
	}
	g.tcp, _ = socket.Quick(inner).(socket.Gatherer)
	return g
}

func (g *batchWriter) writeBatch(batch []Frame) error {
	for i := range batch {
		g.add(&batch[i])
		g.written += batch[i].Bytes()
		if g.bytes >= flushBytes {
			if err := g.flush(); err != nil {
				return err
			}
		}
	}
	return g.flush()
}

// add gathers a frame, which must stay as it is until flush.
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
	if g.from < len(g.scratch) {
		g.bufs = append(g.bufs, g.scratch[g.from:len(g.scratch):len(g.scratch)])
		g.from = len(g.scratch)
	}
}

func (g *batchWriter) flush() error {
	g.commitScratch()
	if len(g.bufs) == 0 {
		return nil
	}
	g.lastWrite = time.Now()
	g.setDeadline()
	keep := g.bufs
	var err error
	switch c := g.conn.(type) {
	case *Checked:
		err = g.records.write(c.Conn, g.bufs)
	default:
		_, err = g.bufs.WriteTo(c) // one writev without TLS
	}
	g.bufs = keep
	g.reset()
	return err
}

func (g *batchWriter) setDeadline() {
	g.conn.SetWriteDeadline(time.Now().Add(WriteTimeout + time.Duration(g.bytes/BytesPerSecondMin)*time.Second))
}

// writeRest writes what the connection did not take at once.
func (g *batchWriter) writeRest() error {
	if g.rest == nil {
		return nil
	}
	g.setDeadline()
	err := g.tcp.WriteAll(g.rest)
	g.rest = nil
	g.reset()
	return err
}

// reset lets go of what was written.
func (g *batchWriter) reset() {
	clear(g.bufs)
	clear(g.records.bufs)
	g.bufs, g.scratch, g.from, g.bytes = g.bufs[:0], g.scratch[:0], 0, 0
}

// IsClosed reports whether Close was called.
func (q *SendQueue) IsClosed() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.closed
}

// wrapper is a connection that does more than the one in it when it is closed, and
// nothing else.
type wrapper interface{ Inner() net.Conn }

// Bare is a connection without its wrappers: net.Buffers knows writev for sockets
// only.
func Bare(c net.Conn) net.Conn {
	for {
		w, ok := c.(wrapper)
		if !ok {
			return c
		}
		c = w.Inner()
	}
}
