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

// Bounds of what waits while a channel is busy with a slow method. When it is
// full, the reader waits.
const (
	backlogBytesMax  = 1 << 20
	backlogFramesMax = 1024
)

// slot is the place of one channel number on a connection. Channels come and
// go in it.
//
// Whoever has the baton runs the slot's frames and owns its fields: the
// connection's reader, except while a slow method runs. That one runs on a
// goroutine of its own (away), which then works off the frames that the reader
// put into the backlog, and hands the baton back once there are none.
type slot struct {
	conn   *conn
	number uint16

	ch       *channel  // nil: not open
	closing  bool      // we sent channel.close and wait for close-ok
	closedAt time.Time // when the client closed the channel
	async    bool      // the baton is not with the reader
	content  assembly
	reserved frontend.Reservation // for content

	arriving int64 // bytes of a reserved body that are not read yet; always the reader's

	// class and method name the method in hand: the offender, if there is one.
	class, method uint16

	busy atomic.Bool // the baton is not with the reader; set by the reader only
	// publishing is set while the slot is busy, once it has met a publish without a confirm.
	publishing atomic.Bool
	mu         sync.Mutex // guards all below
	notFull    sync.Cond  // on mu: the backlog has shrunk
	// backlog holds copies of frames, backlogBytes what they count for.
	backlog      []wire.Frame
	backlogBytes int
	reservations []frontend.Reservation // of the content headers that are not handled yet
}

func newSlot(c *conn, number uint16) *slot {
	s := &slot{conn: c, number: number}
	s.notFull.L = &s.mu
	return s
}

// dispatchFrame hands a frame to its channel. Only the reader calls it.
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
	if (s.arriving > 0 || f.Type == wire.FrameHeader) && !s.admitFrame(&f) {
		return
	}
	if s.busy.Load() && s.deferFrame(f) {
		return
	}
	s.handleFrame(f)
}

// slotForFrame returns the slot of a frame's channel, or nil if there is none and the
// frame does not open it.
func (c *conn) slotForFrame(f wire.Frame) *slot {
	if s := c.slots[f.Channel]; s != nil {
		return s
	}
	if !isChannelOpen(f) {
		var class, method uint16 // of content there is no offending method
		if f.Type == wire.FrameMethod {
			class, method, _ = wire.MethodID(f.Payload)
		}
		c.fail(notOpenError(f), class, method)
		return nil
	}
	if len(c.slots) >= c.slotsMax {
		c.dropClosedSlots()
	}
	s := newSlot(c, f.Channel)
	c.slots[f.Channel] = s
	return s
}

// slotsKept is how many slots a connection keeps whether or not they have channels.
const slotsKept = 64

// dropClosedSlots forgets the slots of channels that closed a while ago: a client may
// use each number once.
func (c *conn) dropClosedSlots() {
	for number, s := range c.slots {
		if !s.busy.Load() && s.ch == nil && !s.closing && s != c.lastSlot && time.Since(s.closedAt) >= closeGrace {
			delete(c.slots, number)
		}
	}
	c.slotsMax = max(slotsKept, 2*len(c.slots))
}

// closeGrace is how long after its channel.close a client may send on a channel
// without harm: its threads need not know of each other.
const closeGrace = 200 * time.Millisecond

// rejectUnlessJustClosed is the error of a frame for a channel that is not open, nil if it
// was on its way when the client closed the channel. RabbitMQ too ignores such
// frames for a moment, until the channel's process has gone.
func (s *slot) rejectUnlessJustClosed(f wire.Frame) error {
	if !s.closedAt.IsZero() && time.Since(s.closedAt) < closeGrace {
		return nil
	}
	return notOpenError(f)
}

// isChannelOpen reports whether a frame is channel.open.
func isChannelOpen(f wire.Frame) bool {
	class, method, ok := wire.MethodID(f.Payload)
	return ok && f.Type == wire.FrameMethod && class == classChannel && method == methodOpen
}

// notOpenError is the error of a frame for a channel that is not open and that does
// not open it.
func notOpenError(f wire.Frame) *mq.Error {
	if f.Type != wire.FrameMethod {
		return mq.Errorf(mq.UnexpectedFrame, "expected method frame, got non method frame instead")
	}
	return mq.Errorf(mq.ChannelError, "expected 'channel.open'")
}

// backlogFull reports whether the backlog has no room. mu is held.
func (s *slot) backlogFull() bool {
	return s.busy.Load() && (s.backlogBytes >= backlogBytesMax || len(s.backlog) >= backlogFramesMax)
}

// deferFrame copies a frame into the backlog, waiting for room. False means that
// the baton has come back.
func (s *slot) deferFrame(f wire.Frame) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.backlogFull() {
		s.mu.Unlock()
		s.conn.flushPending()
		s.mu.Lock()
	}
	for s.backlogFull() {
		s.notFull.Wait()
	}
	if !s.busy.Load() {
		return false
	}
	f.Payload = slices.Clone(f.Payload)
	s.backlog = append(s.backlog, f)
	s.backlogBytes += len(f.Payload)
	return true
}

// runAsync runs f where it may wait for the broker, with SlowTimeout to do it.
// From the reader that is a new goroutine, which takes the baton with it.
func (s *slot) runAsync(f func(ctx context.Context) error) error {
	return s.runAsyncNoTimeout(func(ctx context.Context) error {
		ctx, cancel := s.withSlowTimeout(ctx)
		defer cancel()
		return f(ctx)
	})
}

// runAsyncNoTimeout is slowly with all the time that the connection lasts.
func (s *slot) runAsyncNoTimeout(f func(ctx context.Context) error) error {
	if s.async {
		return f(s.conn.Context())
	}
	s.conn.flushBatchedSettlements() // while they are the reader's
	s.async = true
	s.busy.Store(true)
	s.conn.asyncMethods.Go(func() {
		released := false
		defer func() {
			if !released { // a panic, which ends the connection
				s.releaseOwnership(true)
			}
		}()
		defer s.conn.Recover("slow method")
		if err := f(s.conn.Context()); err != nil {
			s.fail(err)
		}
		s.drainBacklog()
		released = true
	})
	return nil
}

// withSlowTimeout is ctx for the next SlowTimeout.
func (s *slot) withSlowTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, s.conn.Config.SlowTimeout)
}

// drainBacklog handles the backlog until it is empty, and then hands the baton back.
func (s *slot) drainBacklog() {
	for {
		f, ok := s.popBacklog()
		if !ok {
			// What these frames published must not wait for the reader's next pause.
			s.conn.session.Flush()
			if s.releaseOwnership(false) {
				return
			}
			continue
		}
		s.conn.out.waitNotFull()
		s.handleFrame(f)
	}
}

func (s *slot) popBacklog() (wire.Frame, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.backlog) == 0 {
		return wire.Frame{}, false
	}
	f := s.backlog[0]
	s.backlog[0] = wire.Frame{}
	s.backlog = s.backlog[1:]
	s.backlogBytes -= len(f.Payload)
	s.notFull.Signal()
	return f, true
}

// releaseOwnership returns the baton to the reader, unless there is a backlog and
// anyway is not set. It reports whether the reader has it.
func (s *slot) releaseOwnership(force bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.backlog) > 0 && !force {
		return false
	}
	s.backlog, s.backlogBytes = nil, 0
	s.async = false
	s.publishing.Store(false)
	s.busy.Store(false)
	s.notFull.Broadcast()
	return true
}

// handleFrame runs one frame with the baton in hand.
func (s *slot) handleFrame(f wire.Frame) {
	if s.conn.Context().Err() != nil {
		s.abandon(f)
		return
	}
	if err := s.processFrame(f); err != nil {
		s.fail(err)
	}
}

// abandon discards a frame of a connection that has ended, and reports a publish without a confirm.
func (s *slot) abandon(f wire.Frame) {
	if f.Type == wire.FrameHeader && s.ch != nil && s.ch.confirms == nil && s.ch.tx == nil {
		s.conn.ReportAbandoned()
	}
}

// processFrame runs one frame.
func (s *slot) processFrame(f wire.Frame) error {
	s.takeReservation(f)
	if s.closing {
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
	if s.content.stage != stageNone { // the publish in hand is the offender
		return s.content.unexpectedFrameError()
	}
	s.class, s.method = class, method
	if s.ch == nil && !isChannelOpen(f) {
		return s.rejectUnlessJustClosed(f)
	}
	if ok && class == classBasic {
		switch method {
		case methodPublish:
			return s.publish(f.Payload)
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

// handleFrameWhileClosing ignores what was under way when we closed the channel, until
// the client has seen that (§1.5.2.5). A crossing close gets its answer.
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

// fail is the one way of an error to the client: it closes the channel, or the
// connection if the error is hard.
func (s *slot) fail(err error) {
	c := s.conn
	if c.Context().Err() != nil {
		return // the connection is going, and the error says no more than that
	}
	e := c.ClientError(err, wire.MethodName(s.class, s.method))
	if e.Hard() || s.ch == nil {
		c.fail(e, s.class, s.method)
		return
	}
	s.ch.CountError()
	action := wire.MethodName(s.class, s.method)
	c.Log.Warn("closing channel", "chan", s.number, "err", e.Error(), "method", action, "user", c.User(), c.Audit(e, action))
	ch := s.ch
	if s.content.stage != stageNone {
		s.content = assembly{}
	}
	s.releaseReservation()
	s.flushBeforeClose()
	s.closing = true
	m := &wire.ChannelClose{ReplyCode: e.Code, ReplyText: e.Error(), ClassID: s.class, MethodID: s.method}
	if !slices.ContainsFunc(c.out.allConsumers(ch), func(k *consumer) bool { return k.noAck }) {
		c.out.closeChannel(ch, m) // at once: no delivery has to go before it
	}
	s.releaseChannel(ch, e.Code, func() { c.out.closeChannel(ch, m) })
}
