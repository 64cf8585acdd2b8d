package v10

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"
	"sync/atomic"

	"warren/amqp/v10/wire"
	"warren/frontend"
	"warren/mq"
)

// outgoingWindow is the outgoing window of every session. Only the client's incoming window limits transfers.
const outgoingWindow = math.MaxInt32

// session is an AMQP session. The server uses the client's numbers for its own channels and handles.
type session struct {
	failure *frontend.Failure // why the server has ended it

	conn      *connection
	number    uint16
	channel   *frontend.Channel // nil if the session was refused
	handleMax uint32

	// These change under both locks.
	links map[uint32]*link
	ended bool // the server has queued end

	releasing bool // the handler has started to release the links

	incoming incomingWindow
	output   sessionOutput
	turns    streamTurns

	publishing   publishingState
	deliveries   deliveryState
	transactions transactionState
}

// incomingWindow limits the transfer frames that the client sends (§2.5.6). Every flow renews it.
type incomingWindow struct {
	nextID         atomic.Uint32 // of the client's next transfer frame; written by the handler
	limit          atomic.Uint32 // the first id that was never permitted; written by the encoder
	renewalQueued  atomic.Bool
	remoteOutgoing atomic.Uint32 // the outgoing window that the client last announced, for lists
	// The numbers of attached links to queues and exchanges, and to the coordinator.
	publishers, coordinators atomic.Int32
	partials                 atomic.Int32 // the messages of which only some frames have arrived
}

func (c *connection) beginSession(number uint16, b *wire.Begin) error {
	switch {
	case number > c.channelMax:
		return wire.Errorf(wire.FramingError, "channel number (%d) exceeds maximum channel number (%d); "+
			"use another connection, or raise session_max_per_connection and the client's channel-max", number, c.channelMax)
	case c.sessions[number] != nil:
		return wire.Errorf(wire.IllegalState, "channel %d already has a session", number)
	case b.RemoteChannel.Set:
		return wire.Errorf(wire.IllegalState, "begin responds to a session that the server has not begun")
	}
	s := &session{conn: c, number: number, handleMax: min(b.HandleMax, c.config.LinkMax-1), links: map[uint32]*link{}}
	s.incoming.nextID.Store(b.NextOutgoingID)
	s.incoming.limit.Store(b.NextOutgoingID + c.config.MaxIncomingWindow)
	s.incoming.remoteOutgoing.Store(b.OutgoingWindow)
	s.output.nextDeliveryID = firstDeliveryID
	s.output.setWindow(0, b.IncomingWindow)
	c.flushPending()
	err := s.openChannel()
	c.out.Lock()
	c.sessions[number] = s
	c.out.Unlock()
	c.queueFrame(number, &wire.Begin{
		RemoteChannel: wire.Some(uint32(number)), IncomingWindow: c.config.MaxIncomingWindow, OutgoingWindow: outgoingWindow, HandleMax: s.handleMax,
	})
	if err != nil {
		s.fail(err, "begin")
	}
	return nil
}

func (s *session) openChannel() (err error) {
	s.channel, err = s.conn.OpenChannel(s.number+1, s.fillState) // in lists and statistics, channel 0 is the connection
	if e, ok := errors.AsType[*mq.Error](err); ok && e.Code == mq.NotAllowed {
		return wire.Errorf(wire.ResourceLimitExceeded, "%s", e.Text)
	}
	return err
}

// handleFrame handles a performative on the session's channel.
func (s *session) handleFrame(p wire.Performative, payload []byte) {
	if end, ok := p.(*wire.End); ok {
		s.handleEnd(end)
		return
	}
	if s.ended { // the client sent the frame before it received the server's end
		if t, ok := p.(*wire.Transfer); ok {
			s.recordDiscardedTransfer(t, payload)
		}
		return
	}
	var err error
	var action string
	switch p := p.(type) {
	case *wire.Transfer:
		action, err = "transfer", s.handleTransfer(p, payload)
	case *wire.Disposition:
		if p.Role == wire.Receiver { // the server settles incoming messages first, so the sender's state has no effect
			action, err = "disposition", s.handleDisposition(p)
		}
		s.conn.needsQuickAck = true
	case *wire.Flow:
		action, err = "flow", s.handleFlow(p)
	case *wire.Attach:
		action, err = "attach", s.handleAttach(p)
	case *wire.Detach:
		action, err = "detach", s.handleDetach(p)
	}
	if err != nil {
		s.fail(err, action)
	}
}

func (s *session) findLink(handle uint32) (*link, error) {
	if l := s.links[handle]; l != nil {
		return l, nil
	}
	return nil, wire.Errorf(wire.UnattachedHandle, "handle %d has no link", handle)
}

func (s *session) handleFlow(f *wire.Flow) error {
	if sent := s.output.nextTransferID.Load(); f.NextIncomingID.Set && int32(f.NextIncomingID.Value-sent) > 0 {
		return wire.Errorf(wire.WindowViolation, "next-incoming-id (%d) is ahead of the server's next-outgoing-id (%d)", f.NextIncomingID.Value, sent)
	}
	s.incoming.remoteOutgoing.Store(f.OutgoingWindow)
	if s.output.setWindow(f.NextIncomingID.Value, f.IncomingWindow) {
		s.queue(itemResume)
	}
	if !f.Handle.Set {
		if f.Echo {
			s.queue(itemFlow)
		}
		return nil
	}
	l, err := s.findLink(f.Handle.Value)
	if err == nil && !l.detached {
		l.handleFlow(f)
	}
	return err
}

// countIncomingTransfer applies the incoming window to a transfer frame, and renews the window when half of it
// is used.
func (s *session) countIncomingTransfer() error {
	w := &s.incoming
	remaining := int32(w.limit.Load() - w.nextID.Add(1))
	if remaining < 0 {
		return wire.Errorf(wire.WindowViolation, "the client has exceeded the session's incoming window")
	}
	if uint32(remaining) <= s.conn.config.MaxIncomingWindow/2 && !s.isWindowClosed() && !w.renewalQueued.Swap(true) {
		s.queue(itemFlow)
	}
	return nil
}

// isWindowClosed reports whether a resource alarm closes the incoming window. Requests to the management node
// and the coordinator are transfers too, and may free what ends the alarm. So the window stays open in a
// session without publishers, and in one with a coordinator, whose publishers only run out of link credit.
// It also stays open for the rest of a message, whose memory is reserved already.
func (s *session) isWindowClosed() bool {
	w := &s.incoming
	return s.conn.Alarmed() && w.publishers.Load() > 0 && w.coordinators.Load() == 0 && w.partials.Load() == 0
}

// countPartial counts a message of several frames that starts (1) or ends (-1).
func (s *session) countPartial(delta int32) {
	s.conn.partialCount += int(delta)
	if s.incoming.partials.Add(delta); s.conn.Alarmed() {
		s.queue(itemFlow)
	}
}

// announceWindow returns the incoming window for a flow. Only the encoder calls it.
func (s *session) announceWindow() (nextID, window uint32) {
	w := &s.incoming
	w.renewalQueued.Store(false)
	if nextID = w.nextID.Load(); s.isWindowClosed() {
		return nextID, 0 // the limit stays, because transfers may be under way
	}
	w.limit.Store(nextID + s.conn.config.MaxIncomingWindow)
	return nextID, s.conn.config.MaxIncomingWindow
}

// NotifyAlarm implements frontend.AlarmListener.
func (c *connection) NotifyAlarm() {
	hasPublishers := false
	c.out.Lock()
	for _, s := range sortedValues(c.sessions) {
		hasPublishers = hasPublishers || s.incoming.publishers.Load() > 0
		s.queueLocked(&item{kind: itemFlow})
	}
	c.out.Unlock()
	if hasPublishers {
		c.MarkBlockedIfAlarmed()
	}
}

func (s *session) handleEnd(end *wire.End) {
	c := s.conn
	if end.Error != nil {
		c.Log.Info("client ends a session with an error", "channel", s.number, "err", c.fitError(end.Error))
	}
	s.end(nil)
	c.out.Lock()
	defer c.out.Unlock()
	delete(c.sessions, s.number)
}

// fail ends the session with an error, or the connection if the error's scope says so.
func (s *session) fail(err error, action string) {
	c := s.conn
	if scopeOf(err) == scopeConnection {
		c.fail(err, action)
		return
	}
	if s.releasing || c.Closing() { // closing may have caused the error
		return
	}
	s.failure = failureOf(err, action)
	e := c.fitError(c.toWireError(err, action))
	c.Log.Warn("ending session", "channel", s.number, "err", e)
	if s.channel != nil {
		s.channel.CountError()
	}
	s.end(e)
}

// end releases the session and queues its last frame, unless it has ended.
func (s *session) end(e *wire.Error) {
	s.release()
	c := s.conn
	c.out.Lock()
	defer c.out.Unlock()
	s.queueLocked(&item{kind: itemEnd, encoded: encodeFrame(s.number, &wire.End{Error: e}), uncreditedBytes: c.backlogBytesLocked()})
	s.ended = true
}

// release releases the links and closes the channel. A second call has no effect.
func (s *session) release() {
	if s.releasing {
		return
	}
	s.releasing = true
	for _, l := range sortedValues(s.links) {
		l.release()
	}
	s.conn.flushPending()
	if s.channel != nil {
		s.channel.Close()
	}
}

// sortedValues returns a map's values in the order of their keys, so that simulations are repeatable.
func sortedValues[K cmp.Ordered, V any](m map[K]V) (values []V) {
	for _, key := range slices.Sorted(maps.Keys(m)) {
		values = append(values, m[key])
	}
	return values
}
