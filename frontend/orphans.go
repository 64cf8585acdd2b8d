package frontend

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"warren/internal/progress"
	"warren/mq"
)

// An orphan is a message that an alarm blocks, and whose client has gone. It waits without its connection, so that the
// reader reaches the end of its input, and the socket, the deliveries and the exclusive queues are released. All later
// messages of the connection follow it. An orphan is never confirmed.
//
// A message that cannot become an orphan waits with its connection, for the same OrphanTimeout.

// alarmError is the error of a publish that has not waited for an alarm, and has had no effect.
type alarmError struct{ awaitEnd func(context.Context) error }

func (*alarmError) Error() string { return "an alarm blocks the message" }

// reportAlarm is the AlarmWaiter of orphans.
func reportAlarm(_ context.Context, awaitEnd func(context.Context) error) error {
	return &alarmError{awaitEnd}
}

// awaitAlarmWhilePresent is the AlarmWaiter of a connection.
func (c *Conn) awaitAlarmWhilePresent(ctx context.Context, awaitEnd func(context.Context) error) error {
	err := c.waitWhilePresent(ctx, awaitEnd)
	if err == errDeparted {
		return &alarmError{awaitEnd}
	}
	return err
}

// publishOrOrphan is BrokerSession.Publish, except that the message may become an orphan.
func (ch *Channel) publishOrOrphan(ctx context.Context, p *mq.Publish) (mq.Outcome, error) {
	c := ch.conn
	session, canOrphan := c.session.(orphanSession)
	if !canOrphan {
		return c.session.Publish(ctx, p)
	}
	var alarm *alarmError
	if !c.hasWaitingOrphans() {
		outcome, err := session.PublishWith(ctx, p, c.onAlarm)
		alarm, _ = errors.AsType[*alarmError](err)
		if alarm == nil {
			return outcome, err
		}
	} else if err := c.session.Check(ctx, p); err != nil { // only the protocol can audit a refusal, and discard what follows it
		return 0, err
	}
	if ch.mayOrphan(p) && c.ownOrphans(session).add(p, alarm) {
		return mq.Pending, nil
	}
	if p.Unconfirmed {
		c.keptMessages.Add(1)
		defer c.keptMessages.Add(-1)
	}
	if err := c.AwaitOrphans(); err != nil {
		return 0, err
	}
	return c.session.Publish(ctx, p)
}

// mayOrphan reports whether nothing depends on a message's outcome. A commit and a link do, and a will must follow it.
// A message that its client must send again has to end with its connection, or it could follow newer ones of that session.
func (ch *Channel) mayOrphan(p *mq.Publish) bool {
	if ch.conn.info.Resends && !p.Unconfirmed {
		return false
	}
	return p.Fault == nil && p.Mark == nil && ch.stagedCount.Load() == 0 && !ch.conn.info.HasWill
}

// HasOrphans reports whether the client has gone, and has left messages whose outcomes the protocol will never get.
func (c *Conn) HasOrphans() bool { return c.orphans.Load() != nil }

func (c *Conn) hasWaitingOrphans() bool {
	o := c.orphans.Load()
	return o != nil && !o.allPublished()
}

// AwaitOrphans waits until the connection's orphans are published. If one is dropped, it ends the connection's context
// and returns its error. A protocol calls it before a request that must not take effect without the earlier messages,
// such as an acknowledgement.
func (c *Conn) AwaitOrphans() error {
	o := c.orphans.Load()
	for o != nil && !o.allPublished() {
		stepped, dropped := o.nextStep()
		if dropped {
			c.cancel()
			return c.ctx.Err()
		}
		select {
		case <-stepped:
			c.restartStallTimers()
		case <-c.ctx.Done():
			return c.ctx.Err()
		}
	}
	return nil
}

func (c *Conn) ownOrphans(session orphanSession) *orphans {
	if !c.HasOrphans() {
		c.orphans.CompareAndSwap(nil, &orphans{
			server: c.server, session: session, shutdown: c.shutdownCtx, connection: c.info.Name,
			log: c.Log, queue: orphanQueue{server: c.server},
		})
	}
	return c.orphans.Load()
}

// orphans are those of one connection. They have a goroutine while any waits. They must not refer to the Conn, which
// takes many times their memory.
type orphans struct {
	server     *Server
	session    orphanSession
	shutdown   context.Context
	connection string
	log        *slog.Logger

	mu      sync.Mutex
	queue   orphanQueue
	dropped bool          // at least one is lost
	stepped chan struct{} // see nextStep; nil while nobody waits
}

// The tags of orphans tell whether their loss must be reported.
const tagWithConfirm, tagWithoutConfirm = 0, 1

// add appends a copy of a message, and reports whether there was space. alarm may be nil.
func (o *orphans) add(p *mq.Publish, alarm *alarmError) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	isFirst := o.queue.count == 0
	if o.dropped || isFirst && !o.server.hasRoomForOrphans() || !o.queue.push(p) {
		return false
	}
	if isFirst {
		go o.run(alarm, o.server.countOrphanedSession())
	}
	return true
}

func (o *orphans) allPublished() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.queue.count == 0 && !o.dropped
}

// nextStep returns a channel that is closed when the first orphan has left the queue, or at once if there is none.
func (o *orphans) nextStep() (stepped <-chan struct{}, dropped bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.stepped == nil {
		o.stepped = make(chan struct{})
	}
	stepped = o.stepped
	if o.queue.count == 0 {
		o.signalStepLocked()
	}
	return stepped, o.dropped
}

func (o *orphans) signalStepLocked() {
	if o.stepped != nil {
		close(o.stepped)
		o.stepped = nil
	}
}

// run publishes the orphans in order, until none is left or they make no progress for OrphanTimeout. It holds no body
// while it waits for an alarm.
func (o *orphans) run(alarm *alarmError, done func()) {
	defer done()
	defer o.session.Flush()
	ctx, cancel := progress.WithTimeout(o.shutdown, OrphanTimeout)
	defer cancel()
	for alarm == nil || alarm.awaitEnd(ctx) == nil {
		err := o.publishFirst(ctx)
		alarm, _ = errors.AsType[*alarmError](err)
		if alarm != nil {
			continue
		}
		if err != nil {
			break
		}
		progress.Report(ctx)
		if o.removeFirst() == 0 {
			return
		}
	}
	o.dropAll()
}

// publishFirst passes the first orphan to the broker. A refusal of that one message is reported, and is no error.
func (o *orphans) publishFirst(ctx context.Context) error {
	o.mu.Lock()
	head, err := o.queue.peekHeader()
	o.mu.Unlock()
	if err != nil {
		return err
	}
	account, bytes := o.server.orphanSpace.loading, int64(head.ContentBytes)
	if account.Full() {
		o.session.Flush() // earlier messages must not wait for this one
	}
	if err := account.Reserve(ctx, bytes); err != nil {
		return err
	}
	defer account.Release(bytes)
	p := o.publishOf(head)
	o.mu.Lock()
	p.Content, err = o.queue.peekContent()
	o.mu.Unlock()
	if err != nil {
		return err
	}
	outcome, err := o.session.PublishWith(ctx, p, reportAlarm)
	_, isRefusal := errors.AsType[*mq.Error](err)
	if isRefusal && ctx.Err() == nil {
		o.markDropped()
		outcome, err = mq.Rejected, nil
	}
	o.Confirm(p.Tag, outcome)
	return err
}

func (o *orphans) publishOf(head orphanHeader) *mq.Publish {
	p := &mq.Publish{
		Persistent: head.Persistent, Priority: head.Priority, ExpirationMs: head.ExpirationMs, MQTT: head.MQTT,
		Origin:  &mq.Origin{Connection: o.connection, Channel: head.Channel},
		Confirm: o, Tag: tagWithConfirm, Unconfirmed: true,
	}
	if head.Unconfirmed {
		p.Tag = tagWithoutConfirm
	}
	return p
}

// Confirm implements mq.Confirmer.
func (o *orphans) Confirm(tag uint64, outcome mq.Outcome) {
	if tag == tagWithoutConfirm && (outcome == mq.Rejected || outcome == mq.Gone) {
		o.server.countDrops(1, o.log, errDropRejected.Text)
	}
}

func (o *orphans) markDropped() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.dropped = true
}

func (o *orphans) removeFirst() (left int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.queue.pop()
	o.signalStepLocked()
	return o.queue.count
}

func (o *orphans) dropAll() {
	o.mu.Lock()
	unconfirmed := o.queue.unconfirmed
	o.queue.clear()
	o.dropped = true
	o.signalStepLocked()
	o.mu.Unlock()
	if unconfirmed > 0 {
		o.server.countDrops(unconfirmed, o.log, errDropAbandoned.Text)
	}
}
