package amqp

import (
	"sync"

	"warren/amqp/wire"
	"warren/mq"
	"warren/mq/format"
)

// confirmSelect handles confirm.select. Repeating it has no effect.
func (s *slot) confirmSelect(m *wire.ConfirmSelect) error {
	if s.ch.tx != nil {
		return mq.Errorf(mq.PreconditionFailed, "cannot switch from tx to confirm mode")
	}
	if s.ch.confirms == nil {
		s.ch.confirms = newConfirmTracker(s.conn.out, s.ch)
		s.ch.sharedConfirms.Store(s.ch.confirms)
	}
	if !m.NoWait {
		s.reply(&wire.ConfirmSelectOk{})
	}
	return nil
}

// confirmTracker sends the publisher confirms of a channel.
//
// Consecutive outcomes are sent as one ack or nack with "multiple". An outcome that arrives while an earlier
// tag is pending is held as long as the writer is busy, and is sent individually when the writer is idle.
type confirmTracker struct {
	out *writeQueue
	ch  *channel

	mu      sync.Mutex // guards all below
	lastTag uint64     // the last tag assigned
	// window[head:] holds the states of the tags baseTag, baseTag+1, …, lastTag.
	window  []confirmState
	head    int
	baseTag uint64
	// outOfOrderTags holds the tags whose outcome arrived while an older tag was pending.
	outOfOrderTags []uint64
	writeScheduled bool // an itemConfirms is in the write queue
	closed         bool // the channel has closed, so no more confirms are sent
}

type confirmState uint8

const (
	confirmPending confirmState = iota
	confirmAck
	confirmNack
	confirmAckSent
	confirmNackSent
)

// afterSend returns the state that follows k once the confirm has been sent.
func (k confirmState) afterSend() confirmState {
	switch k {
	case confirmAck:
		return confirmAckSent
	case confirmNack:
		return confirmNackSent
	}
	return k
}

// outOfOrderMax is the number of out-of-order confirms above which they are sent even if the writer is busy.
const outOfOrderMax = 1024

func newConfirmTracker(out *writeQueue, ch *channel) *confirmTracker {
	return &confirmTracker{out: out, ch: ch, baseTag: 1}
}

// nextTag assigns a tag to a publish.
func (c *confirmTracker) nextTag() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.head > 1024 && c.head > len(c.window)/2 {
		c.window = append(c.window[:0], c.window[c.head:]...)
		c.head = 0
	}
	c.window = append(c.window, confirmPending)
	c.lastTag++
	return c.lastTag
}

// Confirm implements mq.Confirmer.
func (c *confirmTracker) Confirm(tag uint64, o mq.Outcome) {
	if c.recordOutcome(tag, o) {
		c.out.queueConfirms(c)
	}
}

// Return implements mq.Returner.
func (c *confirmTracker) Return(tag uint64, content mq.Content) { c.ch.Returner.Return(tag, content) }

// channelReturner returns the mandatory messages of a channel whose queues were deleted after routing.
type channelReturner struct {
	out *writeQueue
	ch  *channel
}

// Return implements mq.Returner. A tag other than 0 is confirmed after the return.
func (r channelReturner) Return(tag uint64, content mq.Content) {
	r.out.queueReturn(r.ch, format.HideBlindKeys(content), tag)
}

// recordOutcome stores an outcome and reports whether the writer must be notified.
func (c *confirmTracker) recordOutcome(tag uint64, o mq.Outcome) (wake bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || tag < c.baseTag || tag > c.lastTag {
		return false
	}
	state := &c.window[c.head+int(tag-c.baseTag)]
	if *state != confirmPending {
		return false
	}
	*state = confirmAck
	if o.Nacked() {
		*state = confirmNack
	}
	if tag != c.baseTag {
		c.outOfOrderTags = append(c.outOfOrderTags, tag)
	}
	wake = !c.writeScheduled
	c.writeScheduled = true
	return wake
}

// close stops further confirms. It is called when the channel's last method is written.
func (c *confirmTracker) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.window, c.head, c.outOfOrderTags = nil, 0, nil // the management API may still read window
}

// appendInOrder appends frames for all outcomes before the first pending tag. more reports that out-of-order
// outcomes remain, for which the writer calls appendOutOfOrder when it is idle.
func (c *confirmTracker) appendInOrder(dst []byte) (_ []byte, more bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writeScheduled = false
	if c.closed {
		return dst, false
	}
	for c.head < len(c.window) && c.window[c.head] != confirmPending {
		// A run ends at a tag that was already confirmed with the opposite outcome, because some clients
		// would apply the "multiple" to that tag too.
		kind, unsentCount, runEndTag := c.window[c.head], 0, uint64(0)
		for c.head < len(c.window) && (c.window[c.head] == kind || c.window[c.head] == kind.afterSend()) {
			if c.window[c.head] != kind.afterSend() {
				unsentCount++
				runEndTag = c.baseTag
			}
			c.head++
			c.baseTag++
		}
		dst = c.appendConfirm(dst, kind, runEndTag, unsentCount)
	}
	if c.head == len(c.window) {
		c.window, c.head, c.outOfOrderTags = c.window[:0], 0, c.outOfOrderTags[:0]
		if cap(c.window) > 4*outOfOrderMax {
			c.window, c.outOfOrderTags = nil, nil
		}
	}
	if len(c.outOfOrderTags) > outOfOrderMax {
		return c.appendOutOfOrderLocked(dst), false
	}
	return dst, len(c.outOfOrderTags) > 0
}

// appendOutOfOrder appends one frame for each out-of-order outcome.
func (c *confirmTracker) appendOutOfOrder(dst []byte) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return dst
	}
	return c.appendOutOfOrderLocked(dst)
}

func (c *confirmTracker) appendOutOfOrderLocked(dst []byte) []byte {
	for _, tag := range c.outOfOrderTags {
		if tag < c.baseTag {
			continue // already covered by a confirm with "multiple"
		}
		state := &c.window[c.head+int(tag-c.baseTag)]
		dst = c.appendConfirm(dst, *state, tag, 1)
		*state = state.afterSend()
	}
	c.outOfOrderTags = c.outOfOrderTags[:0]
	return dst
}

// appendConfirm appends one ack or nack that covers count tags, the last of which is tag.
func (c *confirmTracker) appendConfirm(dst []byte, kind confirmState, tag uint64, count int) []byte {
	switch {
	case count == 0:
		return dst
	case kind == confirmNack:
		c.ch.CountConfirms(false, count)
		return wire.AppendNack(dst, c.ch.number, tag, count > 1, false)
	}
	c.ch.CountConfirms(true, count)
	return wire.AppendAck(dst, c.ch.number, tag, count > 1)
}
