package mqtt

import (
	"context"
	"errors"
	"sync/atomic"

	"warren/frontend"
	"warren/frontend/mqtt/wire"
	"warren/internal/progress"
	"warren/mq"
	core "warren/mq/mqtt"
)

const (
	// backlogBytesMax is the size of the backlog at which the reader waits.
	backlogBytesMax = 1 << 20
	// requestBytes is the size of a request without its message.
	requestBytes = 256
)

// step is what a request asks of the broker.
type step uint8

const (
	stepRoute   step = iota // publish a message
	stepRetain              // retain a message, and publish it after the commit
	stepStore               // store a QoS 2 message of a persistent session
	stepRelease             // publish a stored message
)

// request is a PUBLISH or a PUBREL in the backlog.
type request struct {
	step        step
	publish     mq.Publish // only Tag for stepRelease
	packetID    uint16
	topic       string
	expiresMs   int64 // 0 for never
	reservation frontend.Reservation
	retained    chan error // receives the result of retaining the message
}

func (r *request) bytes() int { return requestBytes + len(r.topic) + cap(r.publish.Content) }

// backlog holds the requests that may have to wait for the broker, and all that follow them.
type backlog struct {
	frontend.BacklogQueue[*request]
	discarded atomic.Bool // a request has failed and closed the connection, so no later one may take effect
}

// mayBypass reports whether the reader may publish a message itself.
func (b *backlog) mayBypass() bool { return !b.Busy() && !b.discarded.Load() }

// addToBacklog queues a request with the current packet's reservation, and then waits while the backlog is full.
func (c *connection) addToBacklog(r *request) {
	r.reservation, c.reservation = c.reservation, frontend.Reservation{}
	c.backlog.Add(r, int64(r.bytes()))
	bytesMax := int64(backlogBytesMax)
	if c.conn.Alarmed() { // all publishers then fill their backlogs
		bytesMax = frontend.BacklogBytesMin
	}
	c.backlog.AwaitSpace(bytesMax, c.flush)
}

// HandleBacklogItem implements frontend.BacklogHandler.
func (c *connection) HandleBacklogItem(r *request) {
	defer c.conn.ReleaseInput(&r.reservation)
	if r.step == stepRetain && r.retained == nil {
		c.submitConsecutiveRetained(r)
	}
	c.submit(r)
	progress.Report(c.conn.Context())
}

// FlushBacklog implements frontend.BacklogHandler.
func (c *connection) FlushBacklog() { c.session.Flush() }

// submitConsecutiveRetained starts to retain a message and those directly behind it, so that they share their commit.
func (c *connection) submitConsecutiveRetained(first *request) {
	c.session.Flush()
	if !c.submitRetained(first) {
		return
	}
	for r := range c.backlog.Following {
		if r.step != stepRetain || !c.submitRetained(r) {
			return
		}
	}
}

// submitRetained starts to retain a message, and reports whether it has. The result goes to r.retained.
func (c *connection) submitRetained(r *request) bool {
	r.retained = make(chan error, 1)
	err := c.backlogError()
	if err == nil {
		err = c.channel.Admit(c.conn.Context(), &r.publish)
	}
	if err == nil {
		waits, done := c.conn.KeepWhileBlocked(&r.publish)
		defer done()
		err = c.mqttSession.Retain(c.conn.Context(), core.Retained{
			Topic: r.topic, Content: r.publish.Content, ExpiresMs: r.expiresMs,
			Waits: waits, Done: func(err error) { r.retained <- err },
		})
	}
	if err != nil {
		r.retained <- err
	}
	return err == nil
}

// submit passes a request to the broker. It may block.
func (c *connection) submit(r *request) {
	ctx, p := c.conn.Context(), &r.publish
	err := c.backlogError()
	if err != nil && r.step != stepRelease {
		c.conn.RecordDiscarded(c.conn.Failure(), p.Content)
	}

	switch {
	case err != nil && p.Unconfirmed && ctx.Err() != nil:
		c.conn.ReportAbandoned()
	case err != nil:
	case r.step == stepRelease:
		err = c.mqttSession.Release(ctx, r.packetID, c.out, p.Tag)
	case r.step == stepStore:
		err = c.store(ctx, r)
	case r.step == stepRetain:
		err = c.routeRetained(ctx, r)
	default:
		c.route(p)
	}
	if err != nil {
		c.failPublish(p.Tag, err)
	}
}

// store keeps a QoS 2 message until its release. It waits for blocked queues now, because the release has no publisher
// to stop.
func (c *connection) store(ctx context.Context, r *request) error {
	p := &r.publish
	if err := c.channel.Admit(ctx, p); err != nil {
		return err
	}
	if err := c.conn.AwaitBlockedQueues(ctx, p); err != nil {
		return err
	}

	defer c.conn.UnblockUnlessAlarm()
	p.Waits = c.conn.MarkBlocked
	return c.mqttSession.Store(ctx, r.packetID, p)
}

// routeRetained publishes a message once it is retained. A subscriber makes its filter visible before it reads the
// retained messages, so this order ensures that it gets the message one way or the other.
func (c *connection) routeRetained(ctx context.Context, r *request) (err error) {
	select {
	case err = <-r.retained:
	case <-ctx.Done():
		return ctx.Err()
	}
	if errors.Is(err, core.ErrRetainedFull) {
		f := c.reportRefusal(wire.Errorf(wire.QuotaExceeded, "%v", err), "PUBLISH")
		if r.publish.Tag != tagQoS0 { // a server may discard a retained QoS 0 message, but its subscribers still get it
			c.out.resolve(r.publish.Tag, f.reason, f)
			return nil
		}
	} else if err != nil {
		return err
	}
	c.route(&r.publish)
	return nil
}

// backlogError returns an error if the remaining requests must be dropped.
func (c *connection) backlogError() error {
	if c.backlog.discarded.Load() {
		return context.Canceled
	}
	return c.conn.Context().Err()
}

// drainBacklog waits until the backlog's goroutine has exited. After SlowTimeout without progress, it abandons
// the remaining requests.
func (c *connection) drainBacklog() {
	c.flush()
	if c.backlog.Busy() {
		defer c.conn.CancelWhenStalled(c.conn.Config.SlowTimeout)()
		c.conn.AwaitBacklog()
	}
}
