package driver

import (
	"bytes"

	"warren/mq/amqp10/codec"
	"warren/test/harness/amqp10"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// amqp10Publisher is the publishing side of an AMQP 1.0 connection, with its transactions.
type amqp10Publisher struct {
	senders     map[string]*sendingLink // by address; the relay has none
	lastSender  *sendingLink
	awaited     map[uint32]outcomeHandler // by delivery ID
	coordinator *amqp10.Link
	transaction []byte // the ID of the transaction that a transactional client always has open
}

type outcomeHandler func(outcome codec.Value) error

type sendingLink struct {
	*amqp10.Link
	exchange, queue string // at most one is set
	since           history.Time
}

// awaitOutcomes holds back later frames until all earlier deliveries have their outcomes.
func (c *amqp10Protocol) awaitOutcomes() {
	c.session.Enqueue(func() bool { return len(c.awaited) == 0 })
}

// senderFor returns the link for a message, and attaches it if necessary.
func (c *amqp10Protocol) senderFor(m *history.Message, address string) *sendingLink {
	l, target := &sendingLink{exchange: m.Exchange, since: m.From}, amqp10.Composite(amqp10.Target, address)
	if c.record.AMQP10 == ops.Relay {
		l.exchange, address, target = "", "", amqp10.Composite(amqp10.Target)
	} else if m.Exchange == "" {
		l.queue = m.Key
	}
	if c.senders[address] == nil {
		l.Link = c.session.AttachSender(target, amqp10.Unsettled)
		c.senders[address] = l
	}
	return c.senders[address]
}

func (c *amqp10Protocol) appendMessage(frames []byte, m *history.Message) []byte {
	ch, address := c.channel, amqp10.Address(m.Exchange, c.driver.brokerName(m.Key))
	l, tag := c.senderFor(m, address), ch.lastConfirmTag
	if l != c.lastSender { // the model expects the order of a channel, but only each link has an order
		c.awaitOutcomes()
		c.lastSender = l
	}
	c.driver.sentAddresses[m.ID] = address
	l.Send(false, func(id uint32) ([]byte, any) {
		message := appendBareMessage(appendAnnotations(nil, m), m, address)
		if ch.record.Transactional {
			c.awaited[id] = c.handleTransactionalOutcome
			return message, amqp10.Composite(amqp10.Transactional, c.transaction)
		}
		c.awaited[id] = func(outcome codec.Value) error {
			if m.Returned = amqp10.CodeOf(outcome) == amqp10.Released; m.Returned || amqp10.CodeOf(outcome) == amqp10.Accepted {
				ch.confirm(tag, false, history.Done)
			} else {
				ch.confirm(tag, false, history.Unknown)
			}
			return nil
		}
		return message, nil
	})
	return c.conn.TakeOutput(frames)
}

// doubtReleases is called when the connection ends. A message without an outcome may have made its link fail.
// The broker then releases the messages behind it, although they may be routable.
func (c *amqp10Protocol) doubtReleases() {
	mayFollowFailure := false
	for _, m := range c.driver.history.Messages {
		switch {
		case m.Channel != c.channel.record:
		case m.To == history.Never:
			mayFollowFailure = true
		case m.Returned && mayFollowFailure:
			m.Returned, m.Outcome = false, history.Unknown
		}
	}
}

// handleTransactionalOutcome gives up a transaction that lacks one of its messages.
func (c *amqp10Protocol) handleTransactionalOutcome(outcome codec.Value) error {
	if amqp10.CodeOf(outcome) == amqp10.Transactional {
		outcome = amqp10.Field(outcome, 1)
	}
	if amqp10.CodeOf(outcome) == amqp10.Rejected {
		return c.abandon(rejectionOf(outcome))
	}
	return nil
}

func rejectionOf(outcome codec.Value) amqp10.Error { return amqp10.ErrorOf(amqp10.Field(outcome, 0)) }

func (c *amqp10Protocol) handleOutcomes(f *amqp10.Frame) error {
	for id, last := f.Range(); id <= last && c.isOpen(); id++ {
		handle := c.awaited[id]
		if handle == nil {
			return c.protocolError("delivery %d has an outcome, but awaits none", id)
		}
		delete(c.awaited, id)
		if err := handle(f.Fields[4]); err != nil {
			return err
		}
	}
	return nil
}

func (c *amqp10Protocol) handleSenderDetach(f *amqp10.Frame) error {
	if call := c.channel.pendingCall; f.Link == c.coordinator && call != nil && call.request.Op == ops.Commit { // it is in doubt
		c.failDischarge(f.Error())
		return nil
	}
	for _, l := range c.senders {
		if l.Link == f.Link && l.Attached {
			c.recordDetach(l.exchange, l.queue, l.since, f.Error())
		}
	}
	return c.abandon(f.Error())
}

// control sends a message to the coordinator, and holds back later frames until its outcome has arrived.
func (c *amqp10Protocol) control(message func() []byte, handle outcomeHandler) {
	c.awaitOutcomes()
	c.coordinator.Send(false, func(id uint32) ([]byte, any) {
		c.awaited[id] = handle
		return message(), nil
	})
	c.awaitOutcomes()
}

func (c *amqp10Protocol) declare(onDeclared func()) {
	c.control(amqp10.DeclareMessage, func(outcome codec.Value) error {
		if amqp10.CodeOf(outcome) != amqp10.Declared {
			return c.protocolError("a transaction was not declared: %v", rejectionOf(outcome))
		}
		c.transaction = bytes.Clone(amqp10.Field(outcome, 0).Data)
		onDeclared()
		return nil
	})
}

// failDischarge ends the connection, as a failed tx.commit ends its channel.
func (c *amqp10Protocol) failDischarge(e amqp10.Error) {
	r := c.channel.pendingCall.request
	r.Code, r.Error, c.record.Error = replyCodeOf(e), e.Error(), e.Error()
	c.end(history.Crashed)
}

// discharge ends the open transaction, and declares the next.
func (c *amqp10Protocol) discharge(fail bool) {
	ch, settled := c.channel, c.settledInTransaction
	c.settledInTransaction = nil
	c.control(func() []byte { return amqp10.DischargeMessage(c.transaction, fail) }, func(outcome codec.Value) error {
		if amqp10.CodeOf(outcome) != amqp10.Accepted {
			c.failDischarge(rejectionOf(outcome))
			return nil
		}
		if !fail {
			c.releaseCredit(settled...)
		}
		ch.completeCall(history.Done)
		return nil
	})
	c.declare(func() {})
}
