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
	// DialTimeout is for a whole handshake.
	DialTimeout  = 8 * time.Second
	redialPause  = 100 * time.Millisecond
	closeTimeout = 2 * time.Second // for closing a connection in order
	// faultWindow is how long after a fault it may still end a connection or channel:
	// what was asked in a minority is refused 15 s later.
	faultWindow = 20 * time.Second
)

// Guest is one connection with one channel of a client that comes back whenever
// they end.
type Guest struct {
	Channel *amqp091.Channel

	w        *World
	base     string // its name, without the node and the number of the connection
	session  int
	node     int
	conn     *amqp091.Connection
	openedAt time.Time
	closing  atomic.Bool
}

// String is its name with its node and the number of the connection.
func (g *Guest) String() string { return fmt.Sprintf("%s@%d#%d", g.base, g.node, g.session) }

// clientName is the name of whoever has one connection after another.
func (g *Guest) clientName() string { return fmt.Sprintf("%s@%d", g.base, g.node) }

// runClient has a client use one connection after another until ctx ends.
func (w *World) runClient(ctx context.Context, name string, node int, use func(*Guest) error) {
	for count := 0; ctx.Err() == nil; count++ {
		g := &Guest{w: w, base: name, session: count, node: node}
		if err := g.connect(); err == nil {
			if err := use(g); err != nil && g.alive() {
				w.t.Logf("%s %s: %v", Clock(time.Now()), g, err)
			}
		}
		g.Leave()
		Pause(ctx, redialPause)
	}
}

func (g *Guest) connect() error {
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

// checkClose judges the end of a connection or channel that its client did not want.
func (g *Guest) checkClose(what string, err *amqp091.Error) {
	if g.closing.Load() {
		return
	}
	from, now := g.recentWindow()
	if !g.w.rules.MayClose(g.node, what, err, from, now) {
		g.w.Breach("clients of a live node are not closed", "%s of %v (%s): %v", what, g, g.w.rules.Tell(g.node, from, now), err)
	}
}

// recentWindow is the time in which a fault can have had to do with what happens now.
func (g *Guest) recentWindow() (from, now time.Time) {
	now = time.Now()
	if from = now.Add(-faultWindow); g.openedAt.After(from) {
		from = g.openedAt
	}
	return from, now
}

// serviceGuaranteed tells whether the node has served the client all the time lately, or
// should have: exclusive queues may end with a node that was out of touch.
func (g *Guest) serviceGuaranteed() bool {
	from, now := g.recentWindow()
	return g.w.rules.Serves(g.node, from, now)
}

func (g *Guest) alive() bool { return g.Channel != nil && !g.Channel.IsClosed() }

// Leave closes the connection, if it has not ended by itself.
func (g *Guest) Leave() {
	g.closing.Store(true)
	if g.conn != nil {
		_ = g.conn.CloseDeadline(time.Now().Add(closeTimeout)) // it may have ended by itself
	}
}

// watchCancels notes it when the node ends the consumer.
func (g *Guest) watchCancels(cancels <-chan string) {
	for tag := range cancels {
		if !g.closing.Load() && g.serviceGuaranteed() {
			g.w.Breach("consumers live on", "consumer %s of %v was cancelled", tag, g)
		}
	}
}

// replyCode is the reply code of an AMQP error; 0 for others.
func replyCode(err error) int {
	var e *amqp091.Error
	if errors.As(err, &e) {
		return e.Code
	}
	return 0
}
