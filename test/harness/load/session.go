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
func (s *Session) String() string { return fmt.Sprintf("%s@%d#%d", s.name, s.node, s.sessionNumber) }

// clientName returns the name that is shared by all sessions of the client.
func (s *Session) clientName() string { return fmt.Sprintf("%s@%d", s.name, s.node) }

// runClient calls runSession with a new session, and reconnects whenever it returns, until ctx is done.
func (w *Workload) runClient(ctx context.Context, name string, node int, runSession func(*Session) error) {
	for count := 0; ctx.Err() == nil; count++ {
		s := &Session{w: w, name: name, sessionNumber: count, node: node}
		if err := s.connect(); err == nil {
			if err := runSession(s); err != nil && s.isOpen() {
				w.t.Logf("%s %s: %v", FormatTime(time.Now()), s, err)
			}
		}
		s.Close()
		Pause(ctx, redialPause)
	}
}

func (s *Session) connect() error {
	conn, err := amqp091.DialConfig(s.w.urls[s.node-1], amqp091.Config{
		Heartbeat: s.w.Heartbeat, Dial: amqp091.DefaultDial(DialTimeout), Properties: amqp091.Table{"connection_name": s.String()},
	})
	if err != nil {
		return err
	}
	s.conn, s.openedAt = conn, time.Now()
	closed := conn.NotifyClose(make(chan *amqp091.Error, 1))
	go func() {
		if err := <-closed; err != nil {
			s.checkClose("connection", err)
		}
	}()
	if s.Channel, err = conn.Channel(); err != nil {
		return err
	}
	chClosed := s.Channel.NotifyClose(make(chan *amqp091.Error, 1))
	go func() {
		if err := <-chClosed; err != nil && !conn.IsClosed() {
			Pause(context.Background(), redialPause) // the connection may be about to end
			if !conn.IsClosed() {
				s.checkClose("channel", err)
			}
		}
	}()
	return nil
}

// checkClose records a violation if no fault explains the unexpected close of a connection or channel.
func (s *Session) checkClose(kind string, err *amqp091.Error) {
	if s.closing.Load() {
		return
	}
	from, now := s.recentWindow()
	if !s.w.rules.MayClose(s.node, kind, err, from, now) {
		s.w.AddViolation("connections and channels to a live node stay open", "%s of %v (%s): %v", kind, s, s.w.rules.Describe(s.node, from, now), err)
	}
}

// recentWindow returns the interval in which a fault could still affect the session.
func (s *Session) recentWindow() (from, now time.Time) {
	now = time.Now()
	if from = now.Add(-faultWindow); s.openedAt.After(from) {
		from = s.openedAt
	}
	return from, now
}

// serviceGuaranteed reports whether the node had to serve the session throughout recentWindow. A node that
// was partitioned may lose its exclusive queues.
func (s *Session) serviceGuaranteed() bool {
	from, now := s.recentWindow()
	return s.w.rules.Serves(s.node, from, now)
}

func (s *Session) isOpen() bool { return s.Channel != nil && !s.Channel.IsClosed() }

// Close closes the connection if it is still open.
func (s *Session) Close() {
	s.closing.Store(true)
	if s.conn != nil {
		_ = s.conn.CloseDeadline(time.Now().Add(closeTimeout)) // it may already be closed
	}
}

// watchCancels records a violation if the node cancels the consumer without cause.
func (s *Session) watchCancels(cancels <-chan string) {
	for tag := range cancels {
		if !s.closing.Load() && s.serviceGuaranteed() {
			s.w.AddViolation("consumers stay active", "consumer %s of %v was cancelled", tag, s)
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
