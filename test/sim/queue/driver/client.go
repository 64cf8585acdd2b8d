package driver

import (
	"time"

	"warren/amqp/wire"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

const (
	// A client tries to connect dialAttempts more times, each on the next node, before it skips a step.
	dialAttempts = 5
	redialPause  = 50 * time.Millisecond
)

// client performs its steps sequentially.
type client struct {
	ops.Client
	driver      *Driver
	stepsDone   <-chan struct{} // closed when all enqueued steps have ended
	blockedStep <-chan struct{} // the latest step that exceeded stepWait; only startStep uses it
	connection  *connection     // nil while disconnected
	// connectionName is the client property connection_name, if it is not empty.
	connectionName string
}

// enqueue runs work after the client's earlier steps. The caller holds the driver's mutex.
func (c *client) enqueue(work func()) <-chan struct{} {
	c.stepsDone = c.driver.runAfter(c.stepsDone, work)
	return c.stepsDone
}

// channel returns the open channel, or nil. The caller holds the driver's mutex.
func (c *client) channel() *channel {
	if c.connection == nil {
		return nil
	}
	return c.connection.channel
}

func (c *client) perform(s ops.Step) {
	switch s.Op {
	case ops.Settle, ops.Cancel, ops.Detach, ops.Drain, ops.Recover, ops.Commit, ops.Rollback,
		ops.CloseChannel, ops.CloseConnection, ops.Crash, ops.StopReading:
		c.driver.mu.Lock()
		ch := c.channel()
		c.driver.mu.Unlock()
		if ch != nil {
			ch.performIfOpen(s)
		}
	default:
		if ch := c.ensureChannel(); ch != nil {
			ch.perform(s)
		}
	}
}

// ensureChannel returns the client's channel, and connects if necessary. It returns nil if that fails.
func (c *client) ensureChannel() *channel {
	d := c.driver
	d.mu.Lock()
	conn, ch, password := c.connection, c.channel(), d.password
	d.mu.Unlock()
	if ch != nil {
		return ch
	}
	for attempt := 0; conn == nil; attempt++ {
		var refused bool
		conn, refused = d.connect(d.broker.Node(c.Node+attempt), c, c.Client, password)
		if conn == nil && (refused || attempt == dialAttempts) {
			return nil
		}
		if conn == nil {
			pause(redialPause)
		}
	}
	ch = conn.newChannel(c.Transactional)
	methods := []wire.Method{wire.ChannelOpen{}}
	if c.Transactional {
		methods = append(methods, wire.TxSelect{})
	} else if !c.Unconfirmed {
		methods = append(methods, wire.ConfirmSelect{})
	}
	for _, m := range methods {
		if ch.call(ops.Step{}, m, nil).Outcome != history.Done {
			return nil
		}
	}
	return ch
}

// awaitsCommit reports whether the client sent a commit a while ago, and has no response. The caller holds the
// driver's mutex.
func (c *client) awaitsCommit() bool {
	ch := c.channel()
	return ch != nil && ch.pendingCall != nil && ch.pendingCall.request.Op == ops.Commit && c.driver.now()-ch.pendingCall.request.From > stepWait
}
