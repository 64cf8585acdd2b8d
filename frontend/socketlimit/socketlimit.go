// Package socketlimit keeps the bytes that wait in the kernel's socket buffers within a node's spare memory.
//
// The kernel lets each buffer grow to megabytes, and a container is charged for their contents. They fill when a
// consumer stops reading, or a publisher is slowed down. A Group leaves the buffers to the kernel until their measured
// contents exceed an allowance. It then divides the allowance among them until they have drained.
//
// A crowd fills its buffers faster than a timer would notice. Each busy connection therefore measures its own buffer,
// and the one that finds the sum too high measures and limits them all.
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
// limitMax keeps a limit within the range of a socket option.
limitMax = 1 << 30
)

// Direction selects one of the two buffers of a socket.
type Direction struct {
measure func(*net.TCPConn) int
limit func(t *net.TCPConn, bytes int) (undo func())
floorMin, floorMax int64
}

// Receive selects the receive buffers. Their highest floor is Linux's initial size. Below the lowest, a sender on
// loopback waits for timers.
func Receive() Direction { return Direction{socket.ReceiveQueueBytes, socket.LimitReceived, 32 << 10, 128 << 10} }

// Send selects the send buffers. They need less, because their limit does not include the bytes in flight.
func Send() Direction { return Direction{socket.SendQueueBytes, socket.LimitUnsent, 16 << 10, 16 << 10} }

// Group has a node's buffers of one Direction. It is safe for concurrent use.
type Group struct {
direction Direction
spareBytes func() int64

estimate atomic.Int64 // the sum of the buffers' latest measurements
checkAbove atomic.Int64 // the estimate above which all buffers are measured
limit atomic.Int64 // of each buffer; 0 for none; changes under mu
engagements atomic.Uint64

mu sync.Mutex
buffers map[*Buffer]struct{}
fullAt time.Time // when the contents last exceeded half of the allowance
}

// NewGroup returns an empty Group. spareBytes returns the memory that the process leaves for sockets.
func NewGroup(d Direction, spareBytes func() int64) *Group {
return &Group{direction: d, spareBytes: spareBytes, buffers: map[*Buffer]struct{}{}}
}

// Buffer is one buffer of a socket. A nil *Buffer is neither counted nor limited.
type Buffer struct {
group *Group
conn *net.TCPConn
isFixed bool
bytes atomic.Int64 // the latest measurement
undo func() // nil unless it is limited; guarded by Group.mu
}

// Add adds the buffer of a new connection, until Remove. One whose size the operator has fixed is only counted.
func (g *Group) Add(conn *net.TCPConn, isFixed bool) *Buffer {
b := &Buffer{group: g, conn: conn, isFixed: isFixed}
g.mu.Lock()
defer g.mu.Unlock()
g.buffers[b] = struct{}{}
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
if !g.isCheckDue() {
return
}
g.mu.Lock()
defer g.mu.Unlock()
if g.isCheckDue() {
g.checkLocked()
}
}

func (b *Buffer) record(bytes int) { b.group.estimate.Add(int64(bytes) - b.bytes.Swap(int64(bytes))) }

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
allowance := max(g.spareBytes()/spareDivisor, allowanceMin)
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

// shareLocked returns each buffer's part of the allowance. It is a power of two, so that it seldom changes.
func (g *Group) shareLocked(allowance int64) int64 {
floor := min(max(allowance/floorDivisor, g.direction.floorMin), g.direction.floorMax)
share := min(max(allowance/int64(len(g.buffers)), floor), limitMax)
return 1 << (bits.Len64(uint64(share)) - 1)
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
b.setLimitLocked(limit)
}
}

func (b *Buffer) setLimitLocked(limit int64) {
switch {
case b.isFixed:
case limit > 0:
undo := b.group.direction.limit(b.conn, int(limit))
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
