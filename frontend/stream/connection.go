package stream

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/frontend"
	"warren/frontend/stream/wire"
	"warren/mq"
)

// closeResponseTimeout is how long a client may take to respond to the server's Close, as in RabbitMQ.
const closeResponseTimeout = 10 * time.Second

// connection is the state of one client.
type connection struct {
	// These do not change after the handshake.
	conn      *frontend.Conn
	config    *Config
	peers     Peers
	session   frontend.Session
	channel   *frontend.Channel
	out       *writeQueue
	mechanism string
	loginName string // as the client sent it; a token may name another user

	// These belong to the goroutine that reads the socket.
	reservation     frontend.Reservation // for a frame in the buffer
	frames          *wire.Reader
	batch           batch
	command         wire.Key // of the current frame
	needsQuickAck   bool     // the last frame has no immediate response
	failureLogged   bool
	lastFrame       wire.Command    // the last frame to send, if any
	sequenceQueries []sequenceQuery // sequence queries not yet followed by DeclarePublisher, oldest first
	offsetStreams   []string        // the streams whose stored offsets may not be committed yet

	mu                   sync.Mutex // guards the fields of this group, and orders their changes with the frames that report them
	publishers           map[uint8]*publisher
	subscriptions        map[uint8]*subscription
	revokedSubscriptions [256]bool // by ID: a MetadataUpdate has ended the subscription
	lastUpdateID         uint32    // the correlation ID of the last ConsumerUpdate

	tasks            sync.WaitGroup // the goroutines of publishers and subscriptions
	acceptsDeliverV2 atomic.Bool
	readBufferBytes  atomic.Int64 // the size of the frame reader's buffer
	closeReason      atomic.Pointer[mq.Error]
}

// serve runs an open connection until it ends.
func (c *connection) serve(heartbeat <-chan struct{}) {
	writerOK := make(chan bool, 1)
	go func() {
		ok := false
		defer func() { writerOK <- ok }()
		defer c.conn.Recover("writer")
		ok = c.out.Run(c.out.writeBatch, frontend.Keepalive{Frame: heartbeatFrame, Tick: heartbeat, Always: true}) == nil
		if !ok {
			c.conn.ReportWriteFailure()
		}
	}()
	c.readLoop()
	c.finish()
	if !<-writerOK {
		return
	}
	if _, closeSent := c.lastFrame.(*wire.Close); closeSent {
		c.conn.AwaitCloseResponse(closeResponseTimeout, c.discardUntilCloseResponse)
	}
	c.conn.Linger()
}

// discardUntilCloseResponse reads frames until the client has responded to the server's Close.
func (c *connection) discardUntilCloseResponse() {
	for c.frames.FrameBytesMax, c.frames.Reserve = frontend.ReserveAbove, nil; ; {
		f, err := c.frames.Next()
		if _, ok := errors.AsType[*wire.Error](err); ok {
			_, _ = io.Copy(io.Discard, c.conn) // framing is lost; discard until EOF or the deadline
		}
		if err != nil || f.Key == wire.KeyClose|wire.ResponseBit {
			return
		}
	}
}

// Read flushes the batched publishes to the broker, and then reads from the socket.
func (c *connection) Read(b []byte) (int, error) {
	if c.session != nil && !c.conn.Closing() {
		c.session.Flush()
	}
	if c.needsQuickAck {
		c.conn.QuickAck()
	}
	c.readBufferBytes.Store(int64(c.frames.BufferBytes()))
	return c.conn.Read(b)
}

// readLoop handles frames until the connection closes.
func (c *connection) readLoop() {
	defer c.conn.Recover("reader")
	defer c.appendBatch()
	c.frames.Reserve, c.frames.ReserveAbove = c.reserveFrame, frontend.ReserveAbove
	for !c.conn.Closing() {
		if !c.frames.Buffered() { // the next read invalidates the entries of the batch
			c.appendBatch()
			c.releaseFrame()
			c.waitNotFull()
		}
		oldReservation := c.reservation
		f, err := c.frames.Next()
		if c.reservation != oldReservation {
			c.conn.InputArrived()
		}
		if err == nil {
			err = c.handleFrame(f)
		}
		if err != nil {
			c.handleReadError(err)
			return
		}
	}
}

// waitNotFull blocks while the client does not read its responses.
func (c *connection) waitNotFull() {
	if c.out.IsFull() {
		c.session.Flush()
		c.out.WaitNotFull(c.conn.Context())
	}
}

// reserveFrame blocks until memory is reserved for a large frame.
func (c *connection) reserveFrame(frameBytes int) (err error) {
	c.reservation, err = c.conn.ReserveInput(int64(frameBytes), func() {
		c.session.Flush()
		c.frames.Shrink()
	})
	return err
}

// releaseFrame releases the memory that reserveFrame reserved. No frame may be in use.
func (c *connection) releaseFrame() {
	if c.reservation == (frontend.Reservation{}) {
		return
	}
	if c.conn.InputContended() {
		c.frames.Shrink()
	}
	c.conn.ReleaseInput(&c.reservation)
}

// handleFrame executes a frame. An error closes the connection.
func (c *connection) handleFrame(f wire.Frame) error {
	if c.needsQuickAck = true; f.Key == wire.KeyPublish {
		return c.addPublishFrame(f)
	}
	c.appendBatch()
	c.command = f.Key
	cmd, err := wire.Decode(f)
	if err != nil {
		return err
	}
	switch m := cmd.(type) {
	case *wire.Heartbeat:
	case *wire.Credit:
		c.handleCredit(m)
	case *wire.StoreOffset:
		c.storeOffset(m)
	case *wire.SaslAuthenticate:
		c.updateSecret(m)
	case *wire.Close:
		c.awaitOffsets()
		c.lastFrame = wire.ResponseTo(m, wire.OK)
		c.conn.Interrupt()
	case *wire.Response:
		return c.handleUpdateResponse(m)
	case wire.Request:
		c.needsQuickAck = false
		defer c.waitNotFull() // a response can be far larger than its request
		return c.handleRequest(m)
	default:
		return unexpectedFrameError(cmd)
	}
	return nil
}

func unexpectedFrameError(cmd wire.Command) error {
	return wire.Errorf(wire.UnknownFrame, "unexpected %s frame", cmd.Key())
}

func (c *connection) handleReadError(err error) {
	wireErr, isWireErr := errors.AsType[*wire.Error](err)
	switch {
	case isWireErr:
		c.lastFrame = &wire.Close{Header: wire.Header{Correlation: 1}, Code: wireErr.Code, Reason: wireErr.Reason}
		c.Close(mq.Errorf(mq.FrameError, "%s", wireErr.Reason))
	case errors.Is(err, frontend.ErrInterrupted), errors.Is(err, context.Canceled):
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.conn.Log.Warn("missed heartbeats from client")
	case errors.Is(err, io.EOF), errors.Is(err, net.ErrClosed):
		c.conn.Log.Warn("client unexpectedly closed TCP connection")
	default:
		c.conn.Log.Warn("failed to read from the client connection", "err", err)
	}
}

// Close implements frontend.Client. As in RabbitMQ, the client gets no Close frame: client libraries treat
// that frame as permanent, and reconnect only if the socket closes without one.
func (c *connection) Close(reason *mq.Error) {
	c.closeReason.CompareAndSwap(nil, reason)
	c.conn.Interrupt()
}

// Buffers implements frontend.Client.
func (c *connection) Buffers() (allocated, pending int) {
	c.out.Lock()
	defer c.out.Unlock()
	pending = c.out.QueuedBytesLocked()
	return int(c.readBufferBytes.Load()) + pending, pending
}

func (c *connection) fillChannelState(s *frontend.ChannelState) {
	s.Confirm = true
	for _, p := range c.listPublishers() {
		s.Unconfirmed += p.unconfirmedCount()
	}
}

// finish sends the outstanding confirms, ends the session and queues the last frame.
func (c *connection) finish() {
	defer func() {
		c.conn.InterruptWithTimeout()
		c.out.finish(c.lastFrame)
	}()
	defer c.conn.Recover("finish")
	c.conn.Interrupt()
	c.awaitConfirms(c.listPublishers()...)
	c.endMembers(func(*member) bool { return true })
	c.tasks.Wait()
	c.conn.CloseSession()
	if reason := c.closeReason.Load(); reason != nil {
		c.conn.ReportError(reason, c.command.String())
	}
}

// exchangeVersions selects the version of Deliver.
func (c *connection) exchangeVersions(m *wire.ExchangeCommandVersions, r *wire.Response) {
	c.acceptsDeliverV2.Store(slices.ContainsFunc(m.Versions, func(v wire.VersionRange) bool {
		return v.Key == wire.KeyDeliver && v.Min <= 2 && v.Max >= 2
	}))
	r.Versions = wire.Versions()
}

// requestContext returns a context with SlowTimeout for a call that may wait for the cluster. It first flushes
// the batched publishes.
func (c *connection) requestContext() (context.Context, context.CancelFunc) {
	c.session.Flush()
	return c.conn.WithRequestTimeout(c.conn.Context())
}
