package v10

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"warren/amqp/v10/wire"
	"warren/frontend"
	"warren/internal/buffer"
	"warren/mq"
)

// lingerTimeout is how long a client may take, after its close, to read the remaining frames.
const lingerTimeout = 30 * time.Second

// releaseTimeout is how long a closing connection waits for the broker to end its links.
const releaseTimeout = 4 * time.Second

// closeResponseTimeout is how long a client may take to respond to the server's close.
const closeResponseTimeout = 3 * time.Second

// connection is a client connection. Unless noted otherwise, its fields belong to the handler.
type connection struct {
	// These do not change after the handshake.
	*frontend.Conn
	config           Config
	buffers          *buffer.Pool
	broker           frontend.Session
	out              *frontend.WriteQueue[item]
	containerID      string
	isShovel         bool // see wire.ShovelCapability
	outgoingFrameMax int
	channelMax       uint16

	mu                handlerLock
	frames            *wire.Reader
	parser            wire.Parser
	sessions          map[uint16]*session // changed under both locks
	flushers          []flusher           // see beforeRead
	partialCount      int                 // the messages of which only some frames have arrived
	spooledInputBytes int                 // the bytes of those messages that are on disk
	filterBytes       int                 // the encoded filters of all links
	needsQuickAck     bool                // the last frame gets no response
	closedByClient    bool                // the client sent close
	disconnected      bool                // no more frames are expected from the client
	releaseCtx        context.Context     // see callBroker
	released          bool                // the sessions have ended
	management        managementState
	transactions      transactionTable

	// Any goroutine may access these.
	closeReason     atomic.Pointer[closeReason] // why the server closes the connection
	readBufferBytes atomic.Int64
}

// handlerLock is a fair mutex whose holder may wait for timers. Unlike with sync.Mutex, the clock of
// testing/synctest advances while a goroutine waits for it.
type handlerLock chan struct{}

func (l handlerLock) Lock()   { l <- struct{}{} }
func (l handlerLock) Unlock() { <-l }

// flusher holds a batch of work.
type flusher interface{ flush() }

// readerFunc is an io.Reader.
type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

func newConnection(p *Protocol, base *frontend.Conn) *connection {
	c := &connection{
		Conn: base, config: p.config().withDefaults(), buffers: &p.buffers, out: frontend.NewWriteQueue[item](base, &p.itemPool),
		outgoingFrameMax: wire.FrameSizeMin, mu: make(handlerLock, 1), sessions: map[uint16]*session{},
	}
	c.frames = wire.NewReader(readerFunc(c.readSocket), c.config.FirstFrameMax)
	return c
}

// serve runs the connection until it ends.
func (c *connection) serve() {
	c.mu.Lock()
	defer c.mu.Unlock()
	open := c.handshake()
	if open == nil {
		return
	}
	c.Start(c, c.details(open))
	c.queueFrame(0, c.serverOpen()) // after Start, so that the connection is listed when the client gets the response
	tick := c.StartHeartbeats(frontend.Heartbeats{
		Interval: idleTimeoutOf(open) / 2, Timeout: frontend.MissedHeartbeatsMax * c.config.Heartbeat, Stalled: c.out.IsStalled,
	})
	var writer sync.WaitGroup
	writer.Go(func() { c.runWriter(tick) })
	c.readLoop()
	c.releaseSessions()
	c.queueClose()
	defer context.AfterFunc(c.Shutdown(), c.InterruptWithTimeout)()
	writer.Wait()
	if !c.disconnected {
		c.awaitClientClose()
	}
}

func (c *connection) runWriter(tick <-chan struct{}) {
	defer c.Recover("writer")
	w := newEncoder(c)
	defer w.clearAllSpools()
	if c.out.Run(w.encode, frontend.Keepalive{Frame: []byte(wire.Heartbeat), Tick: tick, Always: true}) != nil {
		c.ReportWriteFailure() // the reader logs it
	}
}

// readSocket reads for the frame reader. Another goroutine may be the handler meanwhile.
func (c *connection) readSocket(b []byte) (int, error) {
	if c.broker != nil && !c.released {
		c.flushPending()
	}
	if c.needsQuickAck {
		c.needsQuickAck = false
		c.QuickAck()
	}
	c.readBufferBytes.Store(int64(c.frames.Size()))
	c.mu.Unlock()
	defer c.mu.Lock()
	return c.Read(b)
}

// post runs f as the handler, unless the sessions have ended by then. It does not block.
func (c *connection) post(f func()) {
	go func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		defer c.Recover("handler")
		if !c.released {
			f()
			c.flushPending()
		}
	}()
}

// beforeRead has f flushed once, before the handler next waits.
func (c *connection) beforeRead(f flusher) { c.flushers = append(c.flushers, f) }

// flushPending passes batched settlements and publishes to the broker.
func (c *connection) flushPending() {
	for len(c.flushers) > 0 { // a flusher may call callBroker, and so this function
		last := len(c.flushers) - 1
		f := c.flushers[last]
		c.flushers[last], c.flushers = nil, c.flushers[:last]
		f.flush()
	}
	c.broker.Flush()
}

// callBroker runs a call that may wait for the cluster, with a timeout. While the connection releases its
// sessions, all calls together have releaseTimeout, even if the connection's context has ended.
func (c *connection) callBroker(call func(ctx context.Context) error) error {
	c.flushPending()
	ctx, cancel := c.WithRequestTimeout(cmp.Or(c.releaseCtx, c.Context()))
	defer cancel()
	return call(ctx)
}

// readLoop handles frames until the connection starts to close.
func (c *connection) readLoop() {
	defer c.Recover("reader")
	for !c.Closing() {
		f, err := c.frames.Next()
		if err != nil {
			c.handleReadError(err)
			return
		}
		if err := c.handleFrame(f); err != nil {
			c.fail(err, "frame")
		}
		if c.out.IsFull() {
			c.waitForWriter()
		}
	}
}

func (c *connection) waitForWriter() {
	c.flushPending()
	c.mu.Unlock()
	defer c.mu.Lock()
	c.out.WaitNotFull(context.Background())
}

func (c *connection) handleReadError(err error) {
	if _, ok := errors.AsType[*wire.Error](err); ok {
		c.fail(err, "frame")
		return
	}
	switch {
	case errors.Is(err, frontend.ErrInterrupted):
		return
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.fail(wire.Errorf(wire.ResourceLimitExceeded, "no frame received from the client within the idle time-out"), "heartbeat")
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, net.ErrClosed):
		c.Log.Warn("client unexpectedly closed TCP connection")
	default:
		c.Log.Warn("failed to read from the client connection", "err", err)
	}
	c.disconnected = true
}

// handleFrame handles a frame. An error closes the connection.
func (c *connection) handleFrame(f wire.Frame) error {
	if f.Type != wire.FrameAMQP {
		return wire.Errorf(wire.FramingError, "unexpected frame of type %d", f.Type)
	}
	if len(f.Body) == 0 {
		return nil // a heartbeat has no effect other than its arrival
	}
	p, payload, err := c.parser.Parse(f.Body)
	if err != nil {
		return err
	}
	switch p := p.(type) {
	case *wire.Begin:
		return c.beginSession(f.Channel, p)
	case *wire.Close:
		if p.Error != nil {
			c.Log.Info("client closes the connection with an error", "err", c.fitError(p.Error))
		}
		c.closedByClient = true
		c.Interrupt()
	case *wire.Transfer, *wire.Disposition, *wire.Flow, *wire.Attach, *wire.Detach, *wire.End:
		s := c.sessions[f.Channel]
		if s == nil {
			return wire.Errorf(wire.IllegalState, "channel %d has no session", f.Channel)
		}
		s.handleFrame(p, payload)
	default:
		return wire.Errorf(wire.IllegalState, "the connection is already open")
	}
	return nil
}

// Close implements frontend.Client.
func (c *connection) Close(reason *mq.Error) { c.fail(reason, "close") }

// fail closes the connection with an error. Any goroutine may call it without the queue's lock; only the first
// error is sent.
func (c *connection) fail(err error, action string) {
	if c.Closing() {
		return
	}
	reason := c.toCloseReason(err, action)
	if !c.closeReason.CompareAndSwap(nil, reason) {
		c.Interrupt() // the first caller may still be logging
		return
	}
	c.ReportError(reason.cause, action)
	c.out.BeginClosing()
	c.InterruptWithTimeout()
}

// closeVerdict returns the verdict for the unsettled deliveries of a link that ends.
func (c *connection) closeVerdict() mq.Verdict {
	if c.isShovel {
		return mq.Requeue
	}
	var code mq.Code
	if reason := c.closeReason.Load(); reason != nil {
		code = reason.cause.Code
	}
	return c.VerdictAtClose(code)
}

// releaseSessions requeues unsettled deliveries and deletes exclusive queues, so that a client that receives
// close can declare them again on a new connection.
func (c *connection) releaseSessions() {
	defer c.Recover("release")
	defer func() { c.released = true }()
	defer context.AfterFunc(c.Shutdown(), c.InterruptWithTimeout)()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context()), releaseTimeout)
	defer cancel()
	c.releaseCtx = ctx
	c.Interrupt()
	c.out.BeginClosing()
	c.flushPending()
	for _, s := range sortedValues(c.sessions) {
		s.release()
	}
	c.flushPending()
	c.finishBacklogs()
	c.CloseSession()
}

// queueClose queues the connection's last frame.
func (c *connection) queueClose() {
	var last wire.Close
	timeout := c.Config.CloseTimeout
	if reason := c.closeReason.Load(); reason != nil {
		last.Error = reason.sent
	} else if dropped := c.Dropped(); dropped != nil {
		last.Error = wireErrorOf(dropped)
	}
	if c.closedByClient {
		timeout = lingerTimeout
	}
	c.SetWriteDeadline(time.Now().Add(timeout))
	defer c.out.Finish()
	c.out.Lock()
	defer c.out.Unlock()
	if last.Error = c.fitError(last.Error); c.closedByClient || last.Error != nil {
		c.queueLocked(&item{kind: itemFrame, encoded: encodeFrame(0, &last)})
	}
	c.out.SealLocked()
}

// awaitClientClose waits until the client responds to the server's close or disconnects, because closing a
// socket with unread input discards the data that the client has not read yet.
func (c *connection) awaitClientClose() {
	if !c.closedByClient {
		c.AwaitCloseResponse(closeResponseTimeout, c.discardUntilClose)
	}
	c.Linger()
}

func (c *connection) discardUntilClose() {
	for {
		f, err := c.frames.Next()
		if err != nil {
			return
		}
		p, payload, _ := c.parser.Parse(f.Body)
		if t, ok := p.(*wire.Transfer); ok && c.sessions[f.Channel] != nil {
			c.sessions[f.Channel].recordDiscardedTransfer(t, payload)
		}
		if _, ok := p.(*wire.Close); ok {
			return
		}
	}
}
