package v10

import (
	"context"
	"errors"
	"sync/atomic"

	"warren/amqp/v10/address"
	"warren/amqp/v10/wire"
	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/amqp10/codec"
)

const (
	// pooledBytesMax is the size of the largest message that uses a pooled buffer.
	pooledBytesMax = 256 << 10

	// A publisher's credit covers about creditBytes of messages of its recent size, and at least creditMin
	// messages. Before the first message, the size is assumed to be initialMessageBytes.
	creditBytes         = 4 << 20
	creditMin           = 8
	initialMessageBytes = 16 << 10
)

// publisher is a link on which the client sends messages to a queue or an exchange.
//
// The handler publishes a message only if the broker takes it without waiting. Otherwise the message and those that
// follow it go to the link's backlog, which counts against its credit. A slow queue therefore stops only the links
// that publish to it.
type publisher struct {
	incomingLink
	link      *link
	node      address.Node
	anonymous bool // each message has its address in "to"
	// settlesSecond means that the client settles a message after it has received the outcome. The link does not
	// wait for that, because it cannot be resumed.
	settlesSecond bool
	stopWatch     func() // nil unless the target is a queue

	failure      atomic.Pointer[error] // ends the link; no message is published after it
	averageBytes atomic.Int64
	unconfirmed  atomic.Int64
	backlog      backlog
	refusedBy    map[uint64]string // the full queue, by delivery-id; guarded by the write queue's lock

	// The handler owns these.
	message     amqp10.Message
	publish     mq.Publish
	lastTo      string
	lastRoute   address.Address // of lastTo
	lastSubject string
}

func (c *connection) resolver() address.Resolver {
	return address.Resolver{Session: c.broker, PermitV1: c.config.PermitAddressV1}
}

func attachPublisher(l *link, a *wire.Attach) (linkHandler, error) {
	if a.Target == nil {
		return nil, wire.Errorf(wire.InvalidField, "a sending link needs a target; for the anonymous relay, leave out only its address")
	}
	p := &publisher{link: l, anonymous: !a.Target.HasAddress && !a.Target.Dynamic, settlesSecond: a.ReceiverSettleMode == wire.ReceiverSecond}
	p.initBacklog()
	if !p.anonymous {
		if err := l.conn.callBroker(func(ctx context.Context) error { return p.resolveTarget(ctx, a.Target) }); err != nil {
			p.releaseTarget()
			return nil, escalateRefusal(err)
		}
		a.Target.Address, a.Target.HasAddress = p.node.Address, true
	}
	l.target = &p.node.Route
	l.accept(&wire.Attach{SenderSettleMode: a.SenderSettleMode, ReceiverSettleMode: a.ReceiverSettleMode, Source: a.Source, Target: a.Target})
	p.averageBytes.Store(initialMessageBytes)
	p.renewCredit()
	return p, nil
}

func (p *publisher) resolveTarget(ctx context.Context, t *wire.Target) (err error) {
	c := p.link.conn
	if p.node, err = c.resolver().Target(ctx, terminusOf(&t.Terminus)); err != nil || p.node.Queue == "" {
		return err
	}
	queue := p.node.Queue
	p.stopWatch, err = c.broker.WatchQueue(ctx, queue, func() {
		p.fail(wire.Errorf(wire.ResourceDeleted, "queue '%s' in vhost '%s' was deleted", queue, c.VHost()))
	})
	return err
}

func terminusOf(t *wire.Terminus) address.Terminus {
	otherKind := !t.Capabilities.IsNull() && !t.Capabilities.HasSymbol(address.TemporaryQueue)
	return address.Terminus{Address: t.Address, Durable: t.Durable > 0, Dynamic: t.Dynamic, OtherKind: otherKind, Topic: t.Capabilities.HasSymbol("topic")}
}

// escalateRefusal makes a missing permission end the session, as in RabbitMQ.
func escalateRefusal(err error) error {
	if e, ok := errors.AsType[*mq.Error](err); ok && e.Code == mq.AccessRefused {
		return sessionError(err)
	}
	return err
}

// fail ends the link. Any goroutine may call it.
func (p *publisher) fail(err error) {
	if p.failure.CompareAndSwap(nil, &err) {
		p.link.fail(err)
	}
}

// recheck returns an error if the user may not publish to the link's target. The messages of the anonymous relay
// are checked one by one.
func (p *publisher) recheck(ctx context.Context) error {
	if p.anonymous {
		return nil
	}
	return p.link.conn.broker.CheckTarget(ctx, p.node.Route.Exchange)
}

func (p *publisher) describe(info *linkInfo) { info.Unconfirmed = int(p.unconfirmed.Load()) }

func (p *publisher) release() {
	p.awaitBacklogAtDetach()
	p.releaseTarget()
}

func (p *publisher) releaseTarget() {
	if p.stopWatch != nil {
		p.stopWatch()
	}
	c := p.link.conn
	if !p.node.Temporary || c.Closing() { // the queue is exclusive, so it ends with the connection
		return
	}
	if err := c.callBroker(func(ctx context.Context) error { return c.resolver().Release(ctx, p.node) }); err != nil {
		c.Log.Warn("failed to delete the dynamic queue of a link", "queue", p.node.Queue, "err", err)
	}
}

func (p *publisher) receive(m *incomingMessage) error {
	if failure := p.failure.Load(); failure != nil {
		p.link.conn.RecordDiscarded(failureOf(*failure, actionPublish), p.link.identify(m.payload))
		return *failure
	}
	average := p.averageBytes.Load()
	p.averageBytes.Store(average + (int64(len(m.payload))-average)/8)
	err := p.take(m)
	p.message, p.publish = amqp10.Message{}, mq.Publish{} // so that an idle link does not retain the message
	if err == nil && p.link.credit() <= p.fullCredit()/2 {
		p.renewCredit()
	}
	return err
}

// take publishes a message, or adds it to the backlog.
func (p *publisher) take(m *incomingMessage) error {
	if m.state.Transactional {
		return p.stage(m)
	}
	if err := p.buildPublish(m, true); err != nil {
		return p.refuse(m.id, m.settled, err)
	}
	publish, s := &p.publish, p.link.session
	if !m.settled {
		publish.Confirm, publish.Tag, publish.Mandatory = p, uint64(m.id), true
		p.countUnconfirmed(1)
	}
	s.channel.CountPublishes(1, len(publish.Content.Body()), !m.settled)
	if p.backlog.Busy() {
		p.postpone(publish)
		return nil
	}
	outcome, err := s.channel.TryPublish(p.link.conn.Context(), publish)
	if outcome.MustWait() {
		p.postpone(publish)
		return nil
	}
	return p.finishPublish(publish, outcome, err)
}

// buildPublish converts a message into p.publish, in pooled memory if the caller does not keep it.
func (p *publisher) buildPublish(m *incomingMessage, pooled bool) error {
	c, message := p.link.conn, &p.message
	if m.format != 0 {
		return wire.Errorf(wire.NotImplemented, "message-format %d is not supported; use 0", m.format)
	}
	if err := message.Parse(m.payload); err != nil {
		return err
	}
	if err := c.InterceptAMQP10(message); err != nil {
		p.recordRefused(message)
		return wire.Errorf(wire.MessageSizeExceeded, "%s", c.ClientError(err, actionPublish).Text)
	}
	route, err := p.routeOf(message)
	if err != nil {
		p.recordRefused(message)
		return err
	}
	var buf []byte
	if size := message.ContentBytes(route.Exchange, route.Key); pooled && size <= pooledBytesMax {
		buf = c.buffers.Get(size)
	}
	p.publish = mq.Publish{
		Content:    message.ContentIn(buf, route.Exchange, route.Key),
		Persistent: message.Durable, Priority: message.Priority, ExpirationMs: message.TTLMs,
	}
	return nil
}

var errInvalidMessage = mq.Errorf(mq.PreconditionFailed, "the size or the address of the message is invalid")

// recordRefused records a message that is refused before it has a route, under the target of its link.
func (p *publisher) recordRefused(m *amqp10.Message) {
	p.link.conn.RecordRefusedMessage(errInvalidMessage, m.ContentIn(nil, p.node.Route.Exchange, p.node.Route.Key))
}

// routeOf returns the exchange and the routing key of a message. It allocates only if they differ from those of the
// previous message.
func (p *publisher) routeOf(m *amqp10.Message) (address.Address, error) {
	route := p.node.Route
	if p.anonymous {
		if err := p.parseTo(m.Property(amqp10.FieldTo)); err != nil {
			return route, err
		}
		if p.lastTo[0] != '/' && isForJMSTopic(m) {
			return route, address.CheckTopic(p.lastTo)
		}
		route = p.lastRoute
	}
	if route.KeyFromSubject {
		subject := m.Property(amqp10.FieldSubject).Data
		if len(subject) > address.NameBytesMax {
			return route, wire.Errorf(wire.PreconditionFailed, "the subject is the routing key, so it must not be longer than %d bytes", address.NameBytesMax)
		}
		if string(subject) != p.lastSubject {
			p.lastSubject = string(subject)
		}
		route.Key = p.lastSubject
	}
	return route, nil
}

// isForJMSTopic reports whether a JMS client has marked a message's "to" as a topic.
func isForJMSTopic(m *amqp10.Message) bool {
	const topic = 1
	kind, ok := m.Lookup("x-opt-jms-dest").Integer()
	return ok && kind == topic
}

// parseTo sets lastRoute to the address of a message on the anonymous relay.
func (p *publisher) parseTo(to codec.Value) error {
	if !to.IsText() || len(to.Data) == 0 {
		return wire.Errorf(wire.PreconditionFailed, "anonymous terminus requires 'to' address to be set")
	}
	if string(to.Data) == p.lastTo {
		return nil
	}
	text := string(to.Data)
	route, err := address.Parse(text, p.link.conn.config.PermitAddressV1)
	if err != nil {
		return wire.Errorf(wire.PreconditionFailed, "bad 'to' address string: %s", p.link.conn.ClientError(err, actionPublish).Text)
	}
	p.lastTo, p.lastRoute = text, route
	return nil
}

// finishPublish handles the result of a publish that was not postponed. An error ends the link.
func (p *publisher) finishPublish(publish *mq.Publish, outcome mq.Outcome, err error) error {
	if publish.Copied && len(publish.Content) <= pooledBytesMax {
		p.link.conn.buffers.Put(publish.Content)
	}
	settled := !publish.Mandatory
	switch {
	case err != nil:
		return p.handlePublishError(publish.Tag, settled, err)
	case outcome != mq.Pending && !settled:
		p.Confirm(publish.Tag, outcome)
	}
	return nil
}

// fullCredit returns the number of messages that the client may have on their way or in the backlog.
func (p *publisher) fullCredit() uint32 {
	return min(uint32(max(creditBytes/max(p.averageBytes.Load(), 1), creditMin)), p.link.conn.config.MaxLinkCredit)
}

func (p *publisher) renewCredit() {
	out := p.link.conn.out
	out.Lock()
	defer out.Unlock()
	p.renewCreditLocked()
}

// renewCreditLocked grants credit once half of it is used by messages that the broker has taken.
func (p *publisher) renewCreditLocked() {
	full, waiting := p.fullCredit(), uint32(p.backlog.count.Load())
	if p.link.credit()+waiting <= full/2 && p.failure.Load() == nil {
		p.link.grantLocked(full - waiting)
	}
}
