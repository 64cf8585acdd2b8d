package mqtt

import (
	"context"
	"errors"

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

// backlog holds the requests that may have to wait for the broker, and all that follow them. A goroutine submits
// them in order. The writeQueue's lock guards the backlog.
type backlog struct {
	requests  []*request // those that the goroutine has not taken yet
	running   bool
	discarded bool // a request has failed and closed the connection, so no later one may take effect
}

// addToBacklog queues a request with the current packet's reservation, and then waits while the backlog is full.
func (c *connection) addToBacklog(r *request) {
	r.reservation, c.reservation = c.reservation, frontend.Reservation{}
	c.conn.Backlog().Add(int64(r.bytes()))
	q, b := c.out, &c.out.backlog
	hasSpace := func() bool {
		bytesMax := int64(backlogBytesMax)
		if c.conn.Alarmed() { // all publishers then fill their backlogs
			bytesMax = frontend.BacklogBytesMin
		}
		return !c.conn.Backlog().IsFull(bytesMax) || q.IsClosingLocked()
	}
	q.Lock()
	b.requests = append(b.requests, r)
	if !b.running {
		b.running = true
		go c.runBacklog()
	}
	mustWait := !hasSpace()
	q.Unlock()
	if mustWait {
		c.flush()
		q.Lock()
		defer q.Unlock()
		_ = q.WaitLocked(c.conn.Context(), hasSpace) // the context ends only with the connection
	}
}

// runBacklog submits batches of requests until none is left. The retained messages of a batch share their commit.
func (c *connection) runBacklog() {
	for batch := c.out.takeBacklog(); batch != nil; batch = c.out.takeBacklog() {
		c.submitBatch(batch)
	}
}

// takeBacklog returns the next batch. If there is none, the caller must exit.
func (q *writeQueue) takeBacklog() (batch []*request) {
	q.Lock()
	defer q.Unlock()
	b := &q.backlog
	if batch, b.requests = b.requests, nil; batch == nil {
		b.running = false
		q.Changed.Broadcast()
	}
	return batch
}

func (c *connection) submitBatch(batch []*request) {
	defer c.conn.Recover("backlog")
	defer c.session.Flush()
	for i, r := range batch {
		if r.step == stepRetain && r.retained == nil {
			c.session.Flush()
			for _, next := range batch[i:] {
				if next.step != stepRetain || !c.submitRetained(next) {
					break
				}
			}
		}
		size := r.bytes()
		c.submit(r)
		progress.Report(c.conn.Context())
		c.conn.ReleaseInput(&r.reservation)
		c.conn.Backlog().Release(int64(size))
		c.out.Lock()
		c.out.Changed.Broadcast()
		c.out.Unlock()
		batch[i] = nil
	}
}

// submitRetained starts to retain a message, and reports whether it has. The result goes to r.retained.
func (c *connection) submitRetained(r *request) bool {
	r.retained = make(chan error, 1)
	err := c.backlogError()
	if err == nil {
		err = c.channel.Check(c.conn.Context(), &r.publish)
	}
	if err == nil {
		err = c.mqttSession.Retain(c.conn.Context(), core.Retained{
			Topic: r.topic, Content: r.publish.Content, ExpiresMs: r.expiresMs,
			Waits: c.conn.MarkBlocked, Done: func(err error) { r.retained <- err },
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
	switch {
	case err != nil:
	case r.step == stepRelease:
		err = c.mqttSession.Release(ctx, r.packetID, c.out, p.Tag)
	case r.step == stepStore:
		if err = c.channel.Check(ctx, p); err == nil {
			p.Waits = c.conn.MarkBlocked
			err = c.mqttSession.Store(ctx, r.packetID, p)
			c.conn.UnblockUnlessAlarm()
		}
	case r.step == stepRetain:
		err = c.routeRetained(ctx, r)
	default:
		c.route(p, false)
	}
	if err != nil {
		c.failPublish(p.Tag, err)
	}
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
	c.route(&r.publish, false)
	return nil
}

// backlogError returns an error if the remaining requests must be dropped.
func (c *connection) backlogError() error {
	c.out.Lock()
	defer c.out.Unlock()
	if c.out.backlog.discarded {
		return context.Canceled
	}
	return c.conn.Context().Err()
}

func (q *writeQueue) discardBacklog() {
	q.Lock()
	defer q.Unlock()
	q.backlog.discarded = true
}

// drainBacklog waits until the backlog's goroutine has exited. After SlowTimeout without progress, it abandons
// the remaining requests.
func (c *connection) drainBacklog() {
	c.flush()
	c.out.Lock()
	defer c.out.Unlock()
	if c.out.backlog.running {
		defer c.conn.CancelWhenStalled(c.conn.Config.SlowTimeout)()
	}
	for c.out.backlog.running {
		c.out.Changed.Wait()
	}
}
