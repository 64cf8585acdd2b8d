package amqp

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

	"warren/amqp/wire"
	"warren/frontend"
	"warren/mq"
)

// pauseTimeout is how long a closing connection waits for deliveries to its consumers to stop.
const pauseTimeout = 4 * time.Second

// As in RabbitMQ, a client has its heartbeat timeout to respond to the server's connection.close, but at most
// closeOkTimeoutMax. It has briefCloseTimeout during the handshake, and after a framing error.
const closeOkTimeoutMax, briefCloseTimeout = 30 * time.Second, 3 * time.Second

var heartbeatFrame = wire.AppendHeartbeat(nil)

// conn is a client connection. Unless noted otherwise, its fields belong to the reader goroutine, which runs
// serve.
type conn struct {
	*frontend.Conn
	protocol *Protocol
	config   Config
	session  frontend.Session
	frames   *wire.Reader
	out      *writeQueue

	limiters sync.WaitGroup // goroutines that change consumers' credit

	caps capabilities
	// properties are the client properties from connection.start-ok.
	properties mq.Table

	frameMax   uint32
	channelMax uint16
	heartbeat  time.Duration

	slots              map[uint16]*slot
	slotPruneThreshold int   // the number of slots at which dropClosedSlots runs
	lastSlot           *slot // slot of the last frame; consecutive frames usually share a channel
	// batchingSlot is the slot that has batched settlements, if any.
	batchingSlot *slot
	// needsQuickAck is set if the last method was a publish to which the server sends no response.
	needsQuickAck bool

	openReceived   bool                // the client sent connection.open
	closedByClient bool                // the client sent connection.close
	disconnected   bool                // no more frames are expected from the client
	onPublishWait  func(reason string) // the mq.Publish.Waits callback for the reader goroutine, allocated once

	clientLeft       atomic.Bool  // the reader has ended with closedByClient or disconnected; read by any goroutine
	readBufferBytes  atomic.Int64 // size of the read buffer when the reader last waited; read by any goroutine
	blockedPublishes atomic.Int32 // the busy slots whose current message is blocked; see publishInBacklog
	// serverClose is the server's connection.close, or nil. Any goroutine may access it.
	serverClose atomic.Pointer[wire.ConnectionClose]
}

// capabilities are the extensions that the client announced in its properties.
type capabilities struct {
	authenticationFailureClose, consumerCancelNotify, connectionBlocked, links bool
	keepsEncoding                                                              bool // both peers have wire.EncodingCapability
}

func newConn(p *Protocol, base *frontend.Conn) *conn {
	c := &conn{Conn: base, protocol: p, config: p.config().withDefaults(), slots: map[uint16]*slot{}, slotPruneThreshold: retainedSlotsMin}
	c.out = &writeQueue{frontend.NewWriteQueue[item](base, &p.itemPool), base.OutputMemory()}
	c.onPublishWait = func(reason string) {
		c.flushPending()
		c.MarkBlocked(reason)
	}
	c.frames = wire.NewReader(base, c.config.FirstFrameMax)
	return c
}

// serve runs the connection until it ends.
func (c *conn) serve() {
	if !c.handshake() {
		return
	}
	c.Start(c, frontend.Details{
		Protocol: "AMQP 0-9-1", ClientProperties: c.properties, FrameMax: c.frameMax, ChannelMax: c.channelMax, Heartbeat: c.heartbeat,
	})
	w := newEncoder(c)
	tick := c.StartHeartbeats(frontend.Heartbeats{Interval: c.heartbeat / 2, Timeout: frontend.MissedHeartbeatsMax * c.heartbeat, Stalled: c.out.IsStalled})
	var writer sync.WaitGroup
	writer.Go(func() {
		defer c.Recover("writer")
		if c.out.Run(w.encode, frontend.Keepalive{Frame: heartbeatFrame, Tick: tick}) != nil {
			c.ReportWriteFailure() // the reader logs it
		}
	})
	c.readLoop()
	c.clientLeft.Store(c.closedByClient || c.disconnected)
	c.drainChannels()
	c.releaseSession()
	c.queueFinalMethod()
	c.out.Finish()
	defer context.AfterFunc(c.Shutdown(), c.setCloseDeadline)()
	writer.Wait()
	if !c.disconnected {
		c.awaitClientClose()
	}
}

// readLoop handles frames until the connection starts to close.
func (c *conn) readLoop() {
	defer c.Recover("reader")
	for !c.Closing() {
		if !c.frames.Ready() {
			c.readBufferBytes.Store(int64(c.frames.Size()))
			c.flushDirect()
		}
		f, err := c.frames.Next()
		if err != nil {
			c.handleReadError(err)
			return
		}
		if c.out.IsFull() {
			c.flushPending()
			c.out.WaitNotFull(context.Background())
		}
		if f.Channel == 0 {
			c.handleControlFrame(f)
		} else {
			c.dispatchFrame(f)
		}
	}
}

// flushPending passes batched settlements and publishes to the broker. The reader calls it before it blocks.
func (c *conn) flushPending() {
	c.flushBatchedSettlements()
	c.session.Flush()
	if c.needsQuickAck {
		c.needsQuickAck = false
		c.QuickAck()
	}
}

func (c *conn) flushBatchedSettlements() {
	if s := c.batchingSlot; s != nil {
		c.batchingSlot = nil
		if err := s.flushSettlements(); err != nil {
			s.fail(err)
		}
	}
}

// handleControlFrame handles a frame on channel 0 of a running connection.
func (c *conn) handleControlFrame(f wire.Frame) {
	if f.Type == wire.FrameHeartbeat {
		return // a heartbeat has no effect other than its arrival
	}
	c.flushBatchedSettlements()
	class, method, _ := wire.MethodID(f.Payload)
	if f.Type != wire.FrameMethod {
		c.fail(mq.Errorf(mq.UnexpectedFrame, "type %d on channel 0", f.Type), 0, 0)
		return
	}
	m, err := wire.ParseMethod(f.Payload)
	if err != nil {
		c.fail(c.ClientError(err, wire.MethodName(class, method)), class, method)
		return
	}
	switch m := m.(type) {
	case *wire.ConnectionClose:
		c.Log.Debug("client closes the connection", "code", uint16(m.ReplyCode), "text", m.ReplyText)
		c.closedByClient = true
		c.Interrupt()
	case *wire.ConnectionUpdateSecret:
		if err := c.updateSecret(m); err != nil {
			c.fail(err, class, method)
		}
	case *wire.ConnectionCloseOk:
		if c.Closing() { // the response to the server's close arrived before the reader was interrupted
			c.disconnected = true
			return
		}
		c.fail(unexpectedMethodError("running"), class, method)
	default:
		c.fail(unexpectedMethodError("running"), class, method)
	}
}

// handleReadError closes the connection after a failed read, and logs the cause.
func (c *conn) handleReadError(err error) {
	var fault *mq.Error
	switch {
	case errors.As(err, &fault):
		c.closeWithError(fault, 0, 0)
	case errors.Is(err, frontend.ErrInterrupted):
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.Log.Warn("missed heartbeats from client", "timeout", c.heartbeat)
		c.disconnect()
	case errors.Is(err, io.EOF), errors.Is(err, net.ErrClosed):
		c.Log.Warn("client unexpectedly closed TCP connection")
		c.disconnect()
	default:
		c.Log.Warn("failed to read from the client connection", "err", err)
		c.disconnect()
	}
}

// disconnect ends the connection without sending connection.close.
func (c *conn) disconnect() {
	c.disconnected = true
	c.Interrupt()
}

// fail closes the connection with an error and discards the channels' backlogs, unless they have blocked messages to keep.
// Any goroutine may call it; only the first error is sent.
func (c *conn) fail(e *mq.Error, class, method uint16) {
	keepsMessages := c.mustKeepBlockedMessages()
	c.closeWithError(e, class, method)
	if !keepsMessages {
		c.Cancel()
	}
}

// closeWithError closes the connection with an error. Unlike fail, it lets the channels drain their backlogs
// (see drainChannels). It is for errors that no channel caused.
func (c *conn) closeWithError(e *mq.Error, class, method uint16) {
	c.NoteFailure(e, wire.MethodName(class, method)) // also if the client is closing, because its backlogs are discarded

	m := wire.ConnectionClose{ReplyCode: e.Code, ReplyText: e.Error(), ClassID: class, MethodID: method}
	if c.Closing() || !c.serverClose.CompareAndSwap(nil, &m) {
		c.Interrupt() // the first caller may still be logging
		return
	}
	c.ReportError(e, wire.MethodName(class, method), "class", class, "method", method)
	c.out.BeginClosing()
	c.InterruptWithTimeout()

	if c.mustKeepBlockedMessages() { // already now, because the reader may be waiting behind them
		c.OrphanBlockedMessages()
	}
}

// setCloseDeadline sets a write deadline of CloseTimeout, so that a client cannot keep the connection open by
// not reading.
func (c *conn) setCloseDeadline() { c.SetWriteDeadline(time.Now().Add(c.Config.CloseTimeout)) }

// Close implements frontend.Client.
func (c *conn) Close(reason *mq.Error) { c.closeWithError(reason, 0, 0) }

// drainChannels waits up to CloseTimeout for busy channels to handle the frames received before the close. If
// a channel is publishing without confirms, it waits until there is no progress for frontend.OrphanTimeout,
// because the client would not learn that those messages were lost.
func (c *conn) drainChannels() {
	defer c.Recover("finish")
	if c.Context().Err() != nil {
		return
	}
	c.flushPending()

	// A publisher that closes its connection waits, as it does at an alarm. All others are ended without delay.
	waitsForClose := c.closedByClient && c.hasPublishesWithoutConfirms()
	hasOrphaned := !waitsForClose && c.mustKeepBlockedMessages()
	if hasOrphaned {
		c.OrphanBlockedMessages()
	}

	done := make(chan struct{})
	go func() {
		c.AwaitBacklog()
		close(done)
	}()
	defer c.CancelWhenStalled(frontend.OrphanTimeout)()
	for c.Context().Err() == nil {
		select {
		case <-done:
			return
		case <-time.After(c.Config.CloseTimeout):
		}

		isStopping := c.Shutdown().Err() != nil
		switch {
		case c.hasPublishesWithoutConfirms() && !isStopping:
		case c.mustKeepBlockedMessages() && !(isStopping && hasOrphaned):
			c.OrphanBlockedMessages()
			hasOrphaned = true
		default:
			c.Cancel()
		}
	}
	c.setCloseDeadline() // a channel may be blocked on output to the client
	<-done
}

// hasPublishesWithoutConfirms reports whether a busy channel has publishes without confirms.
func (c *conn) hasPublishesWithoutConfirms() bool {
	for _, s := range c.slots {
		if s.backlog.Busy() && s.publishingWithoutConfirms.Load() {
			return true
		}
	}
	return false
}

// releaseSession requeues unacknowledged messages and closes the session. When it returns, the writer is the
// connection's only other goroutine.
func (c *conn) releaseSession() {
	defer c.Recover("leave")
	c.Cancel()
	c.AwaitBacklog()
	c.limiters.Wait()
	c.recordIncompleteMessages()
	var channels []*channel
	for _, s := range c.slots {
		if s.ch != nil {
			channels = append(channels, s.ch)
		}
	}
	var code mq.Code
	if m := c.serverClose.Load(); m != nil {
		code = m.ReplyCode
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context()), pauseTimeout)
	defer cancel()
	// Unsent deliveries are also requeued as redeliveries: later messages may have reached other consumers,
	// and only a redelivered message may arrive out of order.
	c.requeueAll(ctx, c.verdictAtClose(code), mq.Requeue, channels...)
	c.CloseSession()
}

// queueFinalMethod queues connection.close or close-ok. The connection's exclusive queues are already
// deleted, so the client can declare them again on a new connection.
func (c *conn) queueFinalMethod() {
	if e := c.DroppedWithoutConfirm(); e != nil && c.closedByClient { // close-ok would hide from the client that publishes were dropped
		c.closedByClient = false
		c.serverClose.CompareAndSwap(nil, &wire.ConnectionClose{ReplyCode: e.Code, ReplyText: e.Error()})
	}
	// The client gets as long to read the queued output as awaitClientClose gives it to close the socket.
	if c.closedByClient {
		c.SetWriteDeadline(time.Now().Add(c.config.LingerTimeout))
		c.out.queueFinal(&wire.ConnectionCloseOk{})
		return
	}
	c.setCloseDeadline()
	if m := c.serverClose.Load(); m != nil {
		c.out.queueFinal(m)
	}
}

// awaitClientClose waits until the client responds to the server's close or disconnects, so that closing the
// socket does not discard written data. A client that requested the close closes its socket first, because
// some clients report an earlier EOF as a broken connection.
func (c *conn) awaitClientClose() {
	if c.closedByClient {
		defer context.AfterFunc(c.Shutdown(), c.CloseSocket)()
		c.ReadFor(c.config.LingerTimeout)
		_, _ = io.Copy(io.Discard, c)
		return
	}
	timeout := min(cmp.Or(c.heartbeat, closeOkTimeoutMax), closeOkTimeoutMax)
	if c.serverClose.Load() == nil {
		timeout = briefCloseTimeout
	}
	c.AwaitCloseResponse(timeout, c.discardUntilCloseOk)
}

// discardUntilCloseOk reads frames until connection.close-ok. It responds to a connection.close that the client
// sent before it received the server's.
func (c *conn) discardUntilCloseOk() {
	for {
		f, err := c.frames.Next()
		if _, ok := errors.AsType[*mq.Error](err); ok {
			c.ReadFor(briefCloseTimeout)
			_, _ = io.Copy(io.Discard, c) // framing is lost; discard until EOF or the deadline
		}
		if err != nil {
			return
		}

		c.recordFrameAfterClose(f)
		switch class, method, ok := wire.MethodID(f.Payload); {
		case !ok || f.Type != wire.FrameMethod || f.Channel != 0 || class != classConnection:
		case method == methodCloseOk:
			return
		case method == methodConnectionClose:
			c.setCloseDeadline()
			_ = c.send(&wire.ConnectionCloseOk{}) // the connection ends even if this fails
			c.Linger()
			return
		}
	}
}
