package frontend

import (
	"time"

	"warren/mq"
)

// BlockNotifier is a Client whose protocol can notify a publisher that it is blocked.
type BlockNotifier interface {
	// NotifyBlocked is called for each change of the state, in order. It must not block.
	NotifyBlocked(blocked bool, reason string)
}

// AlarmListener is a Client whose protocol can stop a publisher before it publishes.
type AlarmListener interface {
	// NotifyAlarm is called after the result of Conn.Alarmed has changed. It must not block.
	NotifyAlarm()
}

// Block starts a resource alarm: each connection is marked as blocked when it next publishes. The broker, not
// the Server, delays the publishes.
func (s *Server) Block(alarm mq.Alarm) {
	if s.alarm.Swap(&alarm) == nil {
		for _, c := range s.connections() {
			c.notifyAlarm()
		}
	}
}

// Unblock ends the alarm and unblocks all connections.
func (s *Server) Unblock() {
	wasAlarmed := s.alarm.Swap(nil) != nil
	for _, c := range s.connections() {
		if c.setBlocked(false, ""); wasAlarmed {
			c.notifyAlarm()
		}
	}
}

func (c *Conn) notifyAlarm() {
	if l, ok := c.client.(AlarmListener); ok {
		l.NotifyAlarm()
	}
}

// Alarmed reports whether Server.Block is in effect.
func (c *Conn) Alarmed() bool { return c.server.alarm.Load() != nil }

// MarkBlocked marks the connection as blocked until its publish proceeds. It is the default for the callback
// mq.Publish.Waits.
func (c *Conn) MarkBlocked(reason string) { c.setBlocked(true, reason) }

// MarkBlockedIfAlarmed marks the connection as blocked until the end of this node's alarm, if there is one.
func (c *Conn) MarkBlockedIfAlarmed() {
	if alarm := c.server.alarm.Load(); alarm != nil {
		c.MarkBlocked(alarm.Text)
		c.UnblockUnlessAlarm() // the alarm may have cleared meanwhile
	}
}

// UnblockUnlessAlarm reverses MarkBlocked, unless this node has an alarm.
func (c *Conn) UnblockUnlessAlarm() {
	if c.blockedByAlarm.Load() && c.server.alarm.Load() == nil {
		c.setBlocked(false, "")
	}
}

func (c *Conn) setBlocked(blocked bool, reason string) {
	if c.blockedByAlarm.Load() == blocked {
		return
	}
	c.blockMu.Lock()
	defer c.blockMu.Unlock()

	switch {
	case blocked:
		c.blockReason = reason
	case c.blockedMessages > 0:
		return
	default:
		c.in.unblockedOffset.Store(int64(time.Since(c.in.createdAt)))
	}
	c.blockedByAlarm.Store(blocked)
	c.notifyBlockedLocked(reason)
}

// keepBlocked follows MarkBlocked, and keeps the connection blocked until done is called. The connection's other channels
// may publish meanwhile, and an alarm may end while the message's own queue is still blocked.
func (c *Conn) keepBlocked() (done func()) {
	c.blockMu.Lock()
	defer c.blockMu.Unlock()
	if c.blockedMessages++; c.blockedMessages == 1 {
		c.beginBlockedInput()
	}
	if c.blockReason != "" { // another channel may have unblocked the connection since MarkBlocked
		c.blockedByAlarm.Store(true)
		c.notifyBlockedLocked(c.blockReason)
	}

	return func() {
		c.blockMu.Lock()
		defer c.blockMu.Unlock()
		if c.blockedMessages--; c.blockedMessages == 0 {
			c.endBlockedInput()
		}
	}
}

// BeginHold implements mq.HoldListener. It is called when the broker starts to delay the connection's
// publishes. The connection is blocked until each BeginHold is matched by an EndHold.
func (c *Conn) BeginHold(reason string) { c.addHolds(1, reason) }

// EndHold implements mq.HoldListener.
func (c *Conn) EndHold() { c.addHolds(-1, "") }

func (c *Conn) addHolds(delta int, reason string) {
	c.blockMu.Lock()
	defer c.blockMu.Unlock()
	c.holdCount += delta
	c.notifyBlockedLocked(reason)
}

// notifyBlockedLocked changes the state and notifies the client in one step, so that the client's last
// notification matches the state.
func (c *Conn) notifyBlockedLocked(reason string) {
	blocked := c.blockedByAlarm.Load() || c.holdCount > 0
	if n, ok := c.client.(BlockNotifier); c.blocked.Swap(blocked) != blocked && ok {
		n.NotifyBlocked(blocked, reason)
	}
}
