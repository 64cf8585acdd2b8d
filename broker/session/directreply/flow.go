package directreply

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/peer"
	"warren/internal/fields"
	"warren/mq"
)

// Limits on the replies in flight to one node. They are reached while the node or the network is slow, or the
// node has no memory for deliveries.
const (
	inFlightBytesMax = 8 << 20         // unacknowledged bytes at which publishers wait
	reportBytes      = 256 << 10       // bytes that a node receives before it reports them to the sender
	peerTimeout      = 5 * time.Second // how long a publisher waits before its reply is dropped
)

// flow is the flow control of replies between this node and its peers.
type flow struct {
	lane           peer.Lane
	whenSpace      func(func()) // see peer.Flow
	droppedReplies atomic.Uint64

	mu              sync.Mutex
	creditFreed     *sync.Cond        // signaled when inFlight decreases; uses mu
	inFlight        map[mq.NodeID]int // bytes sent to a peer that it has not reported as received
	unreportedBytes map[mq.NodeID]int // bytes from a peer that were not reported to it
}

func newFlow(lane peer.Lane, whenSpace func(func())) *flow {
	f := &flow{lane: lane, whenSpace: whenSpace, inFlight: map[mq.NodeID]int{}, unreportedBytes: map[mq.NodeID]int{}}
	f.creditFreed = sync.NewCond(&f.mu)
	return f
}

// send sends a reply, or drops it if the peer is down or too slow. The receiver must pass the same byte count
// to countReceived. If send returns an error, it is ctx.Err().
func (f *flow) send(ctx context.Context, to mq.NodeID, frame []byte, bytes int) (sent bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.inFlight[to] >= inFlightBytesMax && !f.awaitCreditLocked(ctx, to) {
		f.droppedReplies.Add(1)
		return false, ctx.Err()
	}
	if !f.lane.Send(to, frame) {
		f.droppedReplies.Add(1)
		return false, nil
	}
	f.inFlight[to] += bytes
	return true, nil
}

func (f *flow) awaitCreditLocked(ctx context.Context, to mq.NodeID) bool {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() {
		f.mu.Lock()
		f.creditFreed.Broadcast()
		f.mu.Unlock()
	})
	defer stop()
	for f.inFlight[to] >= inFlightBytesMax {
		if ctx.Err() != nil {
			return false
		}
		f.creditFreed.Wait()
	}
	return true
}

// countReceived counts a reply from a peer. After every reportBytes it reports the received bytes to that
// peer.
func (f *flow) countReceived(from mq.NodeID, bytes int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unreportedBytes[from] += bytes
	if n := f.unreportedBytes[from]; n >= reportBytes {
		f.unreportedBytes[from] = 0
		f.whenSpace(func() { f.lane.Send(from, fields.AppendUint([]byte{peer.FrameDirectTaken}, uint64(n))) })
	}
}

func (f *flow) readReport(from mq.NodeID, p *fields.Reader) {
	n := p.Uint()
	if p.Err() != nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.inFlight[from] -= int(min(n, uint64(f.inFlight[from]))) // clamp n, so that a faulty peer cannot cause an overflow
	f.creditFreed.Broadcast()
}

// InFlight returns the bytes of replies that a node has not reported as received.
func (f *flow) InFlight(to mq.NodeID) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.inFlight[to]
}

// PeerDown forgets the replies that were lost with a connection.
func (f *flow) PeerDown(node mq.NodeID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.inFlight, node)
	delete(f.unreportedBytes, node)
	f.creditFreed.Broadcast()
}
