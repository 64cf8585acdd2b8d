package brokertest

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warren/broker"
	"warren/internal/buffer"
	"warren/mq"
	"warren/storage/segment"
	"warren/storage/vfs"
)

// transientDir is the directory of a node's TransientPager.
const transientDir = "/transient"

// Node is a broker and its peer.Lane.
type Node struct {
	*broker.Broker
	ID             mq.NodeID
	Cluster        *Cluster
	Goroutines     sync.WaitGroup
	stopTasks      context.CancelFunc
	buffers        buffer.Pool
	Pager          *segment.Pager // nil: bodies stay in memory
	TransientPager *segment.Pager // nil if Pager is
	disk           *vfs.Mem       // the pagers' file system

	NoLease atomic.Bool // makes Lease return false for all of this node's groups

	Mu             sync.Mutex
	Cond           *sync.Cond
	Incoming       []Frame
	ConnectedTo    map[mq.NodeID]bool
	DisconnectedAt map[mq.NodeID]time.Time
	crashed        bool
}

// Frame is a frame or, if Do is set, a function that runs in order with the frames.
type Frame struct {
	From  mq.NodeID
	Frame []byte
	Do    func()
}

// folder returns the folder for a group's paged-out bodies.
func (n *Node) folder(t *testing.T, g mq.GroupID) *segment.Folder {
	if n.Pager == nil {
		return nil
	}
	f, err := n.Pager.Folder(fmt.Sprintf("/groups/%d/segments", g))
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func (n *Node) Self() mq.NodeID { return n.ID }

// Peers implements peer.Lane.
func (n *Node) Peers() (out []mq.NodeID) {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	for id, up := range n.ConnectedTo {
		if up {
			out = append(out, id)
		}
	}
	slices.Sort(out)
	return out
}

func (n *Node) Dead(id mq.NodeID) bool { return n.Cluster.Node(id).IsCrashed() }

// DisconnectedFor implements peer.Lane.
func (n *Node) DisconnectedFor(id mq.NodeID) time.Duration {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	if n.ConnectedTo[id] || id == n.ID {
		return 0
	}
	return time.Since(n.DisconnectedAt[id])
}

// IsCrashed reports whether Cluster.Crash has stopped the node.
func (n *Node) IsCrashed() bool {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	return n.crashed
}

// Send implements peer.Lane.
func (n *Node) Send(to mq.NodeID, frame []byte) bool {
	if to != n.ID {
		n.Mu.Lock()
		up := n.ConnectedTo[to]
		n.Mu.Unlock()
		if !up {
			return false
		}
	}
	if n.Cluster.intercept(n.ID, to, frame) {
		return true
	}
	n.Cluster.Node(to).EnqueueFrame(Frame{From: n.ID, Frame: n.Cluster.applyAlterFrame(n.ID, to, frame)})
	return true
}

func (n *Node) RunDirect(send func()) { send() }

// SendOwned sends a copy, which a test may keep.
func (n *Node) SendOwned(to mq.NodeID, frame []byte) bool {
	defer n.buffers.Put(frame)
	return n.Send(to, bytes.Clone(frame))
}

func (n *Node) Buffers() *buffer.Pool { return &n.buffers }

// copyToPool copies b into a pooled buffer. With the race detector, released buffers are overwritten at once,
// so every test also detects use after release.
func (n *Node) copyToPool(b []byte) []byte { return append(n.buffers.Get(len(b)), b...) }

// intercept runs the frame hooks and reports whether the frame is held or dropped.
func (h *Cluster) intercept(from, to mq.NodeID, frame []byte) bool {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	if h.HoldFrame != nil && h.HoldFrame(from, to, frame) {
		return true
	}
	if h.OnFrame != nil {
		h.OnFrame(from, to, frame)
	}
	return h.DropFrame != nil && h.DropFrame(from, to, frame)
}

func (h *Cluster) applyAlterFrame(from, to mq.NodeID, frame []byte) []byte {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	if h.AlterFrame != nil {
		return h.AlterFrame(from, to, frame)
	}
	return frame
}

// EnqueueFrame passes a frame to the node, without calling the cluster's hooks.
func (n *Node) EnqueueFrame(f Frame) {
	if f.Frame != nil {
		f.Frame = n.copyToPool(f.Frame)
	}
	n.Mu.Lock()
	n.Incoming = append(n.Incoming, f)
	n.Cond.Signal()
	n.Mu.Unlock()
}

// Start runs the node's lane, and erases what expires in the trash, as a real node does.
func (n *Node) Start() {
	ctx, cancel := context.WithCancel(context.Background())
	n.stopTasks = cancel

	n.Goroutines.Go(n.run)
	n.Goroutines.Go(func() { n.Trash().EraseExpired(ctx) })
}

// run handles incoming frames until the node crashes.
func (n *Node) run() {
	for {
		n.Mu.Lock()
		for len(n.Incoming) == 0 && !n.crashed {
			n.Cond.Wait()
		}
		if n.crashed {
			n.Mu.Unlock()
			return
		}
		f := n.Incoming[0]
		n.Incoming = n.Incoming[1:]
		up := f.From == n.ID || n.ConnectedTo[f.From]
		n.Mu.Unlock()
		switch {
		case f.Do != nil:
			f.Do()
		case up:
			n.Frame(f.From, f.Frame)
		}
	}
}

// DrainInbox waits until a node has handled all frames that are queued for it.
func (n *Node) DrainInbox() {
	done := make(chan struct{})
	n.EnqueueFrame(Frame{From: n.ID, Do: func() { close(done) }})
	<-done
}

// dropFramesFrom discards the queued frames of a lost connection.
func (n *Node) dropFramesFrom(from mq.NodeID) {
	n.Mu.Lock()
	n.Incoming = slices.DeleteFunc(n.Incoming, func(f Frame) bool { return f.Do == nil && f.From == from })
	n.Mu.Unlock()
}
