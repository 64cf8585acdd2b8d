package amqp

import (
	"sync"

	"warren/amqp/wire"
	"warren/mq"
)

// confirmSelect handles confirm.select; a second one changes nothing.
func (s *slot) confirmSelect(m *wire.ConfirmSelect) error {
	if s.ch.tx != nil {
		return mq.Errorf(mq.PreconditionFailed, "cannot switch from tx to confirm mode")
	}
	if s.ch.confirms == nil {
		s.ch.confirms = newConfirms(s.conn.out, s.ch)
		s.ch.sharedConfirms.Store(s.ch.confirms)
	}
	if !m.NoWait {
		s.reply(&wire.ConfirmSelectOk{})
	}
	return nil
}

// confirms collects the outcomes of a channel's publishes, which come from the
// broker's goroutines in any order, until the writer tells the client. Tags
// count from 1 since confirm.select.
//
// What is decided without a gap goes out as one ack or nack with "multiple".
// What is decided beyond a gap waits for the gap while there is other work,
// and goes out one by one when the writer has nothing else to do.
type confirms struct {
	out *writeQueue
	ch  *channel

	mu   sync.Mutex // guards all below
	last uint64     // the newest tag handed out
	// window holds what is known of the tags base, base+1, …, last; [head:] in use.
	window []confirmState
	head   int
	base   uint64
	// outOfOrder are tags that were decided while an older one was not.
	outOfOrder []uint64
	scheduled  bool // an item for the writer is in the outbox
	closed     bool // the channel has closed: nothing is confirmed any more
}

type confirmState uint8

const (
	confirmPending confirmState = iota
	confirmAck
	confirmNack
	confirmAckSent
	confirmNackSent
)

// sent is the state of a tag once the client knows.
func (k confirmState) sent() confirmState {
	switch k {
	case confirmAck:
		return confirmAckSent
	case confirmNack:
		return confirmNackSent
	}
	return k
}

// outOfOrderMax is how many tags may wait behind a gap before they go out one by
// one although the writer is busy.
const outOfOrderMax = 1024

func newConfirms(out *writeQueue, ch *channel) *confirms {
	return &confirms{out: out, ch: ch, base: 1}
}

// nextTag hands out the tag of a publish.
func (c *confirms) nextTag() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.head > 1024 && c.head > len(c.window)/2 {
		c.window = append(c.window[:0], c.window[c.head:]...)
		c.head = 0
	}
	c.window = append(c.window, confirmPending)
	c.last++
	return c.last
}

// Confirm implements mq.Confirmer.
func (c *confirms) Confirm(tag uint64, o mq.Outcome) {
	if c.recordOutcome(tag, o) {
		c.out.queueConfirms(c)
	}
}

// recordOutcome notes an outcome and reports whether the writer has to be told.
func (c *confirms) recordOutcome(tag uint64, o mq.Outcome) (wake bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || tag < c.base || tag > c.last {
		return false
	}
	state := &c.window[c.head+int(tag-c.base)]
	if *state != confirmPending {
		return false
	}
	*state = confirmAck
	if o.Nacked() {
		*state = confirmNack
	}
	if tag != c.base {
		c.outOfOrder = append(c.outOfOrder, tag)
	}
	wake = !c.scheduled
	c.scheduled = true
	return wake
}

// close stops confirming: the channel's close is on its way.
func (c *confirms) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.window, c.head, c.outOfOrder = nil, 0, nil // operators may still look
}

// appendInOrder appends frames for all that is decided without a gap. more says that
// something is decided beyond the gap; the writer calls appendOutOfOrder when idle.
func (c *confirms) appendInOrder(dst []byte) (_ []byte, more bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.scheduled = false
	if c.closed {
		return dst, false
	}
	for c.head < len(c.window) && c.window[c.head] != confirmPending {
		// A run does not span what the client has been told to be otherwise: there
		// are clients that would believe the "multiple" that covers it.
		kind, unsent, last := c.window[c.head], 0, uint64(0)
		for c.head < len(c.window) && (c.window[c.head] == kind || c.window[c.head] == kind.sent()) {
			if c.window[c.head] != kind.sent() {
				unsent++
				last = c.base
			}
			c.head++
			c.base++
		}
		dst = c.appendConfirm(dst, kind, last, unsent)
	}
	if c.head == len(c.window) {
		c.window, c.head, c.outOfOrder = c.window[:0], 0, c.outOfOrder[:0]
		if cap(c.window) > 4*outOfOrderMax {
			c.window, c.outOfOrder = nil, nil
		}
	}
	if len(c.outOfOrder) > outOfOrderMax {
		return c.appendOutOfOrderLocked(dst), false
	}
	return dst, len(c.outOfOrder) > 0
}

// appendOutOfOrder appends a frame for each that is decided beyond a gap.
func (c *confirms) appendOutOfOrder(dst []byte) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return dst
	}
	return c.appendOutOfOrderLocked(dst)
}

func (c *confirms) appendOutOfOrderLocked(dst []byte) []byte {
	for _, tag := range c.outOfOrder {
		if tag < c.base {
			continue // a multiple has covered it
		}
		state := &c.window[c.head+int(tag-c.base)]
		dst = c.appendConfirm(dst, *state, tag, 1)
		*state = state.sent()
	}
	c.outOfOrder = c.outOfOrder[:0]
	return dst
}

// appendConfirm appends one ack or nack for untold tags of which tag is the last.
func (c *confirms) appendConfirm(dst []byte, kind confirmState, tag uint64, unsent int) []byte {
	switch {
	case unsent == 0:
		return dst
	case kind == confirmNack:
		c.ch.CountConfirms(false, unsent)
		return wire.AppendNack(dst, c.ch.number, tag, unsent > 1, false)
	}
	c.ch.CountConfirms(true, unsent)
	return wire.AppendAck(dst, c.ch.number, tag, unsent > 1)
}
