package v10

import (
	"sync/atomic"

	"warren/amqp/v10/address"
	"warren/amqp/v10/manage"
	"warren/amqp/v10/wire"
	"warren/frontend"
)

// nameBytesMax limits the name of a link or a container, which the server keeps.
const nameBytesMax = 2048

// link is the state that all kinds of links share.
type link struct {
	target  *address.Address  // nil unless the client publishes on the link
	failure *frontend.Failure // why the server has detached it

	conn    *connection
	session *session
	name    string
	handle  uint32
	role    wire.Role // the server's

	// These change under both locks.
	handler  linkHandler // nil until the attach has succeeded
	accepted bool        // the server has queued its attach
	detached bool        // the link is released, or about to be
	info     linkInfo    // the part that does not change

	failing      atomic.Bool   // fail was called
	windowCount  *atomic.Int32 // the counter of the session's incomingWindow that includes the link, or nil
	input        linkInput
	waitingCount int  // the link's items in sessionOutput.waiting; belongs to the encoder
	skipped      bool // a delivery was not sent, because the link is ending; belongs to the encoder
}

// linkHandler implements one kind of link. If the server is the receiver, it is also a messageReceiver. If it
// queues deliveries, it is also a deliverySender. An error detaches the link, unless its scope is wider.
type linkHandler interface {
	// handleFlow handles a flow with the link's handle.
	handleFlow(f *wire.Flow) error
	// release is called once, when the link, its session or its connection ends.
	release()
	// describe adds the handler's state to the link's description. It is called with the queue's lock.
	describe(info *linkInfo)
}

// attachHandler creates the handler that a's terminus selects, which calls l.accept.
func attachHandler(l *link, a *wire.Attach) (linkHandler, error) {
	if l.role == wire.Sender {
		if a.Source != nil && a.Source.Address == manage.Address {
			return attachManagement(l, a)
		}
		return attachConsumer(l, a)
	}
	window := &l.session.incoming
	switch {
	case a.Target != nil && a.Target.Coordinator:
		l.countInWindow(&window.coordinators)
		return attachCoordinator(l, a)
	case a.Target != nil && a.Target.Address == manage.Address:
		return attachManagement(l, a)
	}
	l.countInWindow(&window.publishers)
	l.conn.MarkBlockedIfAlarmed()
	return attachPublisher(l, a)
}

func (l *link) countInWindow(count *atomic.Int32) {
	l.windowCount = count
	count.Add(1)
}

func (s *session) handleAttach(a *wire.Attach) error {
	switch {
	case a.Handle > s.handleMax:
		return connectionError(wire.Errorf(wire.FramingError, "link handle value (%d) exceeds maximum link handle value (%d); "+
			"use another session, or raise link_max_per_session and the client's handle-max", a.Handle, s.handleMax))
	case len(a.Name) > nameBytesMax:
		return wire.Errorf(wire.InvalidField, "the name of a link must not exceed %d bytes", nameBytesMax)
	case s.links[a.Handle] != nil:
		return wire.Errorf(wire.HandleInUse, "handle %d is already associated with a link", a.Handle)
	}
	c := s.conn
	l := &link{conn: c, session: s, name: a.Name, handle: a.Handle, role: !a.Role}
	l.input.deliveryCount.Store(a.InitialDeliveryCount.Value)
	l.input.creditLimit.Store(a.InitialDeliveryCount.Value)
	c.out.Lock()
	s.links[l.handle] = l
	c.out.Unlock()
	handler, err := attachHandler(l, a)
	if err != nil {
		l.refuse(a, err)
		return nil
	}
	l.input.receiver, _ = handler.(messageReceiver)
	c.out.Lock()
	defer c.out.Unlock()
	l.handler = handler
	return nil
}

// accept queues the response to the client's attach. It fills in the fields that do not depend on the handler.
func (l *link) accept(answer *wire.Attach) {
	c := l.conn
	answer.Name, answer.Handle, answer.Role = l.name, l.handle, l.role
	answer.InitialDeliveryCount, answer.MaxMessageSize = wire.Some(0), 0
	if l.role == wire.Receiver {
		answer.InitialDeliveryCount, answer.MaxMessageSize = wire.Uint{}, uint64(c.Config.MaxMessageBytes)
	}
	c.out.Lock()
	defer c.out.Unlock()
	l.queueLocked(&item{kind: itemFrame, encoded: encodeFrame(l.session.number, answer)})
	l.accepted, l.info = true, l.infoOf(answer)
}

// refuse responds to an attach with a null terminus, and then detaches the link (§2.6.3).
func (l *link) refuse(a *wire.Attach, err error) {
	if !l.accepted && scopeOf(err) == 0 {
		l.accept(&wire.Attach{SenderSettleMode: a.SenderSettleMode})
	}
	l.failNow(err, "attach")
}

func (l *link) handleFlow(f *wire.Flow) {
	if err := l.handler.handleFlow(f); err != nil {
		l.failNow(err, "flow")
	} else if f.Echo && l.role == wire.Receiver {
		l.extendCredit(0)
	}
}

func (s *session) handleDetach(d *wire.Detach) error {
	l, err := s.findLink(d.Handle)
	if err != nil {
		return err
	}
	l.detach(d.Closed, nil)
	s.conn.out.Lock()
	defer s.conn.out.Unlock()
	delete(s.links, l.handle)
	return nil
}

// fail is failNow for any goroutine, with or without the queue's lock. It does not block, and only its first
// call has an effect.
func (l *link) fail(err error) {
	if !l.failing.Swap(true) {
		l.conn.post(func() {
			l.conn.afterResponses(func() { l.failNow(err, "transfer") })
		})
	}
}

// failNow detaches the link with an error, or ends more if the error's scope says so. The handle stays in use
// until the client's detach.
func (l *link) failNow(err error, action string) {
	switch c := l.conn; {
	case l.detached && scopeOf(err) != scopeConnection:
	case scopeOf(err) != 0:
		l.session.fail(err, action)
		l.release() // a connection's links are released later, but this one may have no handler
	case c.Closing(): // which may have caused the error
		l.release()
	default:
		l.failure = failureOf(err, action)
		e := c.fitError(c.toWireError(err, action))
		c.Log.Info("detaching link", "channel", l.session.number, "handle", l.handle, "err", e)
		l.detach(true, e)
	}
}

// detach releases the link and queues its last frame, unless it is detached.
func (l *link) detach(closed bool, e *wire.Error) {
	if l.detached {
		return
	}
	l.release()
	c, s := l.conn, l.session
	c.flushPending()
	c.out.Lock()
	defer c.out.Unlock()
	it := item{kind: itemDetach, link: l, encoded: encodeFrame(s.number, &wire.Detach{Handle: l.handle, Closed: closed, Error: e})}
	if l.role == wire.Sender {
		it.uncreditedBytes = c.backlogBytesLocked()
	}
	s.queueLocked(&it)
	if l.windowCount != nil && c.Alarmed() { // the window may open or close
		s.queueLocked(&item{kind: itemFlow})
	}
}

// release ends the link's work. A second call has no effect.
func (l *link) release() {
	if l.detached {
		return
	}
	l.conn.out.Lock()
	l.detached = true
	l.conn.out.Unlock()
	if l.windowCount != nil {
		l.windowCount.Add(-1)
	}
	l.discardPartial()
	if l.handler != nil {
		l.handler.release()
	}
}
