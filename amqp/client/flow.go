package client

import (
	"context"
	"errors"
	"sync"

	"warren/internal/budget"
)

const (
	// windowMin is the memory that a connection may use even if other connections have filled the account.
	windowMin = 32 << 10
	// windowMax exceeds the default max_message_size, so that one such message is read while another is forwarded.
	windowMax = 20 << 20
	// spoolWindow is the size of a connection's spooled bodies at which its reader pauses.
	spoolWindow = 2 << 20
	// overrunBytesMax limits the unreleased deliveries while the reader ignores the window (see ReadAhead).
	// Above it, the connection fails.
	overrunBytesMax = 2 * bodyBytesMax

	// The bounds of transferBytes.
	transferBytesMin = 2 * smallBodyBytes
	transferBytesMax = 128 << 10

	// smallBodyBytes is the size up to which a body is always in memory, and is copied when it is published.
	smallBodyBytes = 4 << 10
	// deliveryOverheadBytes is the memory overhead of tracking a delivery in the client and its link.
	deliveryOverheadBytes = 400
)

var errOverrun = errors.New("the server sent more than 1 GiB of messages before it answered a request: lower the prefetch count")

// Memory configures where a node's connections store messages. The zero value is unlimited.
type Memory struct {
	Account *budget.Account
	Spool   *Spool // if nil, a body that does not fit stays in memory and overdraws Account
}

// flowControl limits the memory of the deliveries that a connection has received and the caller has not released.
//
// That limit, the window, is the free part of the memory account, so each of n busy connections gets 1/(n+1)
// of the account. While the window is full, the reader pauses before each delivery, and TCP slows the server
// down. The reader waits only for its own deliveries to be released, never for those of another connection,
// because a body that does not fit in the account goes to the spool. A stalled link therefore cannot block
// other links, and no message has to be requeued.
type flowControl struct {
	Memory
	fail func(error) // ends the connection
	wake chan struct{}

	mu             sync.Mutex
	meter          budget.Meter
	bodies         map[*SpooledBody]struct{}
	spooledBytes   int64
	readAheadCount int
	paused         bool
	closed         bool
}

func newFlowControl(m Memory, fail func(error)) *flowControl {
	return &flowControl{Memory: m, fail: fail, wake: make(chan struct{}, 1), meter: budget.Meter{Account: m.Account}, bodies: map[*SpooledBody]struct{}{}}
}

func (f *flowControl) windowBytes() int64 {
	return min(max(f.Account.Limit()-f.Account.Used(), windowMin), windowMax)
}

// transferBytes returns the maximum size of one socket read or write. The client's and the server's buffers
// grow to that size, so the size shrinks when little of the account is free.
func transferBytes(account *budget.Account) int {
	return int(min(max((account.Limit()-account.Used())/16, transferBytesMin), transferBytesMax))
}

func (f *flowControl) isFullLocked() bool {
	return f.meter.Bytes() >= f.windowBytes() || f.spooledBytes >= spoolWindow
}

func (f *flowControl) isCongested() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.paused || f.isFullLocked()
}

// beginReadAhead makes the reader ignore a full window until the returned function is called.
func (f *flowControl) beginReadAhead() func() {
	addCount := func(delta int) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.readAheadCount += delta
	}
	addCount(1)
	signal(f.wake)
	return func() { addCount(-1) }
}

// acquireLease waits until the connection may hold another delivery, and reserves its space. It returns a
// zero Lease if isWanted returns false. Any change to the result of isWanted must be followed by a signal on
// wake.
func (f *flowControl) acquireLease(ctx context.Context, headBytes, bodyBytes int, isWanted func() bool) (Lease, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for isWanted() && !f.closed {
		if f.readAheadCount > 0 || !f.isFullLocked() {
			if f.meter.Bytes()+f.spooledBytes > overrunBytesMax {
				return Lease{}, errOverrun
			}
			return f.reserveLocked(headBytes, bodyBytes), nil
		}
		f.paused = true
		f.mu.Unlock()
		select {
		case <-f.wake:
		case <-ctx.Done():
		}
		f.mu.Lock()
		if f.paused = false; ctx.Err() != nil {
			return Lease{}, ctx.Err()
		}
	}
	return Lease{}, nil
}

func (f *flowControl) reserveLocked(headBytes, bodyBytes int) Lease {
	l := Lease{flow: f, bytes: deliveryOverheadBytes + headBytes, inWindow: f.meter.Bytes() < f.windowBytes()}
	f.meter.Add(int64(l.bytes))
	f.growBodyLocked(&l, 0, bodyBytes)
	return l
}

// growBody reserves the space for a body whose size increases. If the body no longer fits in memory, the lease gets
// an empty SpooledBody, to which the caller must move it.
func (f *flowControl) growBody(l *Lease, oldBytes, newBytes int) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return errReleased
	}
	f.growBodyLocked(l, oldBytes, newBytes)
	return nil
}

func (f *flowControl) growBodyLocked(l *Lease, oldBytes, newBytes int) {
	if l.spooled == nil {
		l.bytes += newBytes - oldBytes
		f.meter.Add(int64(newBytes - oldBytes)) // charge before checking the limit, so that two connections cannot use the same free bytes
		fits := l.inWindow && f.Account.Used() <= f.Account.Limit()
		if fits || newBytes <= smallBodyBytes || f.Spool == nil {
			return
		}
		f.meter.Release(int64(newBytes))
		l.bytes -= newBytes
		l.spooled = &SpooledBody{spool: f.Spool, fail: f.fail}
		f.bodies[l.spooled] = struct{}{}
	}
	f.spooledBytes -= l.spooled.diskBytes()
	l.spooled.size = newBytes
	f.spooledBytes += l.spooled.diskBytes()
}

// close releases all leases.
func (f *flowControl) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	f.meter.ReleaseAll()
	for body := range f.bodies {
		body.release()
	}
	f.bodies, f.spooledBytes = nil, 0
	signal(f.wake)
}

// Lease is the memory and disk space reserved for one delivery. The connection pauses reading while
// unreleased leases fill its window. Conn.Close releases all leases. The zero value holds nothing. A Lease is
// not safe for concurrent use, and only one of its copies may be used.
type Lease struct {
	flow     *flowControl
	bytes    int
	spooled  *SpooledBody
	inWindow bool // the window had space when the delivery began
}

// Bytes returns the leased memory.
func (l *Lease) Bytes() int { return l.bytes }

// Spooled returns the delivery's body if that is on disk, or else nil.
func (l *Lease) Spooled() *SpooledBody { return l.spooled }

// Grow adds bytes to the lease after the caller has enlarged the message.
func (l *Lease) Grow(bytes int) {
	f := l.flow
	if f == nil || bytes <= 0 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.closed {
		l.bytes += bytes
		f.meter.Add(int64(bytes))
	}
}

// Release ends the lease. Further calls have no effect.
func (l *Lease) Release() {
	f, lease := l.flow, *l
	if *l = (Lease{}); f == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return
	}
	f.meter.Release(int64(lease.bytes))
	if lease.spooled != nil {
		lease.spooled.release()
		delete(f.bodies, lease.spooled)
		f.spooledBytes -= lease.spooled.diskBytes()
	}
	if f.paused {
		signal(f.wake)
	}
}

type behindDeliveriesKey struct{}

// BehindDeliveries returns a context that disables read-ahead for a request. The response is then read only
// after the preceding deliveries have fit into the window, so the caller must keep releasing leases while it
// waits. A request with any other context makes the connection read beyond its window.
func BehindDeliveries(ctx context.Context) context.Context {
	return context.WithValue(ctx, behindDeliveriesKey{}, true)
}

// ReadAhead makes the connection read deliveries beyond its window, until the returned function is
// called. Their bodies go to the spool.
func (c *Conn) ReadAhead() (stop func()) { return c.flow.beginReadAhead() }

// Congested reports whether the window is full. A request would then have to read ahead through all
// deliveries that the server has sent.
func (c *Conn) Congested() bool { return c.flow.isCongested() }

// Share returns the bytes of memory that the connection can expect to have for its deliveries.
func (c *Conn) Share() int {
	return int(max((c.flow.meter.Bytes()+c.flow.windowBytes())/2, windowMin))
}

// MemoryLimit returns the memory that the connection shares with the node's other links.
func (c *Conn) MemoryLimit() int64 { return c.flow.Account.Limit() }
