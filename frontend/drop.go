package frontend

import (
	"log/slog"
	"time"

	"warren/mq"
)

// dropLogInterval is the least time between two log lines about dropped publishes.
const dropLogInterval = 10 * time.Second

var (
	errDropRejected = mq.Errorf(mq.ConnectionForced, "a message that was published without a confirm may be lost: "+
		"its queue's leader did not accept it, or its exchange, bindings or permissions changed while it was held")
	errClientLeft    = mq.Errorf(mq.ResourceError, "the client left while the message waited for an alarm or a queue")
	errDropAbandoned = mq.Errorf(mq.ConnectionForced, "a message that was published without a confirm may be lost: the connection ended while it waited")
)

// dropReporter receives the outcomes of publishes for which the client requested no confirm. It closes the
// connection if such a message is lost.
type dropReporter struct{ ch *Channel }

// Confirm implements mq.Confirmer.
func (r dropReporter) Confirm(_ uint64, o mq.Outcome) {
	if reason := r.ch.conn.ReportUnconfirmed(o); reason != nil {
		r.ch.conn.forceClose(reason)
	}
}

// BeginHold implements mq.HoldListener.
func (r dropReporter) BeginHold(reason string) { r.ch.conn.BeginHold(reason) }

// EndHold implements mq.HoldListener.
func (r dropReporter) EndHold() { r.ch.conn.EndHold() }

// Return implements mq.Returner.
func (r dropReporter) Return(tag uint64, c mq.Content) {
	if r.ch.Returner != nil {
		r.ch.Returner.Return(tag, c)
	}
}

// ReportUnconfirmed handles the outcome of a publish for which the client requested no confirm. If a failure
// dropped the message, it counts and logs the drop, and returns the reason to close the connection with.
//
// A refusal by a full queue is not a failure. The loss of a transient queue's node is counted but does not
// close the connection: it is equivalent to deleting the queue, and an RPC server must not be disconnected
// because one client's reply queue is gone.
//
// A protocol calls ReportUnconfirmed only if it sets mq.Publish.Confirm itself.
func (c *Conn) ReportUnconfirmed(o mq.Outcome) (reason *mq.Error) {
	switch o {
	case mq.Rejected:
		c.reportDrop(errDropRejected)
		return errDropRejected
	case mq.Gone:
		c.countDrop("its queues were lost with their node")
	}
	return nil
}

// ReportAbandoned counts and logs a publish without a confirm that was dropped because the connection ended.
func (c *Conn) ReportAbandoned() {
	c.reportDrop(errDropAbandoned)

	// With a Failure, the protocol has recorded the message.
	if c.Failure() == nil && !c.ServerStopping() {
		c.RecordDiscarded(&Failure{errClientLeft, c.publishAction()}, nil)
	}
}

// Dropped returns the reason for the first publish that was reported as dropped, or nil. Orphans that still wait count
// too: a client that was replaced, or has closed only its sending side, must not take its close for a success.
func (c *Conn) Dropped() *mq.Error {
	reason := c.firstDropReason.Load()
	if reason == nil && c.hasWaitingOrphans() {
		return errDropAbandoned
	}
	return reason
}

// DroppedWithoutConfirm is like Dropped, but ignores waiting orphans whose missing confirms tell the client of them.
func (c *Conn) DroppedWithoutConfirm() *mq.Error {
	if o := c.orphans.Load(); o != nil && o.lacksOnlyConfirms() {
		return c.firstDropReason.Load()
	}
	return c.Dropped()
}

func (c *Conn) reportDrop(reason *mq.Error) {
	c.firstDropReason.CompareAndSwap(nil, reason)
	c.countDrop(reason.Text)
}

func (c *Conn) countDrop(reason string) {
	c.server.countDrops(1, c.Log, reason)
}

func (s *Server) countDrops(count int, log *slog.Logger, reason string) {
	total := s.counters.unconfirmedDropped.Add(uint64(count))
	if s.dropLog.Due("", dropLogInterval) {
		log.Warn("dropped a publish without a confirm", "reason", reason, "total", total)
	}
}
