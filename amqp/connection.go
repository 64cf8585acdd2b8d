package amqp

import (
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

// orphanedPublishTimeout is for how long what a client has published may wait for the broker once its
// socket has failed. Until then the connection holds what the client has of other queues.
const orphanedPublishTimeout = 30 * time.Second

// pauseTimeout is how long the end of a connection waits for the deliveries to its consumers to stop.
const pauseTimeout = 4 * time.Second

// conn is one connection. Its fields belong to the reader goroutine unless
// they say otherwise; serve runs on it.
type conn struct {
	*frontend.Conn
	protocol *Protocol
	config   Config
	session  frontend.Session
	frames   *wire.Reader
	out      *writeQueue

	asyncMethods sync.WaitGroup // goroutines of slow methods
	limiters     sync.WaitGroup // goroutines of channels with a limit

	caps capabilities
	// properties are the client's, as it sent them.
	properties mq.Table

	frameMax   uint32
	channelMax uint16
	heartbeat  time.Duration

	slots    map[uint16]*slot
	slotsMax int   // how many there may be before those of closed channels go
	lastSlot *slot // of the last frame: most frames are for the same channel
	// batchingSlot is the slot whose settlements wait for more of their kind.
	batchingSlot *slot
	// needsQuickAck is set when the last that came was a publish that has no answer.
	needsQuickAck bool

	openReceived   bool                // connection.open has come
	closedByClient bool                // the client sent connection.close
	disconnected   bool                // the client is gone
	onPublishWait  func(reason string) // mq.Publish.Waits for the reader's goroutine, allocated once

	readBuffer atomic.Int64 // the size of frames when the reader last waited; any goroutine
	// serverClose is our connection.close, once there is one; any goroutine.
	serverClose atomic.Pointer[wire.ConnectionClose]
}

// capabilities are what the client said in its properties.
type capabilities struct {
	authenticationFailureClose, consumerCancelNotify, connectionBlocked, links bool
}

func newConn(p *Protocol, base *frontend.Conn) *conn {
	c := &conn{Conn: base, protocol: p, config: p.config().withDefaults(), out: newWriteQueue(&p.items, base.OutputMemory()), slots: map[uint16]*slot{}, slotsMax: slotsKept}
	c.onPublishWait = func(reason string) {
		c.flushPending()
		c.Blocked(reason)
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
	w := newWriter(c)
	// Two intervals of silence end the connection (§4.2.7).
	w.tick = c.StartHeartbeats(frontend.Heartbeats{Interval: c.heartbeat / 2, Timeout: 2 * c.heartbeat, Stalled: c.out.readerBlocked.Load})
	var writing sync.WaitGroup
	writing.Go(func() {
		defer c.Recover("writer")
		if w.run() {
			return
		}
		select { // the reader finds out, unless it waits for the broker
		case <-c.Context().Done():
		case <-time.After(orphanedPublishTimeout):
			c.Cancel()
		}
	})
	c.readLoop()
	c.drainChannels()
	c.releaseSession()
	c.queueFinalMethod()
	c.out.finish()
	defer context.AfterFunc(c.Shutdown(), c.setCloseDeadline)()
	writing.Wait()
	if !c.disconnected {
		c.awaitClientClose()
	}
}

// readLoop handles frames until the connection is to end.
func (c *conn) readLoop() {
	defer c.Recover("reader")
	for !c.Closing() {
		if !c.frames.Ready() {
			c.readBuffer.Store(int64(c.frames.Size()))
			c.flushPending()
		}
		f, err := c.frames.Next()
		if err != nil {
			c.handleReadError(err)
			return
		}
		if c.out.isFull() {
			c.flushPending()
			c.out.waitNotFull()
		}
		if f.Channel == 0 {
			c.handleControlFrame(f)
		} else {
			c.dispatchFrame(f)
		}
	}
}

// flushIfReader hands on all that was gathered from the frames so far.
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
		return // that it came is all that it says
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
		if c.Closing() { // the answer to our close came before the reader was stopped for it
			c.disconnected = true
			return
		}
		c.fail(unexpectedMethodError("running"), class, method)
	default:
		c.fail(unexpectedMethodError("running"), class, method)
	}
}

// handleReadError says why nothing more is read.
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
		c.Log.Warn("client unexpectedly closed TCP connection", "user", c.User())
		c.disconnect()
	default:
		c.Log.Warn("failed to read from the client connection", "err", err, "user", c.User())
		c.disconnect()
	}
}

// disconnect ends the connection without a word to the client.
func (c *conn) disconnect() {
	c.disconnected = true
	c.Interrupt()
}

// fail closes the connection with an error, and drops what channels have put off.
// Any goroutine may call it; the first error counts.
func (c *conn) fail(e *mq.Error, class, method uint16) {
	c.closeWithError(e, class, method)
	c.Cancel()
}

// closeWithError is fail for what is no fault of any channel: see finish.
func (c *conn) closeWithError(e *mq.Error, class, method uint16) {
	m := wire.ConnectionClose{ReplyCode: e.Code, ReplyText: e.Error(), ClassID: class, MethodID: method}
	if c.Closing() || !c.serverClose.CompareAndSwap(nil, &m) {
		c.Interrupt() // the first caller may still be logging
		return
	}
	c.ReportError(e, wire.MethodName(class, method), "class", class, "method", method)
	c.out.beginClosing()
	c.Dismiss()
}

// setCloseDeadline has a client that does not read hold the connection for CloseTimeout at most.
func (c *conn) setCloseDeadline() { c.SetWriteDeadline(time.Now().Add(c.Config.CloseTimeout)) }

// Close implements frontend.Client.
func (c *conn) Close(reason *mq.Error) { c.closeWithError(reason, 0, 0) }

// drainChannels has busy channels carry out what came before the end, for CloseTimeout
// at most. Publishes without confirms get orphanedPublishTimeout, because their client cannot repeat them.
func (c *conn) drainChannels() {
	defer c.Recover("finish")
	if c.Context().Err() != nil {
		return
	}
	c.flushPending()
	done := make(chan struct{})
	go func() {
		c.asyncMethods.Wait()
		close(done)
	}()
	for deadline := time.Now().Add(orphanedPublishTimeout); c.Context().Err() == nil; {
		select {
		case <-done:
			return
		case <-time.After(c.Config.CloseTimeout):
		}
		if !c.isPublishing() || c.Shutdown().Err() != nil || !time.Now().Before(deadline) {
			c.Cancel()
		}
	}
	c.setCloseDeadline() // a channel may wait for the client
	<-done
}

// isPublishing reports whether a busy channel has publishes without confirms.
func (c *conn) isPublishing() bool {
	for _, s := range c.slots {
		if s.publishing.Load() {
			return true
		}
	}
	return false
}

// releaseSession ends what the connection had in the broker. When it returns, no
// goroutine but the writer is left.
func (c *conn) releaseSession() {
	defer c.Recover("leave")
	c.Cancel()
	c.asyncMethods.Wait()
	c.limiters.Wait()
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
	// Later messages may have reached other consumers, and only a redelivery may come out of order.
	c.requeueAll(ctx, c.verdictAtClose(code), mq.Requeue, channels...)
	c.CloseSession()
}

// queueFinalMethod tells the client that its connection has ended. Its exclusive queues
// are gone by then: it may declare them again on the next one.
func (c *conn) queueFinalMethod() {
	if e := c.Dropped(); e != nil && c.closedByClient { // close-ok would hide the loss
		c.closedByClient = false
		c.serverClose.CompareAndSwap(nil, &wire.ConnectionClose{ReplyCode: e.Code, ReplyText: e.Error()})
	}
	// What is queued has as long to go out as the last words have.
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

// awaitClientClose waits until the client has answered our close or has gone, so that
// the end of the socket does not overtake what was written to it. A client that
// asked for the end closes its socket itself: some take an end that comes first
// for a broken connection.
func (c *conn) awaitClientClose() {
	if c.closedByClient {
		defer context.AfterFunc(c.Shutdown(), c.CloseSocket)()
		c.ReadFor(c.config.LingerTimeout)
		_, _ = io.Copy(io.Discard, c)
		return
	}
	c.ReadFor(c.Config.CloseTimeout)
	for {
		f, err := c.frames.Next()
		var fault *mq.Error
		switch {
		case errors.As(err, &fault):
			_, _ = io.Copy(io.Discard, c) // no frames any more, until the end or the deadline
			return
		case err != nil:
			return
		}
		if class, method, ok := wire.MethodID(f.Payload); f.Type == wire.FrameMethod && f.Channel == 0 && ok && class == classConnection && method == methodCloseOk {
			return
		}
	}
}
