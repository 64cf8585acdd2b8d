package stomp

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"warren/frontend"
	"warren/frontend/stomp/wire"
	"warren/internal/buffer"
	"warren/mq"
)

const (
	// pauseTimeout is how long a closing connection waits for its deliveries to stop.
	pauseTimeout = 4 * time.Second
	// lingerTimeout is how long a client may take, after its DISCONNECT, to read the remaining frames.
	lingerTimeout = 30 * time.Second
)

var heartbeatFrame = []byte(wire.Heartbeat)

// Protocol serves STOMP connections. It implements frontend.Protocol.
type Protocol struct {
	config   Config
	buffers  buffer.Pool // for output, and for messages that the broker copies
	itemPool sync.Pool   // *[]item for write queues

	openConns atomic.Int64 // those that have logged in
}

// New returns the protocol with its settings.
func New(c Config) *Protocol { return &Protocol{config: c.withDefaults()} }

// Name implements frontend.Protocol.
func (*Protocol) Name() string { return "stomp" }

// Serve implements frontend.Protocol.
func (p *Protocol) Serve(conn *frontend.Conn) {
	c := &connection{conn: conn, config: &p.config, buffers: &p.buffers, itemPool: &p.itemPool, openConns: &p.openConns}
	defer c.uncount()

	c.frames = wire.NewReader(c, min(loginFrameBytesMax, p.config.FrameBytesMax))
	c.onAlarm = c.prepareToBlock
	firstFrame, ok := c.handshake()
	if !ok {
		return
	}
	c.frames.Reserve, c.frames.ReserveAbove = c.reserveFrame, frontend.ReserveAbove
	var writer sync.WaitGroup
	allWritten := false
	writer.Go(func() { allWritten = c.runWriter() })
	c.readLoop(firstFrame)
	c.finish()
	defer context.AfterFunc(conn.Shutdown(), conn.InterruptWithTimeout)()
	writer.Wait()

	switch {
	case conn.Failure() != nil && !c.disconnected:
		if allWritten {
			conn.BeginLinger()
		}
		c.recordRemainingSends()
	case allWritten:
		c.linger()
	}
}

// connection handles the frames of one client, one at a time and in order. Unless noted otherwise, its fields
// belong to the goroutine that reads the socket.
type connection struct {
	// These do not change after the handshake.
	conn          *frontend.Conn
	config        *Config
	buffers       *buffer.Pool
	itemPool      *sync.Pool
	openConns     *atomic.Int64
	isCounted     bool // in openConns
	session       frontend.Session
	channel       *frontend.Channel
	sessionID     string
	out           *writeQueue
	heartbeatTick <-chan struct{}     // a heartbeat may be due
	onAlarm       func(reason string) // prepareToBlock, allocated once

	frames            *wire.Reader
	reservation       frontend.Reservation // for the current frame
	declaredQueues    map[string]bool      // the /queue destinations that this connection has declared
	transactions      transactions
	propertyScratch   []byte
	heldScratch       []mq.Held
	publishScratch    mq.Publish
	directReply       *subscription
	command           string  // the command of the current frame
	needsQuickAck     bool    // the last frame requested no receipt
	isFramingLost     bool    // a frame could not be decoded
	rejectionLogged   bool    // a rejected frame has been logged
	disconnected      bool    // the client sent DISCONNECT
	disconnectReceipt receipt // the receipt header of that DISCONNECT

	closeReason     atomic.Pointer[fault] // why the server closes the connection
	readBufferBytes atomic.Int64          // the size of the frame reader's buffer
}

// Read flushes the batched publishes and settlements to the broker, and then reads from the socket.
func (c *connection) Read(b []byte) (int, error) {
	if c.session != nil {
		c.session.Flush()
	}
	if c.needsQuickAck {
		c.conn.QuickAck()
	}
	c.readBufferBytes.Store(int64(c.frames.BufferBytes()))
	return c.conn.Read(b)
}

// readLoop handles frames until the connection closes. f is the first frame, or nil.
func (c *connection) readLoop(f *wire.Frame) {
	defer c.conn.Recover("reader")
	for ; !c.conn.Closing(); f = nil {
		if f == nil {
			var err error
			c.command = ""
			if f, err = c.frames.Next(); err != nil {
				c.handleReadError(err)
				return
			}
			if c.reservation != (frontend.Reservation{}) {
				c.conn.InputArrived()
			}
		}
		r := receiptOf(f)
		c.command, c.needsQuickAck = f.Command, !r.requested
		if err := c.handleFrame(f, r); err != nil {
			c.sendError(err, r)
		}
		if c.reservation != (frontend.Reservation{}) {
			c.frames.Discard(c.conn.InputContended())
			c.conn.ReleaseInput(&c.reservation)
		}
		if c.out.IsFull() {
			c.session.Flush()
			c.out.WaitNotFull(context.Background())
		}
	}
}

// reserveFrame blocks until memory is reserved for a large frame and for the message that is copied from it.
func (c *connection) reserveFrame(head *wire.Frame, frameBytes int) (err error) {
	beforeWait := func() {
		c.session.Flush()
		c.frames.Shrink()
	}
	c.reservation, err = c.conn.ReserveRoutedInput(2*int64(frameBytes), beforeWait, func() mq.Publish { return c.messageHead(head) })
	return err
}

func (c *connection) handleReadError(err error) {
	wireErr, isWireErr := errors.AsType[*wire.Error](err)
	switch {
	case isWireErr:
		c.isFramingLost = true
		c.close(frameFault(wireErr))
	case errors.Is(err, frontend.ErrInterrupted), errors.Is(err, context.Canceled):
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.conn.Log.Warn("missed heartbeats from client")
	case errors.Is(err, io.EOF), errors.Is(err, net.ErrClosed):
		c.conn.Log.Warn("client unexpectedly closed TCP connection")
	default:
		c.conn.Log.Warn("failed to read from the client connection", "err", err)
	}
}

// handleFrame executes a frame. If it returns nil, the frame's receipt is queued or will be sent later,
// unless the client has gone.
func (c *connection) handleFrame(f *wire.Frame, r receipt) error {
	if c.conn.HasOrphans() && !c.awaitOrphansBefore(f.Command) {
		c.abortSkippedCommit(f)
		return c.conn.Context().Err()
	}
	switch f.Command {
	case "SEND":
		err := c.handleSend(f, r)
		if err != nil {
			c.recordRejectedSend(f, err)
		}
		return err
	case "ACK", "NACK":
		return c.handleAck(f, r)
	case "SUBSCRIBE":
		return c.subscribe(f, r)
	case "UNSUBSCRIBE":
		return c.unsubscribe(f, r)
	case "BEGIN", "COMMIT", "ABORT":
		return c.handleTransactionFrame(f, r)
	case "DISCONNECT":
		c.disconnected, c.disconnectReceipt = true, r
		c.conn.Interrupt()
		return nil
	case "CONNECT", "STOMP":
		return fatal(mq.CommandInvalid, "Illegal command", "The connection is already logged in\n")
	}

	c.command = "unknown" // the history groups errors by their command
	return rejection("Bad command", "Could not interpret command %q\n", f.Command)
}

// awaitOrphansBefore reports whether a frame may take effect, although a client that has gone has left earlier messages.
func (c *connection) awaitOrphansBefore(command string) bool {
	switch command {
	case "SEND", "BEGIN", "ABORT", "DISCONNECT":
		return true
	case "COMMIT":
		return c.conn.AwaitOrphansToCommit()
	}
	return c.conn.AwaitOrphans()
}

// sendError responds to a frame with an ERROR, and closes the connection if the error requires it.
func (c *connection) sendError(err error, r receipt) {
	if c.conn.Context().Err() != nil {
		c.conn.Interrupt() // the connection is ending, which caused the error
		return
	}
	f, ok := errors.AsType[*fault](err)
	if !ok {
		f = brokerFault(c.conn.ClientError(err, c.command))
	}
	if f.withReceiptID(r); f.cause != nil {
		c.conn.NoteFailure(f.cause, c.command)
		c.close(f)
		return
	}

	c.conn.RecordFailure(&mq.Error{Code: mq.CommandInvalid, Text: f.Error()}, c.command)
	if !c.rejectionLogged { // a client must not be able to flood the log
		c.rejectionLogged = true
		c.conn.Log.Warn("rejected a STOMP frame; further rejections on this connection are not logged", "command", c.command, "err", f.Error())
	}
	c.out.queueResponse(response{frame: f.encode(c.out.version)})
}

// callBroker runs a call that may wait for the cluster, with a timeout.
func (c *connection) callBroker(call func(ctx context.Context) error) error {
	c.session.Flush()
	ctx, cancel := c.conn.WithRequestTimeout(c.conn.Context())
	defer cancel()
	return call(ctx)
}

func (c *connection) changeTopology(op mq.Op) (reply mq.Reply, err error) {
	err = c.callBroker(func(ctx context.Context) error {
		reply, err = c.session.Change(ctx, op)
		return err
	})
	return reply, err
}

// Close implements frontend.Client.
func (c *connection) Close(reason *mq.Error) { c.close(brokerFault(reason)) }

// close makes the connection end with an ERROR frame. Only the first reason is sent. Any goroutine may call
// it.
func (c *connection) close(reason *fault) {
	if !c.closeReason.CompareAndSwap(nil, reason) {
		return
	}
	c.conn.NoteFailure(reason.cause, "")
	c.conn.InterruptWithTimeout()
	c.out.BeginClosing()
}

// Buffers implements frontend.Client.
func (c *connection) Buffers() (allocated, pending int) {
	pending, _ = c.out.PendingBytes()
	return int(c.readBufferBytes.Load()+c.transactions.bytes.Load()) + pending, pending
}

func (c *connection) fillChannelState(s *frontend.ChannelState) {
	c.out.fillChannelState(s)
	s.Uncommitted, s.AcksUncommitted = int(c.transactions.publishes.Load()), int(c.transactions.settlements.Load())
}

// finish ends the session and queues the last frame. When the client receives that frame, its
// unacknowledged messages are back in their queues and its exclusive queues are deleted.
func (c *connection) finish() {
	var lastFrame []byte
	defer func() { c.out.finish(lastFrame) }()
	defer c.conn.Recover("finish")
	defer context.AfterFunc(c.conn.Shutdown(), c.conn.InterruptWithTimeout)()
	c.conn.Interrupt()
	c.out.BeginClosing()
	c.session.Flush()
	c.requeueUnacked()
	confirmed := c.awaitResponses()
	c.conn.CloseSession()
	reason := c.closeReason.Load()
	if c.disconnected && confirmed {
		c.setWriteTimeout(lingerTimeout)
		lastFrame = c.disconnectReceipt.encode(c.out.version)
		return
	}
	if reason == nil && c.disconnectReceipt.requested {
		reason = fatal(mq.InternalError, "Message not confirmed", "The broker did not confirm all messages, and made no progress for %v\n", c.conn.Config.SlowTimeout).withReceiptID(c.disconnectReceipt)
	}
	c.setWriteTimeout(c.conn.Config.CloseTimeout)
	if reason != nil {
		c.conn.ReportError(reason.cause, c.command)
		lastFrame = reason.encode(c.out.version)
	}
}

// awaitResponses waits until the receipts of all earlier frames are queued, and reports whether all of those
// frames succeeded. If DISCONNECT requested a receipt, it also waits for the broker to confirm the messages
// that were sent without one.
func (c *connection) awaitResponses() bool {
	if c.conn.HasOrphans() {
		return false
	}
	if c.disconnectReceipt.requested {
		c.out.queueResponse(response{receipt: c.disconnectReceipt, omitReceipt: true, cumulative: true})
	}
	ctx, cancel := c.withResponsesTimeout()
	defer cancel()
	return c.out.awaitResponses(ctx)
}

// withResponsesTimeout returns the context for awaitResponses. Only after a DISCONNECT does the client wait for them.
func (c *connection) withResponsesTimeout() (context.Context, context.CancelFunc) {
	if c.disconnected {
		return c.conn.WithRequestTimeout(c.conn.Context())
	}
	return context.WithTimeout(c.conn.Context(), c.conn.Config.CloseTimeout)
}

func (c *connection) setWriteTimeout(d time.Duration) { c.conn.SetWriteDeadline(time.Now().Add(d)) }

// runWriter writes the queued output until the queue is finished, and reports whether all of it reached the
// socket.
func (c *connection) runWriter() (ok bool) {
	defer func() {
		if !ok {
			c.out.BeginClosing()
			c.conn.ReportWriteFailure()
		}
	}()
	defer c.conn.Recover("writer")
	w := encoder{
		Writer: c.out.Writer(), config: c.config, out: c.out, sessionID: c.sessionID,
		buffers: c.buffers, framePerWrite: c.conn.HasTransport(),
	}
	return c.out.Run(w.encode, frontend.Keepalive{Frame: heartbeatFrame, Tick: c.heartbeatTick}) == nil
}

// linger waits for the client to close its socket. Closing a socket with unread input resets the
// connection, which would discard messages that the client has not read yet.
func (c *connection) linger() {
	c.conn.Linger()
	if c.disconnected {
		defer context.AfterFunc(c.conn.Shutdown(), c.conn.CloseSocket)()
		c.conn.ReadFor(lingerTimeout)
		_, _ = io.Copy(io.Discard, c.conn) // any error ends the wait
	}
}
