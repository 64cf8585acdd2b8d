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
// A message that cannot become an orphan waits with its connection. Neither wait has a time limit, unless the client is
// going to send the message again. orphanspace.go has the bounds.

// alarmError is the error of a publish that has not waited for an alarm, and has had no effect.
type alarmError struct{ awaitEnd func(context.Context) error }

func (*alarmError) Error() string { return "an alarm blocks the message" }

// awaitAlarmWhilePresent is the AlarmWaiter of a connection.
func (c *Conn) awaitAlarmWhilePresent(ctx context.Context, awaitEnd func(context.Context) error) error {
	// Only clients that came too late are refused, so an established publisher goes on waiting.
	if c.foundNoOrphanSpace && !c.server.hasRoomForOrphans() {
		return errNoOrphanSpace
	}

	defer c.keepBlocked()()
	err := c.waitWhilePresent(ctx, awaitEnd)
	if err == errDeparted {
		return &alarmError{awaitEnd}
	}
	return err
}

// OrphanBlockedMessages makes the messages that are blocked wait without the connection, which is closing.
func (c *Conn) OrphanBlockedMessages() { c.markDeparted() }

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
		if errors.Is(err, errNoOrphanSpace) && p.Unconfirmed {
			c.reportDrop(errNoOrphanSpace)
		}
		alarm, _ = errors.AsType[*alarmError](err)
		if alarm == nil {
			return outcome, err
		}
	} else if err := c.session.Check(ctx, p); err != nil { // only the protocol can audit a refusal, and discard what follows it
		return 0, err
	}

	p.MayPostpone = false // nothing could take it up again
	if ch.mayOrphan(p) && c.ownOrphans(session).add(p, alarm) {
		return mq.Pending, nil
	}
	return ch.publishWithConnection(ctx, session, p)
}

// publishWithConnection publishes a blocked message of a client that has gone, if it cannot become an orphan.
func (ch *Channel) publishWithConnection(ctx context.Context, session orphanSession, p *mq.Publish) (mq.Outcome, error) {
	c := ch.conn
	isCommit := ch.mayBelongToCommit(p)
	switch {
	case c.willRepeat(p):
	case isCommit:
		defer c.keepForCommit()()
	default:
		defer c.keepForMessage()()
	}

	if err := c.awaitOrphans(c.ctx); err != nil {
		return 0, err
	}

	// A stop could end a commit between two of its messages.
	if isCommit || c.willRepeat(p) {
		return c.session.Publish(ctx, p)
	}
	return session.PublishWith(ctx, p, func(ctx context.Context, awaitEnd func(context.Context) error) error {
		return c.server.orphanSpace.passOrAwaitAlarm(ctx, len(p.Content), awaitEnd)
	})
}

// willRepeat reports whether a message's sender keeps it until its confirm, and sends it again on its next connection.
// Such a message has to end with its connection, or it could follow newer ones of that sender.
func (c *Conn) willRepeat(p *mq.Publish) bool {
	hasClaim := p.Mark != nil && p.Mark.Claim.Key != [16]byte{}
	return hasClaim || c.info.Resends && !p.Unconfirmed
}

// mayOrphan reports whether nothing depends on a message's outcome. A commit does, and a will must follow it.
func (ch *Channel) mayOrphan(p *mq.Publish) bool {
	if ch.conn.willRepeat(p) || p.Fault != nil {
		return false
	}
	return !ch.mayBelongToCommit(p) && !ch.conn.info.HasWill
}

// mayBelongToCommit is false for a message without a confirm, which STOMP can send beside an open transaction.
func (ch *Channel) mayBelongToCommit(p *mq.Publish) bool {
	return ch.stagedCount.Load() > 0 && !p.Unconfirmed
}

// HasOrphans reports whether the client has gone, and has left messages whose outcomes the protocol will never get.
func (c *Conn) HasOrphans() bool { return c.orphans.Load() != nil }

func (c *Conn) hasWaitingOrphans() bool {
	o := c.orphans.Load()
	return o != nil && !o.allPublished()
}

// AwaitOrphans precedes a request that must not take effect without the earlier messages, such as an acknowledgement.
// It reports whether the connection's orphans are published. If not, the protocol skips the request, and reads on.
//
// The wait ends after OrphanTimeout without progress, so that the client's deliveries return to their queues. The client
// has had no response to the request, and the messages behind it are kept.
func (c *Conn) AwaitOrphans() bool {
	if c.departure.skipsRequests.Load() {
		return false
	}

	defer c.keepForMessage()()
	ctx, cancel := progress.WithTimeout(c.ctx, OrphanTimeout)
	defer cancel()
	if c.awaitOrphans(ctx) != nil {
		c.departure.skipsRequests.Store(true)
		return false
	}
	return true
}

// AwaitOrphansToCommit is AwaitOrphans for a commit, which has messages of its own.
func (c *Conn) AwaitOrphansToCommit() bool {
	if c.isConsumer() {
		return c.AwaitOrphans()
	}

	defer c.keepForMessage()()
	return c.awaitOrphans(c.ctx) == nil
}

// awaitOrphans waits until the connection's orphans are published. If one is dropped, it ends the connection's context
// and returns its error.
func (c *Conn) awaitOrphans(ctx context.Context) error {
	o := c.orphans.Load()
	for o != nil && !o.allPublished() {
		stepped, dropped := o.nextStep()
		if dropped {
			c.cancel()
			return c.ctx.Err()
		}
		select {
		case <-stepped:
			progress.Report(ctx)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (c *Conn) ownOrphans(session orphanSession) *orphans {
	if !c.HasOrphans() {
		c.orphans.CompareAndSwap(nil, &orphans{
			server: c.server, session: session, connection: c.info.Name,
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
	if o.dropped || !o.queue.push(p) {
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

// lacksOnlyConfirms reports whether no orphan was dropped, and the client has asked for a confirm of each that waits.
func (o *orphans) lacksOnlyConfirms() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.queue.unconfirmed == 0 && !o.dropped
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

// run publishes the orphans in order, until none is left or the node has stopped. It holds no body while it waits for
// an alarm.
func (o *orphans) run(alarm *alarmError, done func()) {
	defer done()
	defer o.session.Flush()

	space := &o.server.orphanSpace
	for space.ended.Err() == nil {
		if alarm != nil {
			space.awaitAlarm(alarm)
		}

		err := o.publishFirst(space.ended)
		alarm, _ = errors.AsType[*alarmError](err)
		if alarm != nil {
			continue
		}
		if err != nil {
			break
		}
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

	space := &o.server.orphanSpace
	account, bytes := space.loading, int64(head.ContentBytes)
	if account.Full() {
		o.session.Flush() // earlier messages must not wait for this one
	}
	if err := account.Reserve(ctx, bytes); err != nil {
		return err
	}
	defer account.Release(bytes)

	p, err := o.loadFirst(head)
	if err != nil {
		return err
	}

	outcome, err := o.session.PublishWith(ctx, p, func(ctx context.Context, awaitEnd func(context.Context) error) error {
		if space.stopping.Err() == nil {
			return &alarmError{awaitEnd}
		}
		return space.passOrAwaitAlarm(ctx, len(p.Content), awaitEnd)
	})
	_, isRefusal := errors.AsType[*mq.Error](err)
	if isRefusal && ctx.Err() == nil {
		o.markDropped()
		outcome, err = mq.Rejected, nil
	}
	o.Confirm(p.Tag, outcome)
	return err
}

func (o *orphans) loadFirst(head orphanHeader) (p *mq.Publish, err error) {
	p = &mq.Publish{
		Persistent: head.Persistent, Priority: head.Priority, ExpirationMs: head.ExpirationMs, MQTT: head.MQTT,
		Origin:  &mq.Origin{Connection: o.connection, Channel: head.Channel},
		Confirm: o, Tag: tagWithConfirm, Unconfirmed: true,
	}
	if head.Unconfirmed {
		p.Tag = tagWithoutConfirm
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	if p.Mark, err = o.queue.peekMark(); err == nil {
		p.Content, err = o.queue.peekContent()
	}
	return p, err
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
