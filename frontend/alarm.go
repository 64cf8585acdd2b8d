package frontend

// BlockNotifier is a Client whose protocol can notify a publisher that it is blocked.
type BlockNotifier interface {
	// NotifyBlocked is called for each change of the state, in order. It must not block.
	NotifyBlocked(blocked bool, reason string)
}

// Block marks each connection as blocked when it next publishes. The broker, not the Server,
// holds the publishes back.
func (s *Server) Block(reason string) { s.alarm.Store(&reason) }

// Unblock reverses Block.
func (s *Server) Unblock() {
	s.alarm.Store(nil)
	for _, c := range s.connections() {
		c.setBlocked(false, "")
	}
}

// Alarmed reports whether Server.Block is in effect.
func (c *Conn) Alarmed() bool { return c.server.alarm.Load() != nil }

// Blocked marks the connection as blocked until its publish proceeds. It is the default for
// mq.Publish.Waits.
func (c *Conn) Blocked(reason string) { c.setBlocked(true, reason) }

// unblockUnlessAlarm reverses Blocked, unless this node has an alarm.
func (c *Conn) unblockUnlessAlarm() {
	if c.alarmed.Load() && c.server.alarm.Load() == nil {
		c.setBlocked(false, "")
	}
}

// setBlocked records whether an alarm blocks the connection.
func (c *Conn) setBlocked(blocked bool, reason string) {
	if c.alarmed.Load() == blocked {
		return
	}
	c.blockMu.Lock()
	defer c.blockMu.Unlock()
	c.alarmed.Store(blocked)
	c.notifyBlockedLocked(reason)
}

// BeginHold implements mq.HoldListener. The connection is blocked until all holds have ended.
func (c *Conn) BeginHold(reason string) { c.changeHolds(1, reason) }

// EndHold implements mq.HoldListener.
func (c *Conn) EndHold() { c.changeHolds(-1, "") }

func (c *Conn) changeHolds(change int, reason string) {
	c.blockMu.Lock()
	defer c.blockMu.Unlock()
	c.holds += change
	c.notifyBlockedLocked(reason)
}

// notifyBlockedLocked changes the state and notifies the client in one step, so that the client's last
// notification matches the state.
func (c *Conn) notifyBlockedLocked(reason string) {
	blocked := c.alarmed.Load() || c.holds > 0
	if n, ok := c.client.(BlockNotifier); c.blocked.Swap(blocked) != blocked && ok {
		n.NotifyBlocked(blocked, reason)
	}
}
