package load

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

const (
	// DialTimeout covers the whole handshake.
	DialTimeout  = 8 * time.Second
	redialPause  = 100 * time.Millisecond
	closeTimeout = 2 * time.Second // for a graceful close
	// faultWindow is how long after a fault a connection or channel may still be closed because of it. It
	// must exceed the 15 s after which a node without a majority refuses a request.
	faultWindow = 20 * time.Second
)

// Session is one connection and channel of a client that reconnects whenever they close.
type Session struct {
	Channel *amqp091.Channel

	w             *Workload
	name          string // client name without the node and session number
	sessionNumber int
	node          int
	conn          *amqp091.Connection
	openedAt      time.Time
	closing       atomic.Bool
}

// String returns the client name, node and session number.
func (g *Session) String() string { return fmt.Sprintf("%s@%d#%d", g.name, g.node, g.sessionNumber) }

// clientName returns the name that is shared by all sessions of the client.
func (g *Session) clientName() string { return fmt.Sprintf("%s@%d", g.name, g.node) }

// runClient calls runSession with a new session, and reconnects whenever it returns, until ctx is done.
func (w *Workload) runClient(ctx context.Context, name string, node int, runSession func(*Session) error) {
	for count := 0; ctx.Err() == nil; count++ {
		g := &Session{w: w, name: name, sessionNumber: count, node: node}
		if err := g.connect(); err == nil {
			if err := runSession(g); err != nil && g.isOpen() {
				w.t.Logf("%s %s: %v", FormatTime(time.Now()), g, err)
			}
		}
		g.Close()
		Pause(ctx, redialPause)
	}
}

func (g *Session) connect() error {
	conn, err := amqp091.DialConfig(g.w.urls[g.node-1], amqp091.Config{
		Heartbeat: g.w.Heartbeat, Dial: amqp091.DefaultDial(DialTimeout), Properties: amqp091.Table{"connection_name": g.String()},
	})
	if err != nil {
		return err
	}
	g.conn, g.openedAt = conn, time.Now()
	closed := conn.NotifyClose(make(chan *amqp091.Error, 1))
	go func() {
		if err := <-closed; err != nil {
			g.checkClose("connection", err)
		}
	}()
	if g.Channel, err = conn.Channel(); err != nil {
		return err
	}
	chClosed := g.Channel.NotifyClose(make(chan *amqp091.Error, 1))
	go func() {
		if err := <-chClosed; err != nil && !conn.IsClosed() {
			Pause(context.Background(), redialPause) // the connection may be about to end
			if !conn.IsClosed() {
				g.checkClose("channel", err)
			}
		}
	}()
	return nil
}

// checkClose records a violation if no fault explains the unexpected close of a connection or channel.
func (g *Session) checkClose(kind string, err *amqp091.Error) {
	if g.closing.Load() {
		return
	}
	from, now := g.recentWindow()
	if !g.w.rules.MayClose(g.node, kind, err, from, now) {
		g.w.AddViolation("clients of a live node are not closed", "%s of %v (%s): %v", kind, g, g.w.rules.Describe(g.node, from, now), err)
	}
}

// recentWindow returns the interval in which a fault could still affect the session.
func (g *Session) recentWindow() (from, now time.Time) {
	now = time.Now()
	if from = now.Add(-faultWindow); g.openedAt.After(from) {
		from = g.openedAt
	}
	return from, now
}

// serviceGuaranteed reports whether the node had to serve the session throughout recentWindow. A node that
// was partitioned may lose its exclusive queues.
func (g *Session) serviceGuaranteed() bool {
	from, now := g.recentWindow()
	return g.w.rules.Serves(g.node, from, now)
}

func (g *Session) isOpen() bool { return g.Channel != nil && !g.Channel.IsClosed() }

// Close closes the connection if it is still open.
func (g *Session) Close() {
	g.closing.Store(true)
	if g.conn != nil {
		_ = g.conn.CloseDeadline(time.Now().Add(closeTimeout)) // it may already be closed
	}
}

// watchCancels records a violation if the node cancels the consumer without cause.
func (g *Session) watchCancels(cancels <-chan string) {
	for tag := range cancels {
		if !g.closing.Load() && g.serviceGuaranteed() {
			g.w.AddViolation("consumers stay active", "consumer %s of %v was cancelled", tag, g)
		}
	}
}

// replyCode returns the reply code of an AMQP error, or 0 for other errors.
func replyCode(err error) int {
	var e *amqp091.Error
	if errors.As(err, &e) {
		return e.Code
	}
	return 0
}
