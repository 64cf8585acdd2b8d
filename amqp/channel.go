package amqp

import (
	"cmp"
	"context"
	"strings"
	"sync/atomic"
	"time"

	"warren/amqp/wire"
	"warren/frontend"
	"warren/mq"
)

// Ids of class channel, and of the methods of class basic that are on the hot path.
const (
	classChannel         = 20
	methodOpen           = 10
	methodClose          = 40
	methodChannelCloseOk = 41

	methodCancel  = 30
	methodPublish = 40
	methodAck     = 80
	methodReject  = 90
	methodNack    = 120
)

// channel is an open channel. Its fields belong to the goroutine that owns its slot, except deliveries, which
// the writeQueue's lock guards.
type channel struct {
	*frontend.Channel
	number            uint16
	lastDeclaredQueue string          // the queue that an empty name refers to
	changedAhead      []mq.Reply      // of the next frames in the backlog, which have already taken effect
	prefetch          uint16          // the prefetch count for new consumers
	confirms          *confirmTracker // nil until the client sends confirm.select
	tx                *tx             // nil until the client sends tx.select
	replyConsumer     *consumer       // the consumer of direct replies; nil if there is none
	replyTo           string          // the reply-to address of that consumer
	settlements       settlementBatch
	deliveries        deliveryState
	link              linkState

	// Copies of the state above for the management API, which reads them from other goroutines.
	sharedConfirms atomic.Pointer[confirmTracker]
	transactional  atomic.Bool
	sharedPrefetch atomic.Uint32
	uncommitted    uncommittedCounts
}

var errUnimplemented = mq.Errorf(mq.CommandInvalid, "unimplemented method")

// handleMethod executes a method that is not on the hot path.
func (s *slot) handleMethod(m wire.Method) error {
	if !s.backlog.Busy() {
		s.conn.needsQuickAck = false
	}
	switch m := m.(type) {
	case *wire.ChannelOpen:
		return s.openChannel()
	case *wire.ChannelClose:
		s.handleChannelClose()
	case *wire.ChannelCloseOk:
		return nil // the close has already been completed
	case *wire.ChannelFlow:
		if !m.Active {
			return mq.Errorf(mq.NotImplemented, "active=false")
		}
		s.reply(&wire.ChannelFlowOk{Active: true})
	case *wire.ChannelFlowOk:
		return nil
	case *wire.AccessRequest:
		s.reply(&wire.AccessRequestOk{Ticket: 1})

	case *wire.ExchangeDeclare:
		return s.exchangeDeclare(m)
	case *wire.ExchangeDelete:
		return s.exchangeDelete(m)
	case *wire.ExchangeBind:
		return s.exchangeBind(m)
	case *wire.ExchangeUnbind:
		return s.exchangeUnbind(m)

	case *wire.QueueDeclare:
		return s.queueDeclare(m)
	case *wire.QueueBind:
		return s.queueBind(m)
	case *wire.QueueUnbind:
		return s.queueUnbind(m)
	case *wire.QueuePurge:
		return s.queuePurge(m)
	case *wire.QueueDelete:
		return s.queueDelete(m)

	case *wire.BasicQos:
		return s.handleQos(m)
	case *wire.BasicConsume:
		return s.handleConsume(m)
	case *wire.BasicCancel:
		return s.cancelConsumer(m)
	case *wire.BasicCancelOk:
		return nil // some clients respond to the server's basic.cancel
	case *wire.BasicGet:
		return s.handleGet(m)
	case *wire.BasicRecover:
		return s.handleRecover(m.Requeue, &wire.BasicRecoverOk{})
	case *wire.BasicRecoverAsync:
		return s.handleRecover(m.Requeue, nil)

	case *wire.ConfirmSelect:
		return s.confirmSelect(m)
	case *wire.TxSelect:
		return s.txSelect()
	case *wire.TxCommit:
		return s.txCommit()
	case *wire.TxRollback:
		return s.txRollback()
	case *wire.LinkIdentify, *wire.LinkDeduplicate, *wire.LinkMark:
		return s.handleLinkMethod(m)
	default: // a method that only servers send, or that belongs on channel 0
		return errUnimplemented
	}
	return nil
}

func (s *slot) openChannel() error {
	if s.ch != nil {
		return mq.Errorf(mq.ChannelError, "second 'channel.open' seen")
	}
	if n := s.conn.ChannelCount(); n >= int(s.conn.channelMax) {
		s.conn.fail(mq.Errorf(mq.NotAllowed, "number of channels opened (%d) has reached the negotiated channel_max (%d)", n, s.conn.channelMax).WithCause(mq.ClientLimit), 0, 0) // as in RabbitMQ, the close names no method
		return nil
	}
	ch := &channel{number: s.number}
	var err error
	ch.Channel, err = s.conn.OpenChannel(s.number, func(x *frontend.ChannelState) { s.conn.out.fillChannelState(ch, x) })
	if err == frontend.ErrNoMemoryForChannel {
		s.refuseChannel(frontend.ErrNoMemoryForChannel)
		return nil
	}
	if err != nil {
		return err
	}
	ch.Returner = channelReturner{s.conn.out, ch}
	s.ch, s.closedAt = ch, time.Time{}
	s.incoming.isDiscarded = false
	s.reply(&wire.ChannelOpenOk{})
	return nil
}

// refuseChannel opens a channel and closes it at once, because an error of channel.open would end the connection.
func (s *slot) refuseChannel(e *mq.Error) {
	s.conn.RecordFailure(e, wire.MethodName(s.class, s.method))
	s.closing, s.failure = true, &frontend.Failure{Err: e, Action: wire.MethodName(s.class, s.method)}
	s.conn.out.queueMethod(s.number, &wire.ChannelOpenOk{})
	s.conn.out.queueMethod(s.number, &wire.ChannelClose{ReplyCode: e.Code, ReplyText: e.Error(), ClassID: s.class, MethodID: s.method})
}

func (s *slot) handleChannelClose() {
	ch := s.ch
	s.flushBeforeClose()
	s.releaseChannel(ch, 0, func() {
		s.closedAt = time.Now()
		s.conn.out.closeChannel(ch, &wire.ChannelCloseOk{})
	})
}

// releaseChannel removes a channel from the slot, cancels its consumers, requeues its unacknowledged messages
// and then calls onReleased. code is the reply code of the server's channel.close, or 0 if the client closed
// the channel.
func (s *slot) releaseChannel(ch *channel, code mq.Code, onReleased func()) {
	c := s.conn
	release := func(ctx context.Context) error {
		defer onReleased()
		var err error
		for _, k := range c.requeueAll(ctx, c.verdictAtClose(code), mq.Unsent, ch) {
			err = cmp.Or(err, c.session.Cancel(ctx, k.id))
		}
		if err != nil {
			c.Log.Warn("failed to cancel the consumers of a closed channel", "chan", ch.number, "err", err)
		}
		return nil
	}
	s.ch = nil
	ch.Close()
	// Neither call can fail, because release always returns nil.
	if len(c.out.allConsumers(ch)) > 0 {
		_ = s.runAsync(release)
		return
	}
	_ = release(c.Context())
}

func (s *slot) reply(m wire.Method) { s.conn.out.reply(s.ch, m) }

// resolveQueueName resolves a queue argument. An empty name refers to the last queue declared on the channel
// (§1.7.2.3).
func (s *slot) resolveQueueName(name string) (string, error) {
	if name = stripNewlines(name); name != "" {
		return name, nil
	}
	if s.ch.lastDeclaredQueue == "" {
		return "", mq.Errorf(mq.NotFound, "no previously declared queue")
	}
	return s.ch.lastDeclaredQueue, nil
}

// stripNewlines removes CR and LF from a name, as RabbitMQ does.
func stripNewlines(name string) string {
	if !strings.ContainsAny(name, "\r\n") {
		return name
	}
	return strings.NewReplacer("\r", "", "\n", "").Replace(name)
}
