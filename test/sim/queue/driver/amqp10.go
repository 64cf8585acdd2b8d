package driver

import (
	"errors"
	"fmt"

	"warren/amqp/wire"
	"warren/test/harness/amqp10"
	"warren/test/sim/queue/history"
)

const (
	// The frames are small, so that large messages use up the session's window.
	amqp10FrameMax = 16 << 10
	amqp10Window   = 400

	conditionNotFound = "amqp:not-found"
	conditionDeleted  = "amqp:resource-deleted"
)

// amqp10Protocol implements protocol for an AMQP 1.0 connection with one session. It sends the frames that
// correspond to the AMQP 0-9-1 methods of its only channel, so that both protocols record the same events.
type amqp10Protocol struct {
	*connection
	conn    *amqp10.Conn
	session *amqp10.Session

	amqp10Publisher
	amqp10Consumer
}

func (c *amqp10Protocol) handshake(user, password string) (err error) {
	c.conn, err = amqp10.Connect(c.socket, amqp10.Options{VHost: c.driver.name, User: user, Password: password, FrameMax: amqp10FrameMax, Window: amqp10Window})
	if refusal, ok := errors.AsType[amqp10.Error](err); ok && refusal.Condition == amqp10.Unauthorized {
		return fmt.Errorf("%w: %v", errRefused, err)
	} else if err != nil {
		return err
	}
	c.session = c.conn.Session(0)
	c.senders, c.awaited, c.unsettledByID = map[string]*sendingLink{}, map[uint32]outcomeHandler{}, map[uint32]*history.Delivery{}
	c.driver.readers.Go(func() {
		for !awaitClosed(c.ended, amqp10.HeartbeatInterval) {
			c.write([]byte(amqp10.Heartbeat))
		}
	})
	return nil
}

// flush writes the frames that flow control permits.
func (c *amqp10Protocol) flush() {
	if frames := c.conn.TakeOutput(nil); len(frames) > 0 && c.isOpen() {
		c.write(frames)
	}
}

// enqueue runs send after the messages that wait for credit.
func (c *amqp10Protocol) enqueue(send func()) {
	c.session.Enqueue(func() bool {
		send()
		return true
	})
}

func (c *amqp10Protocol) send(_ uint16, m wire.Method) {
	switch m := m.(type) {
	case wire.ChannelOpen, wire.ConfirmSelect, wire.BasicQos: // these need no frame
		c.channel.completeCall(history.Done)
	case wire.TxSelect:
		c.coordinator = c.session.AttachSender(amqp10.Composite(amqp10.Coordinator), amqp10.Unsettled)
		c.declare(func() { c.channel.completeCall(history.Done) })
	case wire.TxCommit:
		c.discharge(false)
	case wire.TxRollback:
		c.discharge(true)
	case wire.BasicConsume:
		c.attachConsumer(m)
	case wire.BasicCancel:
		c.detachOrDrain(m.ConsumerTag)
	case wire.ConnectionClose:
		c.enqueue(c.conn.Close)
	default:
		panic(fmt.Sprintf("driver: AMQP 1.0 has no equivalent of %T", m))
	}
	c.flush()
}

func (c *amqp10Protocol) readFrame() (handle func() error, err error) {
	f, err := c.conn.Read()
	if errors.As(err, new(amqp10.ProtocolError)) {
		return func() error { return c.protocolError("%v", err) }, nil
	}
	return func() error {
		defer c.flush()
		if err := c.conn.Track(f); err != nil {
			return c.protocolError("%v", err)
		}
		return c.handle(f)
	}, err
}

func (c *amqp10Protocol) handle(f *amqp10.Frame) error {
	switch {
	case f.Code == amqp10.Close && f.Error().Condition == "" && c.closing:
		c.end(history.Closed)
	case f.Code == amqp10.Close:
		c.record.Error = f.Error().Error()
		c.end(history.Lost)
	case f.Code == amqp10.End:
		return c.abandon(f.Error())
	case f.Code == amqp10.Disposition && f.Fields[0].IsTrue():
		return c.handleOutcomes(f)
	case f.Code == amqp10.Disposition:
		c.handleSettled(f)
	case c.receiverOf(f.Link) != nil:
		return c.handleOnReceiver(c.receiverOf(f.Link), f)
	case f.Code == amqp10.Detach:
		return c.handleSenderDetach(f)
	}
	return nil
}

// replyCodeOf returns the AMQP 0-9-1 reply code for an error that a client can cause, and otherwise 0.
func replyCodeOf(e amqp10.Error) int {
	return map[string]int{
		amqp10.Unauthorized: 403, conditionNotFound: 404, conditionDeleted: 404, "amqp:resource-locked": resourceLocked,
		"amqp:precondition-failed": 406, "amqp:transaction:rollback": 406,
	}[e.Condition]
}

// abandon ends the connection after an error that would close an AMQP 0-9-1 channel or connection.
func (c *amqp10Protocol) abandon(e amqp10.Error) error {
	if c.record.Error = e.Error(); replyCodeOf(e) == 0 {
		return e
	}
	c.record.End.From = min(c.record.End.From, c.driver.now()-closeNoticeDelayMax)
	c.end(history.Crashed)
	return nil
}

// recordDetach records that the broker has ended a link that it had accepted.
func (c *amqp10Protocol) recordDetach(exchange, queue string, since history.Time, e amqp10.Error) {
	h := &c.driver.history
	h.Detaches = append(h.Detaches, history.Detach{
		Span: history.Span{From: since, To: c.driver.now()}, Connection: c.record, Exchange: exchange, Queue: queue, Condition: e.Condition, Error: e.Error(),
	})
}
