// Package socketlimit keeps the bytes that wait in the kernel's socket buffers within a node's spare memory.
//
// The kernel lets each buffer grow to megabytes, and a container is charged for their contents. They fill when a
// consumer stops reading, or a publisher is slowed down. A Group leaves the buffers to the kernel until their measured
// contents exceed an allowance. It then divides the allowance among them until they have drained.
//
// A crowd fills its buffers faster than a timer would notice. Each busy connection therefore measures its own buffer,
// and the one that finds the sum too high measures and limits them all. Clients can even fill their receive buffers
// while the process does not run. On a crowded node these therefore start below their usual size, which still
// holds TCP's first window, and go to the kernel as soon as their connection is busy.
package socketlimit

import (
	"math/bits"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"warren/internal/socket"
)

const (
	// The allowance of a Group is 1/spareDivisor of the spare memory, and at least allowanceMin.
	spareDivisor, allowanceMin = 8, 8 << 20
	// Limits end when the contents have been below half of the allowance for drainedTime.
	drainedTime = 2 * time.Second
	// Between two measurements of all buffers, their contents may grow by at least 1/growthDivisor of the allowance.
	growthDivisor = 4
	// The lowest limit is 1/floorDivisor of the allowance, within the bounds of the Direction.
	floorDivisor = 512
	// keptBytesMax is the size to which a receive buffer is cut at once, even if the kernel then drops packets.
	keptBytesMax = 256 << 10
	// limitMax keeps a limit within the range of a socket option.
	limitMax = 1 << 30
)

// Direction selects one of the two buffers of a socket.
type Direction struct {
	measure            func(*net.TCPConn) int
	limit              func(t *net.TCPConn, bytes int) (undo func())
	size               func(*net.TCPConn) int // nil if a lower limit drops nothing
	floorMin, floorMax int64
	startBytes         int64 // the size until the first Observe on a crowded node; 0 leaves it to the kernel
}

// Receive selects the receive buffers. Their highest floor is Linux's initial size. Below the lowest, a sender on
// loopback waits for timers. With a smaller start, a distant sender that uses BBR sometimes ends its startup too early.
func Receive() Direction {
	return Direction{
		measure: socket.ReceiveQueueBytes, limit: socket.LimitReceived, size: socket.ReceiveBufferBytes,
		floorMin: 36 << 10, floorMax: 128 << 10, startBytes: 80 << 10,
	}
}

// Send selects the send buffers. They need less, because their limit does not include the bytes in flight.
func Send() Direction {
	return Direction{measure: socket.SendQueueBytes, limit: socket.LimitUnsent, floorMin: 16 << 10, floorMax: 16 << 10}
}

// Group has a node's buffers of one Direction. It is safe for concurrent use.
type Group struct {
	direction  Direction
	spareBytes func() int64

	estimate    atomic.Int64 // the sum of the buffers' latest measurements
	checkAbove  atomic.Int64 // the estimate above which all buffers are measured
	limit       atomic.Int64 // of each buffer; 0 for none; changes under mu
	engagements atomic.Uint64

	mu      sync.Mutex
	buffers map[*Buffer]struct{}
	fullAt  time.Time // when the contents last exceeded half of the allowance
}

// NewGroup returns an empty Group. spareBytes returns the memory that the process leaves for sockets.
func NewGroup(d Direction, spareBytes func() int64) *Group {
	return &Group{direction: d, spareBytes: spareBytes, buffers: map[*Buffer]struct{}{}}
}

// Buffer is one buffer of a socket. A nil *Buffer is neither counted nor limited.
type Buffer struct {
	group   *Group
	conn    *net.TCPConn
	isFixed bool
	bytes   atomic.Int64 // the latest measurement
	undo    func()       // nil unless it is limited; guarded by Group.mu

	isStarting atomic.Bool  // Direction.startBytes applies
	excess     atomic.Int64 // by how much its size still exceeds the limit; changes under Group.mu
}

// Add adds the buffer of a new connection, until Remove. One whose size the operator has fixed is only counted.
func (g *Group) Add(conn *net.TCPConn, isFixed bool) *Buffer {
	b := &Buffer{group: g, conn: conn, isFixed: isFixed}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.buffers[b] = struct{}{}
	b.isStarting.Store(int64(len(g.buffers))*g.direction.startBytes > g.allowance())
	b.setLimitLocked(g.limit.Load())
	return b
}

// Remove reverses Group.Add.
func (b *Buffer) Remove() {
	if b == nil {
		return
	}
	b.group.mu.Lock()
	defer b.group.mu.Unlock()
	delete(b.group.buffers, b)
	b.record(0)
}

// Limit returns the buffer's limit in bytes, or 0 if it has none.
func (b *Buffer) Limit() int {
	if b == nil || b.isFixed {
		return 0
	}
	return int(b.group.limit.Load())
}

// Observe measures a buffer that may be filling, and to which the caller is about to add that many bytes.
func (b *Buffer) Observe(adding int) {
	if b == nil {
		return
	}
	g := b.group
	b.record(g.direction.measure(b.conn) + adding)
	wasStarting := b.isStarting.Swap(false)
	if !wasStarting && !g.isCheckDue() {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.isCheckDue() {
		g.checkLocked()
	}
	if wasStarting {
		b.setLimitLocked(g.limit.Load())
	}
}

func (b *Buffer) record(bytes int) { b.group.estimate.Add(int64(bytes) - b.bytes.Swap(int64(bytes))) }

func (g *Group) allowance() int64 { return max(g.spareBytes()/spareDivisor, allowanceMin) }

func (g *Group) isCheckDue() bool { return g.estimate.Load() > g.checkAbove.Load() }

// Check measures all buffers, with a system call for each, and sets or ends their limits. It returns their contents in
// bytes. It must be called regularly.
func (g *Group) Check() int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.checkLocked()
}

func (g *Group) checkLocked() (total int64) {
	for b := range g.buffers {
		bytes := g.direction.measure(b.conn)
		b.record(bytes)
		total += int64(bytes)
	}
	allowance := g.allowance()
	if total > allowance/2 {
		g.fullAt = time.Now()
	}
	switch {
	case total > allowance:
		g.setLimitLocked(g.shareLocked(allowance))
	case time.Since(g.fullAt) >= drainedTime:
		g.setLimitLocked(0)
	}
	g.checkAbove.Store(max(allowance, total+allowance/growthDivisor))
	return total
}

// shareLocked returns each buffer's part of the allowance. It is rounded to a power of two, so that it seldom changes.
func (g *Group) shareLocked(allowance int64) int64 {
	floor := min(allowance/floorDivisor, g.direction.floorMax)
	share := min(max(allowance/int64(len(g.buffers)), floor), limitMax)
	return max(1<<(bits.Len64(uint64(share))-1), g.direction.floorMin)
}

func (g *Group) setLimitLocked(limit int64) {
	before := g.limit.Swap(limit)
	if before == limit {
		return
	}
	if before == 0 {
		g.engagements.Add(1)
	}
	for b := range g.buffers {
		b.excess.Store(b.excessOver(limit))
		b.setLimitLocked(limit)
	}
}

// excessOver returns how much room a buffer keeps above a new limit, until Consume takes it away. The peer may already
// send that much. The kernel would drop what does not fit, and the peer would repeat it after ever longer pauses.
func (b *Buffer) excessOver(limit int64) int64 {
	size := b.group.direction.size
	if limit == 0 || size == nil {
		return 0
	}
	if b.isStarting.Load() && b.bytes.Load() == 0 { // its peer has only the first window, like that of a new connection
		return 0
	}
	return max(min(int64(size(b.conn)), keptBytesMax)-limit, 0)
}

// Consume reports bytes that were read. A buffer that is larger than its limit shrinks by as many.
func (b *Buffer) Consume(bytes int) {
	if b == nil || b.excess.Load() == 0 {
		return
	}
	b.group.mu.Lock()
	defer b.group.mu.Unlock()
	b.excess.Store(max(b.excess.Load()-int64(bytes), 0))
	b.setLimitLocked(b.group.limit.Load())
}

func (b *Buffer) setLimitLocked(limit int64) {
	if limit == 0 && b.isStarting.Load() {
		limit = b.group.direction.startBytes
	}
	switch {
	case b.isFixed:
	case limit > 0:
		undo := b.group.direction.limit(b.conn, int(limit+b.excess.Load()))
		if b.undo == nil { // only the first one restores the kernel's own size
			b.undo = undo
		}
	case b.undo != nil:
		b.undo()
		b.undo = nil
	}
}

// Engagements returns how often the Group has begun to limit its buffers.
func (g *Group) Engagements() uint64 { return g.engagements.Load() }
