package amqp

import (
	"warren/amqp/wire"
	"warren/frontend"
)

// Buffers implements frontend.Client.
func (c *conn) Buffers() (allocated, pending int) {
	allocated = int(c.readBufferBytes.Load())
	pending, busy := c.out.PendingBytes()
	if busy { // a busy writer has a buffer
		allocated += pending + frontend.WriteBytes
	}
	return allocated, pending
}

// NotifyBlocked implements frontend.BlockNotifier, for clients that announced the capability.
func (c *conn) NotifyBlocked(blocked bool, reason string) {
	switch {
	case !c.caps.connectionBlocked:
	case blocked:
		c.out.queueMethod(0, &wire.ConnectionBlocked{Reason: reason})
	default:
		c.out.queueMethod(0, &wire.ConnectionUnblocked{})
	}
}

// fillChannelState fills in a channel's state for the management API. Any goroutine may call it.
func (o *writeQueue) fillChannelState(ch *channel, state *frontend.ChannelState) {
	state.Transactional, state.Prefetch = ch.transactional.Load(), int(ch.sharedPrefetch.Load())
	state.Uncommitted, state.AcksUncommitted = int(ch.uncommitted.publishes.Load()), int(ch.uncommitted.settlements.Load())
	if confirms := ch.sharedConfirms.Load(); confirms != nil {
		state.Confirm, state.Unconfirmed = true, confirms.pendingCount()
	}
	o.Lock()
	defer o.Unlock()
	deliveries := &ch.deliveries
	state.GlobalLimit, state.Unacked = deliveries.globalPrefetch, deliveries.unacked.Len()
}

// pendingCount returns the number of publishes that have no outcome yet.
func (c *confirmTracker) pendingCount() (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, state := range c.window[c.head:] {
		if state == confirmPending {
			n++
		}
	}
	return n
}
