package amqp

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"warren/amqp/wire"
	"warren/internal/socket"
	"warren/mq"
)

// goneMax is for how long what a client has published may wait for the broker once its
// socket has failed. Until then the connection holds what the client has of other queues.
const goneMax = 30 * time.Second

// pauseMax is how long the end of a connection waits for the deliveries to its consumers to stop.
const pauseMax = 4 * time.Second

// conn is one connection. Its fields belong to the reader goroutine unless
// they say otherwise; serve runs on it.
type conn struct {
	server *Server
	config *Config // the server's when it began
	id     uint64
	log    *slog.Logger
	nc     net.Conn
	in     input
	frames *wire.Reader
	out    *outbox

	// stop ends when the server is to end.
	stop context.Context
	// ctx ends when nothing more of what came is to be carried out. Every call of
	// the session has it.
	ctx      context.Context
	cancel   context.CancelFunc
	slow     sync.WaitGroup // goroutines of slow methods
	limiters sync.WaitGroup // goroutines of channels with a limit

	who     mq.User
	user    string // who's name
	vhost   string
	session Session
	caps    capabilities
	login   mq.Credentials       // how the client authenticated, without the password
	tls     *tls.ConnectionState // nil in the clear
	// properties are the client's, as it sent them.
	properties mq.Table

	frameMax   uint32
	channelMax uint16
	heartbeat  time.Duration

	slots    map[uint16]*slot
	slotsMax int   // how many there may be before those of closed channels go
	lastSlot *slot // of the last frame: most frames are for the same channel
	// gathering is the slot whose settlements wait for more of their kind.
	gathering *slot
	// unanswered is set when the last that came was a publish that has no answer.
	unanswered bool

	closing   atomic.Bool         // nothing more is read; any goroutine
	forced    atomic.Bool         // Serve or the broker asked for it before there was a session
	opening   bool                // connection.open has come
	askedByIt bool                // the client sent connection.close
	lost      bool                // the client is gone: there is nobody to talk to
	toldOf    atomic.Bool         // the client has been sent connection.blocked; any goroutine
	waits     func(reason string) // heldBack, made once
	halts     func(reason string) // the same on the reader's goroutine, which waits too
	running   atomic.Bool         // the writer runs: what is queued is sent; any goroutine

	outsideAdministrator atomic.Bool // see Connection; any goroutine

	// dismissal is our connection.close, once there is one; any goroutine.
	dismissal atomic.Pointer[wire.ConnectionClose]

	sampled  atomic.Bool   // by EachTraffic
	about    Connection    // what does not change once running is set; any goroutine, then
	channels atomic.Int64  // open; any goroutine
	sent     atomic.Uint64 // bytes; any goroutine

	listMu   sync.Mutex          // guards the next two
	listed   map[uint16]*channel // open, by number
	unlisted mq.MessageStats     // of the channels that are closed
}

// capabilities are what the client said in its properties.
type capabilities struct {
	authenticationFailureClose, consumerCancelNotify, connectionBlocked bool
}

func newConn(ctx context.Context, s *Server, config *Config, nc net.Conn) *conn {
	id := s.nextID.Add(1)
	c := &conn{
		server: s, config: config, id: id, nc: nc, out: newOutbox(&s.items), slots: map[uint16]*slot{}, slotsMax: slotsKept,
		log: s.log.With("conn", id, "peer", nc.RemoteAddr().String()),
	}
	c.stop = ctx
	c.ctx, c.cancel = context.WithCancel(context.WithoutCancel(ctx)) // it has a moment to finish
	c.waits, c.halts = c.heldBack, func(reason string) {
		c.beforeWaiting()
		c.heldBack(reason)
	}
	c.in = input{nc: socket.Quick(nc), begin: time.Now(), bytes: &s.count.bytesReceived, kicked: &c.closing, ack: quickAck(plainSocket(nc))}
	c.frames = wire.NewReader(&c.in, config.FirstFrameMax)
	return c
}

// serve speaks AMQP until the connection ends.
func (c *conn) serve() {
	defer c.cancel()
	if !c.handshake() {
		return
	}
	var writing sync.WaitGroup
	w := &writer{out: c.out, nc: c.in.nc, server: c.server, session: c.session, frameMax: c.frameMax, sent: &c.sent}
	if beat := c.heartbeat / 2; beat > 0 {
		p := &pulse{in: &c.in, out: c.out, sent: &c.sent, tick: make(chan struct{}, 1), every: beat, next: time.Now().Add(beat)}
		w.tick = p.tick
		defer c.server.wheel.Remove(c.server.wheel.Add(p.next, p.look))
	}
	writing.Go(func() {
		defer c.recovered("writer")
		if w.run() {
			return
		}
		select { // the reader finds out, unless it waits for the broker
		case <-c.ctx.Done():
		case <-time.After(goneMax):
			c.cancel()
		}
	})
	c.about = c.describe()
	c.noteTags(&c.who)
	c.running.Store(true)
	if c.forced.Load() { // while nobody could be told
		c.fail(errShutdown, 0, 0)
	} else if why := c.server.away.Load(); why != nil {
		c.fail(why, 0, 0)
	}
	c.read()
	c.finish()
	c.leave()
	c.sayLast()
	c.out.finish()
	defer context.AfterFunc(c.stop, c.hurry)()
	writing.Wait()
	if !c.lost {
		c.lastWords()
	}
	c.log.Info("connection closed", "user", c.user, "vhost", c.vhost)
}

// errShutdown is what a connection hears that is in the way of a stop.
var errShutdown = mq.Errorf(mq.ConnectionForced, "broker forced connection closure with reason 'shutdown'")

// read handles frames until the connection is to end.
func (c *conn) read() {
	defer c.recovered("reader")
	for !c.closing.Load() {
		if !c.frames.Ready() {
			c.in.buffer.Store(int64(c.frames.Size()))
			c.beforeWaiting()
		}
		f, err := c.frames.Next()
		if err != nil {
			c.readFailed(err)
			return
		}
		if c.out.crowded() {
			c.beforeWaiting()
			c.out.waitRoom()
		}
		if f.Channel == 0 {
			c.controlFrame(f)
		} else {
			c.channelFrame(f)
		}
	}
}

// beforeWaiting hands on all that was gathered from the frames so far.
func (c *conn) beforeWaiting() {
	c.settleGathered()
	c.session.Flush()
	if c.unanswered {
		c.unanswered = false
		c.in.acknowledge()
	}
}

func (c *conn) settleGathered() {
	if s := c.gathering; s != nil {
		c.gathering = nil
		if err := s.flushSettlements(); err != nil {
			s.fail(err)
		}
	}
}

// controlFrame handles a frame on channel 0 of a running connection.
func (c *conn) controlFrame(f wire.Frame) {
	if f.Type == wire.FrameHeartbeat {
		return // that it came is all that it says
	}
	c.settleGathered()
	class, method, _ := wire.MethodID(f.Payload)
	if f.Type != wire.FrameMethod {
		c.fail(mq.Errorf(mq.UnexpectedFrame, "type %d on channel 0", f.Type), 0, 0)
		return
	}
	m, err := wire.ParseMethod(f.Payload)
	if err != nil {
		c.fail(c.show(err, wire.MethodName(class, method)), class, method)
		return
	}
	switch m := m.(type) {
	case *wire.ConnectionClose:
		c.log.Debug("client closes the connection", "code", uint16(m.ReplyCode), "text", m.ReplyText)
		c.askedByIt = true
		c.closing.Store(true)
	case *wire.ConnectionUpdateSecret:
		if err := c.renew(m.NewSecret); err != nil {
			c.fail(err, class, method)
			return
		}
		c.log.Info("secret updated", "user", c.user, "reason", m.Reason)
		c.out.method(0, &wire.ConnectionUpdateSecretOk{})
	case *wire.ConnectionCloseOk:
		if c.closing.Load() { // the answer to our close came before the reader was stopped for it
			c.lost = true
			return
		}
		c.fail(unexpected("running"), class, method)
	default:
		c.fail(unexpected("running"), class, method)
	}
}

// readFailed says why nothing more is read.
func (c *conn) readFailed(err error) {
	var fault *mq.Error
	switch {
	case errors.As(err, &fault):
		c.dismiss(fault, 0, 0)
	case errors.Is(err, errKicked):
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.log.Warn("missed heartbeats from client", "timeout", c.heartbeat)
		c.end()
	case errors.Is(err, io.EOF), errors.Is(err, net.ErrClosed):
		c.log.Warn("client unexpectedly closed TCP connection", "user", c.user)
		c.end()
	default:
		c.log.Warn("read", "err", err, "user", c.user)
		c.end()
	}
}

// end ends the connection without a word to the client.
func (c *conn) end() {
	c.lost = true
	c.closing.Store(true)
}

// fail closes the connection with an error, and drops what channels have put off.
// Any goroutine may call it; the first error counts.
func (c *conn) fail(e *mq.Error, class, method uint16) {
	c.dismiss(e, class, method)
	c.cancel()
}

// dismiss is fail for what is no fault of any channel: see finish.
func (c *conn) dismiss(e *mq.Error, class, method uint16) {
	m := wire.ConnectionClose{ReplyCode: e.Code, ReplyText: e.Error(), ClassID: class, MethodID: method}
	if c.closing.Load() || !c.dismissal.CompareAndSwap(nil, &m) {
		return
	}
	c.closing.Store(true)
	c.server.count.connectionErrors.Add(1)
	level := slog.LevelWarn
	if e.Code == mq.ConnectionForced {
		level = slog.LevelInfo
	}
	c.log.Log(c.ctx, level, "closing connection", "err", e.Error(), "class", class, "method", method, "user", c.user, c.blame(e, wire.MethodName(class, method)))
	c.out.hush()
	time.AfterFunc(c.config.CloseTimeout, c.cancel) // the reader may wait for the broker too
	c.in.kick()
	c.hurry()
}

// hurry has a client that does not read hold the connection for CloseTimeout at most.
func (c *conn) hurry() { _ = c.nc.SetWriteDeadline(time.Now().Add(c.config.CloseTimeout)) }

// force closes the connection because the broker or the server wants it gone.
func (c *conn) force(e *mq.Error) {
	if c.running.Load() {
		c.dismiss(e, 0, 0)
		return
	}
	c.forced.Store(true)
	if c.running.Load() { // the handshake ended just now
		c.dismiss(e, 0, 0)
		return
	}
	c.cancel()
	c.in.kick()
}

// finish has busy channels carry out what came before the end, for CloseTimeout
// at most: who publishes without confirms hears of nothing but the end.
func (c *conn) finish() {
	defer c.recovered("finish")
	if c.ctx.Err() != nil {
		return
	}
	c.beforeWaiting()
	defer time.AfterFunc(c.config.CloseTimeout, func() {
		c.cancel()
		c.hurry() // a channel may wait for the client
	}).Stop()
	c.slow.Wait()
}

// leave ends what the connection had in the broker. When it returns, no
// goroutine but the writer is left.
func (c *conn) leave() {
	defer c.recovered("leave")
	c.cancel()
	c.slow.Wait()
	c.limiters.Wait()
	var channels []*channel
	for _, s := range c.slots {
		if s.ch != nil {
			channels = append(channels, s.ch)
		}
	}
	var code mq.Code
	if m := c.dismissal.Load(); m != nil {
		code = m.ReplyCode
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.ctx), pauseMax)
	defer cancel()
	// Later messages may have reached other consumers, and only a redelivery may come out of order.
	c.returnAll(ctx, c.verdictAtClose(code), mq.Requeue, channels...)
	for _, ch := range channels {
		c.server.count.closed(ch)
	}
	if err := c.session.Close(); err != nil {
		c.log.Warn("close session", "err", err)
	}
}

// sayLast tells the client that its connection has ended. Its exclusive queues
// are gone by then: it may declare them again on the next one.
func (c *conn) sayLast() {
	// What is queued has as long to go out as the last words have.
	if c.askedByIt {
		_ = c.nc.SetWriteDeadline(time.Now().Add(c.config.LingerTimeout))
		c.out.last(&wire.ConnectionCloseOk{})
		return
	}
	c.hurry()
	if m := c.dismissal.Load(); m != nil {
		c.out.last(m)
	}
}

// lastWords waits until the client has answered our close or has gone, so that
// the end of the socket does not overtake what was written to it. A client that
// asked for the end closes its socket itself: some take an end that comes first
// for a broken connection.
func (c *conn) lastWords() {
	c.in.deaf = true
	if c.askedByIt {
		defer context.AfterFunc(c.stop, func() { c.nc.Close() })()
		c.in.until = time.Now().Add(c.config.LingerTimeout)
		_, _ = io.Copy(io.Discard, &c.in)
		return
	}
	c.in.until = time.Now().Add(c.config.CloseTimeout)
	for {
		f, err := c.frames.Next()
		var fault *mq.Error
		switch {
		case errors.As(err, &fault):
			_, _ = io.Copy(io.Discard, &c.in) // no frames any more, until the end or the deadline
			return
		case err != nil:
			return
		}
		if class, method, ok := wire.MethodID(f.Payload); f.Type == wire.FrameMethod && f.Channel == 0 && ok && class == classConnection && method == methodCloseOk {
			return
		}
	}
}

// recovered keeps a panic inside the connection. Deferred by each of its
// goroutines.
func (c *conn) recovered(where string) {
	v := recover()
	if v == nil {
		return
	}
	c.server.count.crashes.Add(1)
	c.log.Error("panic in connection", "where", where, "panic", fmt.Sprint(v), "stack", string(debug.Stack()))
	c.fail(errInternal, 0, 0)
}

// errInternal is all that a client hears of an error that is not for it.
var errInternal = mq.Errorf(mq.InternalError, "internal error, see the broker's log")

// show turns any error into what the client may see. doing names the method.
func (c *conn) show(err error, doing string) *mq.Error {
	var e *mq.Error
	switch {
	case errors.As(err, &e):
		return e
	case errors.Is(err, context.DeadlineExceeded):
		c.log.Warn("method timed out", "method", doing, "after", c.config.SlowTimeout)
		return &mq.Error{
			Code: mq.InternalError, ChannelOnly: true,
			Text: fmt.Sprintf("operation %s did not complete within %v", doing, c.config.SlowTimeout),
		}
	}
	c.log.Error("unexpected error", "method", doing, "err", err)
	return &mq.Error{Code: mq.InternalError, ChannelOnly: true, Text: "operation " + doing + " failed, see the broker's log"}
}
