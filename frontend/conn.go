package frontend

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"warren/frontend/spool"
	"warren/internal/budget"
	"warren/internal/progress"
	"warren/mq"
)

// Client is the protocol's handler of a connection after the handshake. Any goroutine may call it.
type Client interface {
	// Close asks the protocol to send the reason and end the connection. It is called for a drain, a
	// shutdown, an operator's command, a deleted user or a panic, and is followed by
	// Conn.InterruptWithTimeout. It must not block.
	Close(reason *mq.Error)
	// Buffers returns the bytes that the connection has allocated for reading and writing, and the
	// bytes of the messages that wait for the socket.
	Buffers() (allocated, pending int)
}

// Conn is the protocol-independent state of one client connection. The goroutine that runs
// Protocol.Serve does the handshake and all reads. Any goroutine may call the other methods.
type Conn struct {
	Config *Config      // the Server's configuration when the connection was accepted
	Log    *slog.Logger // names the client; it does not change after Open

	server      *Server
	protocol    string    // Protocol.Name
	counters    *counters // the Server's counters for the protocol's logins and channels
	shutdownCtx context.Context
	ctx         context.Context
	cancel      context.CancelFunc
	stallTimers atomic.Pointer[stallTimer] // nil before CancelWhenStalled

	next func() // see Continue
	end  func() // closes the connection after its last step

	nc        net.Conn // the connection that the listener returned
	in        input
	out       output
	bytesSent atomic.Uint64

	publishAccount *budget.Account
	reservations   reservations
	backlog        backlog
	txMemory       txMemory

	place        *place // nil unless the connection was admitted as a provisional one
	departure    departure
	orphans      atomic.Pointer[orphans] // nil until the first message is to become one
	keptMessages atomic.Int32            // see keepForMessage
	onAlarm      AlarmWaiter             // awaitAlarmWhilePresent, allocated once

	foundNoOrphanSpace bool // when it was accepted; see Server.hasRoomForOrphans

	// The handshake sets these. They do not change after Start.
	info        ConnectionInfo
	clientName  string         // see NameClient
	credentials mq.Credentials // without the password
	user        *mq.User       // nil before a successful login
	lastRefusal *mq.Error      // the last error that Refuse reported
	session     BrokerSession

	leaveLine func()          // nil unless the connection has its turn; see awaitTurn
	presented *mq.Credentials // with the password; kept only until Open

	closeSessionOnce sync.Once
	isExternalAdmin  atomic.Bool // see ConnectionInfo.OutsideAdministrator
	sampled          atomic.Bool // EachTraffic has sampled the connection

	blockMu         sync.Mutex  // orders the changes of blocked with their notifications
	blocked         atomic.Bool // blockedByAlarm, or holdCount > 0
	blockedByAlarm  atomic.Bool
	blockReason     string                   // the last one given to MarkBlocked; guarded by blockMu
	blockedMessages int                      // see keepBlocked; guarded by blockMu
	holdCount       int                      // see BeginHold; guarded by blockMu
	failure         atomic.Pointer[Failure]  // see NoteFailure
	firstDropReason atomic.Pointer[mq.Error] // see Dropped
	onBlocked       func(reason string)      // MarkBlocked, allocated once

	mu                 sync.Mutex // guards the fields below, and the consumers of each Channel
	client             Client     // set once, by Start
	earlyCloseReason   *mq.Error  // why the connection was closed before Start
	channels           map[uint16]*Channel
	closedChannelStats mq.MessageStats // the summed counters of closed channels
}

func newConn(shutdown context.Context, s *Server, config *Config, nc net.Conn, protocol string, deadline time.Time) *Conn {
	c := &Conn{Config: config, server: s, protocol: protocol, counters: &s.counters, shutdownCtx: shutdown, nc: nc}
	c.info.ID = s.nextID.Add(1)
	c.recordAddresses()
	c.updateLogger()
	c.ctx, c.cancel = context.WithCancel(progress.WithListener(context.WithoutCancel(shutdown), c.restartStallTimers))
	var found bool
	if c.out.spoolConn, found = findLayer[*spool.Conn](nc); !found {
		c.out.spoolConn = config.Spool.Wrap(nc)
		nc = c.out.spoolConn
	}
	c.in = input{nc: nc, createdAt: time.Now(), deadline: deadline, quickAck: quickAck(rawSocket(nc))}
	c.onBlocked, c.publishAccount = c.MarkBlocked, config.Budget.Account(budget.Publishes)
	c.onAlarm, c.foundNoOrphanSpace = c.awaitAlarmWhilePresent, !s.hasRoomForOrphans()
	c.backlog.memory.Account, c.backlog.changed.L = config.Budget.Account(budget.Backlogs), &c.backlog.mu
	c.SetWriteDeadline(deadline)
	return c
}

// Start ends the handshake, clears its deadline and registers the connection. It must follow a successful
// Open. If the connection was closed during the handshake, Start calls client.Close.
func (c *Conn) Start(client Client, d Details) {
	c.endTurn()
	c.in.deadline = time.Time{}
	c.SetWriteDeadline(time.Time{})
	c.recordDetails(d)
	c.mu.Lock()
	c.client = client
	c.observeLocked(Activity{Kind: ConnectionOpened})
	for number := range c.channels { // a protocol may open its channel during the handshake
		c.observeLocked(Activity{Kind: ChannelOpened, Channel: number})
	}
	reason := c.earlyCloseReason
	if reason != nil {
		c.in.interrupted.Store(false) // so that the client gets the reason
	}
	c.mu.Unlock()
	c.server.register(c)
	if reason == nil {
		reason = c.server.drainReason.Load()
	}
	if reason != nil {
		c.forceClose(reason)
		c.cancel()
	}
}

// Continue replaces the reader's goroutine. The protocol calls it just before Protocol.Serve returns, and next then
// takes the place of Serve. A goroutine keeps most of the stack that its deepest call needed, so a connection that
// is about to be idle takes less memory on a new one.
func (c *Conn) Continue(next func()) { c.next = next }

// run runs one step of the protocol, and then starts the next or ends the connection.
func (c *Conn) run(step func()) {
	defer c.endStep()
	defer c.Recover("connection")
	step()
}

func (c *Conn) endStep() {
	next := c.next
	if c.next = nil; next != nil {
		go c.run(next)
	} else {
		c.end()
	}
}

// Context returns the context for all requests to the broker. After a login it names the user for the audit
// trail. It ends up to CloseTimeout after Shutdown, so that requests in progress can finish.
func (c *Conn) Context() context.Context { return c.ctx }

// Cancel ends Context.
func (c *Conn) Cancel() { c.cancel() }

// Shutdown returns a context that is cancelled when the connection's listener stops.
func (c *Conn) Shutdown() context.Context { return c.shutdownCtx }

// ServerStopping reports whether the connection's listener has stopped, or the Server is draining.
func (c *Conn) ServerStopping() bool { return c.shutdownCtx.Err() != nil || c.server.Draining() }

// TLS returns the state of TLS, or nil for a connection without it.
func (c *Conn) TLS() *tls.ConnectionState { return c.info.TLS }

// keysLostTimeout is how long a connection may take to close if its client must stop working at once.
const keysLostTimeout = time.Second

// forceClose closes the connection on behalf of the broker, the Server or an operator.
func (c *Conn) forceClose(reason *mq.Error) {
	if reason.Cause == mq.KeysLost {
		time.AfterFunc(keysLostTimeout, c.CloseSocket)
	}
	c.mu.Lock()
	client := c.client
	if client == nil {
		c.earlyCloseReason = reason
		c.cancel()
		c.Interrupt()
	}
	c.mu.Unlock()
	if client != nil && !c.Closing() {
		if c.ServerStopping() {
			c.session.MarkInterrupted()
		}
		client.Close(reason)
		c.InterruptWithTimeout()
	} else if c.keepsMessages() { // nothing else limits this close
		time.AfterFunc(c.Config.CloseTimeout, c.cancel)
	}
}

// InterruptWithTimeout calls Interrupt and limits the rest of the close: requests to the broker fail after
// CloseTimeout, and writes fail when they have blocked for that long in total.
func (c *Conn) InterruptWithTimeout() {
	time.AfterFunc(c.Config.CloseTimeout, c.cancel)
	c.setWriteDeadline(time.Now().Add(c.Config.CloseTimeout), true)
	c.Interrupt()
}

// CloseSession closes the session and its channels; see BrokerSession.Close. A protocol calls it
// before its last frame, so that a client that reconnects finds its exclusive queues deleted.
func (c *Conn) CloseSession() {
	if c.session == nil {
		return
	}
	c.closeSessionOnce.Do(func() {
		channels, _ := c.listChannels()
		for _, ch := range channels {
			ch.RecordTransactionsDiscarded(c.Failure())
			ch.markClosed()
		}
		c.mu.Lock()
		c.observeLocked(Activity{Kind: ConnectionClosed})
		c.mu.Unlock()
		if err := c.session.Close(); err != nil {
			c.Log.Warn("failed to close the client session", "err", err)
		}
	})
}

// release frees everything that the connection holds after Protocol.Serve has returned.
func (c *Conn) release() {
	if c.client != nil {
		defer c.Log.Info("connection closed")
		defer c.server.unregister(c)
	}
	defer c.out.spoolConn.Memory.ReleaseAll()
	defer c.Recover("close")
	c.cancel()
	c.endTurn()
	c.endReadAhead()
	c.stopHeartbeats()
	c.stopStallTimers()
	c.releaseAllInput()
	c.CloseSession()
}

// errInternal is the error that the client receives after a panic.
var errInternal = mq.Errorf(mq.InternalError, "internal error, see the broker's log")

// Recover confines a panic to the connection, and closes it. Each goroutine that a protocol
// starts must defer it.
func (c *Conn) Recover(goroutine string) {
	v := recover()
	if v == nil {
		return
	}
	c.server.counters.crashes.Add(1)
	c.Log.Error("panic in connection", "goroutine", goroutine, "panic", fmt.Sprint(v), "stack", string(debug.Stack()))
	c.forceClose(errInternal)
	c.cancel()
}

// ClientError converts any error of an action to one that the client may see. It logs the
// details that it withholds.
func (c *Conn) ClientError(err error, action string) *mq.Error {
	if e, ok := errors.AsType[*mq.Error](err); ok {
		return e
	}
	if errors.Is(err, context.DeadlineExceeded) {
		c.Log.Warn("method timed out", "method", action, "after", c.Config.SlowTimeout)
		return &mq.Error{
			Code: mq.InternalError, ChannelOnly: true,
			Text: fmt.Sprintf("operation %s did not complete within %v", action, c.Config.SlowTimeout),
		}
	}
	c.Log.Error("unexpected error", "method", action, "err", err)
	return &mq.Error{Code: mq.InternalError, ChannelOnly: true, Text: "operation " + action + " failed, see the broker's log"}
}

// ReportError logs, counts and audits the error that ends a connection after Start.
func (c *Conn) ReportError(e *mq.Error, action string, attrs ...any) {
	c.NoteFailure(e, action)
	c.server.counters.connectionErrors.Add(1)
	level := slog.LevelWarn
	if e.Code == mq.ConnectionForced {
		level = slog.LevelInfo
	}
	attrs = append([]any{"err", e.Error()}, attrs...)
	c.Log.Log(c.ctx, level, "closing connection", append(attrs, c.Audit(e, action))...)
}

// VerdictAtClose returns the verdict for the unacknowledged deliveries of a closing channel. code is the
// error code that the broker sent, or 0 if it sent none. Only the client's own failure counts as a failed
// delivery; a shutdown, a drain, an operator's command or an error of the broker does not.
func (c *Conn) VerdictAtClose(code mq.Code) mq.Verdict {
	if code == mq.ConnectionForced || code == mq.InternalError || c.ServerStopping() {
		return mq.Requeue
	}
	return mq.Fail
}
