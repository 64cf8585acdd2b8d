package amqp

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/amqp/wire"
	"warren/frontend"
	"warren/mq"
)

// slot holds the state of one channel number on a connection, across successive channels.
//
// One goroutine at a time owns a slot: it handles the slot's frames and may access its fields. The owner is
// the connection's reader, except during a method that may block. That method runs on a new goroutine, which
// then drains the frames that the reader added to the backlog, and returns ownership when there are none.
type slot struct {
	conn   *conn
	number uint16

	ch                 *channel          // nil if the channel is not open
	closing            bool              // the server sent channel.close and awaits close-ok
	failure            *frontend.Failure // the cause of closing
	closedAt           time.Time         // when the client closed the channel
	incoming           partialPublish
	contentReservation frontend.Reservation // the memory reserved for the message in incoming

	unreadBodyBytes int64 // unread bytes of a reserved body; always owned by the reader

	// class and method identify the current method, for error reports.
	class, method uint16

	backlog frontend.BacklogQueue[deferredWork] // busy while the reader is not the owner
	// deferredCloses counts the channel.close frames in the backlog.
	deferredCloses atomic.Int32
	// publishingWithoutConfirms is set from the first publish without a confirm. It applies only while the slot is busy.
	publishingWithoutConfirms atomic.Bool
	mu                        sync.Mutex             // guards all below
	reservations              []frontend.Reservation // one for each large body whose header is not yet handled
}

func newSlot(c *conn, number uint16) *slot {
	s := &slot{conn: c, number: number}
	s.backlog.Init(c.Conn, s)
	return s
}

// dispatchFrame passes a frame to its channel. Only the reader calls it.
func (c *conn) dispatchFrame(f wire.Frame) {
	s := c.lastSlot
	if s == nil || s.number != f.Channel {
		if s = c.slotForFrame(f); s == nil {
			return
		}
		c.lastSlot = s
	}
	if c.batchingSlot != nil && (c.batchingSlot != s || !continuesBatch(f)) {
		c.flushBatchedSettlements()
	}
	if (s.unreadBodyBytes > 0 || f.Type == wire.FrameHeader) && !s.reserveForFrame(&f) {
		return
	}
	if s.backlog.Busy() && s.deferFrame(f) {
		return
	}
	s.handleFrame(f)
}

// slotForFrame returns the slot of a frame's channel, creating it for channel.open. If there is none, it
// fails the connection and returns nil.
func (c *conn) slotForFrame(f wire.Frame) *slot {
	if s := c.slots[f.Channel]; s != nil {
		return s
	}
	if !isChannelOpen(f) {
		var class, method uint16 // zero for a content frame
		if f.Type == wire.FrameMethod {
			class, method, _ = wire.MethodID(f.Payload)
		}
		c.fail(notOpenError(f), class, method)
		return nil
	}
	if len(c.slots) >= c.slotPruneThreshold {
		c.dropClosedSlots()
	}
	s := newSlot(c, f.Channel)
	c.slots[f.Channel] = s
	return s
}

// retainedSlotsMin is the number of slots that a connection retains even if their channels are closed.
const retainedSlotsMin = 64

// dropClosedSlots removes the slots of channels that closed at least closeGrace ago. Otherwise the slots of a
// client that never reuses channel numbers would accumulate.
func (c *conn) dropClosedSlots() {
	for number, s := range c.slots {
		if !s.backlog.Busy() && s.ch == nil && !s.closing && s != c.lastSlot && time.Since(s.closedAt) >= closeGrace {
			delete(c.slots, number)
		}
	}
	c.slotPruneThreshold = max(retainedSlotsMin, 2*len(c.slots))
}

// closeGrace is how long a channel's frames are ignored after the client's channel.close. Another thread of
// the client may still be sending on the channel.
const closeGrace = 200 * time.Millisecond

// rejectUnlessJustClosed returns the error for a frame on a channel that is not open, or nil within
// closeGrace of the client's close. RabbitMQ also ignores such frames briefly, until the channel's process
// exits.
func (s *slot) rejectUnlessJustClosed(f wire.Frame) error {
	if !s.closedAt.IsZero() && time.Since(s.closedAt) < closeGrace {
		s.recordDiscardedFrame(f, closedByClient)
		return nil
	}
	return notOpenError(f)
}

func isChannelOpen(f wire.Frame) bool {
	class, method, ok := wire.MethodID(f.Payload)
	return ok && f.Type == wire.FrameMethod && class == classChannel && method == methodOpen
}

func isChannelClose(f wire.Frame) bool {
	class, method, ok := wire.MethodID(f.Payload)
	return ok && f.Type == wire.FrameMethod && class == classChannel && method == methodClose
}

// notOpenError returns the error for a frame other than channel.open on a channel that is not open.
func notOpenError(f wire.Frame) *mq.Error {
	if f.Type != wire.FrameMethod {
		return mq.Errorf(mq.UnexpectedFrame, "expected method frame, got non method frame instead")
	}
	return mq.Errorf(mq.ChannelError, "expected 'channel.open'")
}

// runAsync runs f, which may block on the broker, with the timeout of a request. If the caller is the
// reader, f runs on a new goroutine, which takes ownership of the slot.
func (s *slot) runAsync(f func(ctx context.Context) error) error {
	return s.runAsyncNoTimeout(func(ctx context.Context) error {
		ctx, cancel := s.conn.WithRequestTimeout(ctx)
		defer cancel()
		return f(ctx)
	})
}

// runAsyncNoTimeout runs f as runAsync does, but without a deadline.
func (s *slot) runAsyncNoTimeout(f func(ctx context.Context) error) error {
	if s.backlog.Busy() {
		return f(s.conn.Context())
	}
	s.publishingWithoutConfirms.Store(false)
	s.deferMethod(f, 0)
	return nil
}

// handleFrame processes a frame and reports any error to the client. The caller owns the slot.
func (s *slot) handleFrame(f wire.Frame) {
	if s.conn.Context().Err() != nil {
		s.discardFrame(f)
		return
	}
	if err := s.processFrame(f); err != nil {
		s.fail(err)
	}
}

// discardFrame discards a frame of a connection that has ended. If the frame belongs to a publish without a
// confirm, it reports the message as dropped.
func (s *slot) discardFrame(f wire.Frame) {
	s.recordDiscardedFrame(f, s.conn.Failure())
	if f.Type == wire.FrameHeader && s.ch != nil && s.ch.confirms == nil && s.ch.tx == nil {
		s.conn.ReportAbandoned()
	}
}

func (s *slot) processFrame(f wire.Frame) error {
	s.takeReservation(f)
	if s.closing {
		s.recordDiscardedFrame(f, s.failure)
		s.releaseReservation()
		return s.handleFrameWhileClosing(f)
	}
	if f.Type != wire.FrameMethod {
		if f.Type == frameRecheck {
			return s.recheckConsumers()
		}
		if s.ch == nil {
			s.class, s.method = 0, 0
			s.releaseReservation()
			return s.rejectUnlessJustClosed(f)
		}
		return s.handleContentFrame(f)
	}
	class, method, ok := wire.MethodID(f.Payload)
	if s.incoming.stage != stageNone { // the error names the incomplete publish
		return s.incoming.unexpectedFrameError()
	}
	s.class, s.method = class, method
	if s.ch == nil && !isChannelOpen(f) {
		return s.rejectUnlessJustClosed(f)
	}
	if s.conn.HasOrphans() && !s.conn.awaitOrphansBefore(class, method) {
		return s.conn.Context().Err()
	}
	if ok && class == classBasic {
		switch method {
		case methodPublish:
			return s.handlePublish(f.Payload)
		case methodAck, methodNack, methodReject:
			return s.handleSettlement(method, f.Payload)
		}
	}
	m, err := wire.ParseMethod(f.Payload)
	if err != nil {
		return err
	}
	return s.handleMethod(m)
}

// awaitOrphansBefore reports whether a method may take effect, although a client that has gone has left earlier messages.
func (c *conn) awaitOrphansBefore(class, method uint16) bool {
	const classConfirm, classTx, methodTxSelect, methodTxCommit = 85, 90, 10, 20
	switch {
	case class == classChannel, class == classBasic && method == methodCancel:
		return true // they do no more than the end of the connection
	case class == classBasic && method == methodPublish:
		return true // it waits behind them
	case class == wire.ClassLink, class == classConfirm, class == classTx && method == methodTxSelect:
		return true // they only affect later publishes
	case class == classTx && method == methodTxCommit:
		return c.AwaitOrphansToCommit()
	case addsRoute(class, method):
		// Later messages may need it, and it takes no queue from the earlier ones. It may therefore pass them in the end.
		return c.AwaitOrphans() || c.Context().Err() == nil
	}
	return c.AwaitOrphans()
}

// addsRoute reports whether a method declares or binds an exchange or a queue.
func addsRoute(class, method uint16) bool {
	const classExchange, classQueue, methodDeclare, methodQueueBind, methodExchangeBind = 40, 50, 10, 20, 30
	switch class {
	case classExchange:
		return method == methodDeclare || method == methodExchangeBind
	case classQueue:
		return method == methodDeclare || method == methodQueueBind
	}
	return false
}

// handleFrameWhileClosing ignores frames between the server's channel.close and the client's close-ok
// (§1.5.2.5). It responds to a simultaneous close from the client.
func (s *slot) handleFrameWhileClosing(f wire.Frame) error {
	class, method, _ := wire.MethodID(f.Payload)
	if f.Type != wire.FrameMethod || class != classChannel {
		return nil
	}
	switch method {
	case methodChannelCloseOk:
		s.closing = false
	case methodClose:
		s.conn.out.queueMethod(s.number, &wire.ChannelCloseOk{})
	}
	return nil
}

// fail reports an error to the client by closing the channel, or the connection if the error is hard. All
// errors of a channel pass through it.
func (s *slot) fail(err error) {
	c := s.conn
	if c.Context().Err() != nil {
		return // the error is only a consequence of the connection closing
	}
	action := wire.MethodName(s.class, s.method)
	e := c.ClientError(err, action)
	s.failure = &frontend.Failure{Err: e, Action: action}
	if s.incoming.stage == stageBody { // its frames are at fault
		c.RecordRefusedMessage(e, s.incoming.publish.Content)
	}
	if s.incoming.stage != stageNone {
		s.incoming = partialPublish{}
	}

	if e.Hard() || s.ch == nil {
		s.closing = true // the other channels may still drain their backlogs
		c.fail(e, s.class, s.method)
		return
	}
	s.ch.CountError()
	c.Log.Warn("closing channel", "chan", s.number, "err", e.Error(), "method", action, c.Audit(e, action))
	ch := s.ch
	ch.RecordTransactionsDiscarded(s.failure)
	s.releaseReservation()
	s.flushBeforeClose()
	s.closing = true
	m := &wire.ChannelClose{ReplyCode: e.Code, ReplyText: e.Error(), ClassID: s.class, MethodID: s.method}
	if !slices.ContainsFunc(c.out.allConsumers(ch), func(k *consumer) bool { return k.noAck }) {
		c.out.closeChannel(ch, m) // close immediately, because there are no no-ack deliveries to send first
	}
	s.releaseChannel(ch, e.Code, func() { c.out.closeChannel(ch, m) })
}
