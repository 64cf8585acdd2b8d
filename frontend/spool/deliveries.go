package spool

import (
	"time"

	"warren/mq"
)

// Deliveries that wait for a client's window never reach the socket, so Conn does not see them. While memory is under
// pressure, their protocol therefore moves them to the file itself. Otherwise stalled clients would stop all consumers
// of their node. Their link credit is not returned, which bounds the file.

// notifyInterval is the shortest time between two notifications of a Waiter.
const notifyInterval = 50 * time.Millisecond

// Waiter has deliveries in memory that wait for a client's window.
type Waiter interface {
	// SpoolWaiting is called on a new goroutine when memory is under pressure.
	SpoolWaiting()
}

// Watch has w notified once, as soon as memory is under pressure.
func (c *Conn) Watch(w Waiter) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.waiters == nil {
		c.waiters = map[Waiter]struct{}{}
	}
	c.waiters[w] = struct{}{}
}

// Unwatch reverses Watch. A notification may already be under way.
func (c *Conn) Unwatch(w Waiter) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.waiters, w)
}

func (c *Conn) notifyWaiters(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waiters) == 0 || now.Sub(c.notifiedAt) < notifyInterval {
		return
	}
	for w := range c.waiters {
		go w.SpoolWaiting()
	}
	c.waiters, c.notifiedAt = nil, now
}

// Deliveries holds the contents of waiting deliveries in the file, in their order. It is not safe for concurrent use.
type Deliveries struct {
	buffer Buffer
	failed bool // the file is full or broken, so further contents stay in memory
}

// NewDeliveries returns an empty Deliveries. The caller must call Clear when it is done.
func (s *Spool) NewDeliveries() *Deliveries {
	return &Deliveries{buffer: Buffer{spool: s, isOutput: true}}
}

// Store appends the parts of a content, and reports whether it has. After a failure it stores nothing until Clear, and
// earlier contents can still be loaded.
func (d *Deliveries) Store(parts ...[]byte) bool {
	for _, part := range parts {
		d.failed = d.failed || d.buffer.Append(part) != nil
	}
	return !d.failed
}

// Load removes and returns the oldest content, which has n bytes.
func (d *Deliveries) Load(n int) (mq.Content, error) { return d.LoadInto(mq.Uncleared(n), n) }

// LoadInto moves the oldest n bytes to the end of dst.
func (d *Deliveries) LoadInto(dst []byte, n int) ([]byte, error) { return d.buffer.MoveTo(dst, n) }

// Clear removes all contents. It does nothing for a nil *Deliveries.
func (d *Deliveries) Clear() {
	if d != nil {
		d.buffer.Clear()
		d.failed = false
	}
}
