package brokertest

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq"
	"warren/storage/vfs"
)

// CaptureFrame returns the last frame of a kind that is sent during do.
func (h *Cluster) CaptureFrame(kind byte, do func()) (frame []byte) {
	h.Mu.Lock()
	h.OnFrame = func(_, _ mq.NodeID, f []byte) {
		if f[0] == kind {
			frame = slices.Clone(f)
		}
	}
	h.Mu.Unlock()
	do()
	h.Mu.Lock()
	defer h.Mu.Unlock()
	h.OnFrame = nil
	return frame
}

// FailRandomProposals makes some proposals of group 1 fail, and others commit but report a failure.
func FailRandomProposals(h *Cluster, seed uint64) {
	l := h.Groups[1]
	r := rand.New(rand.NewPCG(seed, 6))
	l.Mu.Lock()
	l.ShouldFail = func() bool { return r.IntN(20) == 0 }
	l.FailAfterCommit = func() bool { return r.IntN(20) == 0 }
	l.Mu.Unlock()
}

// MetadataStall blocks metadata proposals until Release is called.
type MetadataStall struct {
	Reached <-chan struct{}
	Release func()
}

// StallMetadata blocks proposals to the metadata log until the stall is released.
func (h *Cluster) StallMetadata() *MetadataStall {
	waitAtGate, reached, release := h.newGate()
	m := &MetadataStall{Reached: reached, Release: release}
	l := h.Groups[mq.MetadataGroup]
	l.Mu.Lock()
	l.ShouldFail = func() bool {
		waitAtGate()
		return false
	}
	l.Mu.Unlock()
	return m
}

// RemoveLeader leaves a group without a leader.
func (h *Cluster) RemoveLeader(g mq.GroupID) {
	l := h.Groups[g]
	l.Mu.Lock()
	old := l.Leader
	l.Leader = ""
	l.Mu.Unlock()
	h.Node(old).Shard(g).Follow()
}

// CorruptSegments damages the files of a group's paged-out bodies.
func (n *Node) CorruptSegments(t *testing.T, g mq.GroupID) {
	t.Helper()
	n.CorruptSegmentsAt(t, g, func(content []byte) (offsets []int) {
		for at := 100; at < len(content); at += 1000 {
			offsets = append(offsets, at)
		}
		return offsets
	})
}

// CorruptSegmentsAt changes the bytes that choose selects in each of those files.
func (n *Node) CorruptSegmentsAt(t *testing.T, g mq.GroupID, choose func(content []byte) (offsets []int)) {
	t.Helper()
	dir := fmt.Sprintf("/groups/%d/segments/", g)
	if _, transient := g.Local(); transient {
		dir = transientDir + "/"
	}
	names, err := n.disk.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		f, err := n.disk.Edit(dir + name)
		if err != nil {
			t.Fatal(err)
		}
		size, err := f.Size()
		if err != nil {
			t.Fatal(err)
		}
		content := make([]byte, size)
		if _, err := f.ReadAt(content, 0); err != nil {
			t.Fatal(err)
		}

		for _, at := range choose(content) {
			if _, err := f.WriteAt([]byte{0xee}, int64(at)); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// newGate returns a function that blocks until open is called, and a channel that its first call closes.
// The end of the test opens the gate. Otherwise a test that fails before open would hang in the
// cluster's clean-up, and its failure would never be printed.
func (h *Cluster) newGate() (wait func(), reached <-chan struct{}, open func()) {
	entered, opened := make(chan struct{}), make(chan struct{})
	open = sync.OnceFunc(func() { close(opened) })
	h.T.Cleanup(open)
	return sync.OnceFunc(func() { close(entered); <-opened }), entered, open
}

// Pause keeps a node from handling frames until resume is called.
func (n *Node) Pause() (resume func()) {
	wait, paused, resume := n.Cluster.newGate()
	n.EnqueueFrame(Frame{From: n.ID, Do: wait})
	<-paused
	return resume
}

// StallProposals blocks all proposals to a group until unblock is called. blocked is closed when the first
// one blocks.
func (h *Cluster) StallProposals(g mq.GroupID) (blocked <-chan struct{}, unblock func()) {
	wait, blocked, unblock := h.newGate()
	l := h.Groups[g]
	l.Mu.Lock()
	l.ShouldFail = func() bool { wait(); return false }
	l.Mu.Unlock()
	return blocked, unblock
}

// DropResults drops the batch results that a group sends to a node.
func (h *Cluster) DropResults(node *Node, g mq.GroupID) {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	h.DropFrame = func(_, to mq.NodeID, f []byte) bool {
		p := fields.Read(f)
		return to == node.ID && p.Byte() == peer.FrameResults && p.Uint() == uint64(g)
	}
}

// WithSlowDisks runs a test on nodes that keep few bodies in memory, and on which each disk read takes the
// given time.
func WithSlowDisks(t *testing.T, readDelay time.Duration, test func(t *testing.T, h *Cluster)) {
	RunSimulated(t, func(t *testing.T) {
		h := NewPagingCluster(t, 3, 1, TinyMemory)
		h.AwaitLeaders(t)
		for _, n := range h.Nodes {
			n.disk.Inject(func(op vfs.Op, _ string) error {
				if op == vfs.OpRead {
					<-time.After(readDelay)
				}
				return nil
			})
		}
		test(t, h)
	})
}

// EndIncarnation ends a node's incarnation and starts a new one after a delay, as the node itself would.
func (h *Cluster) EndIncarnation(t *testing.T, n *Node, after time.Duration) {
	t.Helper()
	_, incarnation := n.Parts().Peers.Incarnation()
	if _, err := h.Nodes[0].Propose(t.Context(), meta.IncarnationEnd{Incarnation: incarnation}); err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(after, func() {
		if err := n.BeginIncarnation(context.Background(), string(n.ID), "addr"); err != nil {
			t.Error(err)
		}
	})
}

// DropFrames drops the frames of one kind that are sent to a node, until restore is called.
func (h *Cluster) DropFrames(kind byte, node *Node) (restore func()) {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	h.DropFrame = func(_, to mq.NodeID, frame []byte) bool { return to == node.ID && frame[0] == kind }
	return func() {
		h.Mu.Lock()
		defer h.Mu.Unlock()
		h.DropFrame = nil
	}
}

// IsCall reports whether a frame is a request of the given kind.
func IsCall(frame []byte, kind remote.Kind) bool {
	if frame[0] != peer.FrameCall {
		return false
	}
	p := fields.Read(frame[1:])
	p.Uint() // request id
	return p.Byte() == kind.Number()
}

// DelayCall holds back the next request of the given kind for which matches returns true. matches gets a
// reader positioned at the request's group. The returned channel then receives a function that delivers the
// request.
func (h *Cluster) DelayCall(kind remote.Kind, matches func(p *fields.Reader) bool) <-chan func() {
	held := make(chan func(), 1)
	h.Mu.Lock()
	defer h.Mu.Unlock()
	h.DropFrame = func(from, to mq.NodeID, f []byte) bool {
		p := fields.Read(f)
		if p.Byte() != peer.FrameCall || p.Uint() == 0 || p.Byte() != kind.Number() || !matches(&p) {
			return false
		}
		h.DropFrame, f = nil, slices.Clone(f)
		held <- func() { h.Node(to).EnqueueFrame(Frame{From: from, Frame: f}) }
		return true
	}
	return held
}

// DelayCommit keeps the next entry of a group from being committed until unblock is called.
func (h *Cluster) DelayCommit(t *testing.T, g mq.GroupID) (unblock func()) {
	l, release := h.Groups[g], make(chan struct{})
	synctest.Wait()
	l.Mu.Lock()
	defer l.Mu.Unlock()
	l.ShouldFail = func() bool {
		l.ShouldFail = nil
		l.Mu.Unlock() // a goroutine that waits for a mutex keeps simulated time from advancing
		<-release
		l.Mu.Lock()
		return false
	}
	unblock = sync.OnceFunc(func() { close(release) })
	t.Cleanup(unblock)
	return unblock
}

// ClearPolicyWithLag clears the policy of "q" while node 1 applies no metadata.
func (h *Cluster) ClearPolicyWithLag(t *testing.T, policy ...any) (s *Client, catchUp func()) {
	s = h.Nodes[0].Connect(t)
	s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: true}, mq.QueueDeclare{Name: "dead", Durable: true})
	h.Administer(PolicyOf("^q$", policy...))
	catchUp = h.Lag(mq.MetadataGroup, h.Nodes[1])
	h.Administer(meta.PolicyClear{VHost: "/", Name: "p"})
	return s, catchUp
}

// LongestFrame returns the size of the longest frame between two nodes during do.
func (h *Cluster) LongestFrame(do func()) (longest int) {
	h.Mu.Lock()
	h.OnFrame = func(from, to mq.NodeID, f []byte) {
		if from != to {
			longest = max(longest, len(f))
		}
	}
	h.Mu.Unlock()
	do()
	h.Mu.Lock()
	defer h.Mu.Unlock()
	h.OnFrame = nil
	return longest
}

// CorruptBatches corrupts every batch that ends with this body.
func (h *Cluster) CorruptBatches(body string) {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	h.AlterFrame = func(_, _ mq.NodeID, frame []byte) []byte {
		if frame[0] != peer.FrameBatch || !bytes.HasSuffix(frame, []byte(body)) {
			return frame
		}
		p := fields.Read(frame[1:]) // insert an unknown operation at the start
		for range 5 {
			p.Uint()
		}
		head := len(frame) - len(p.Rest())
		return slices.Concat(frame[:head], []byte{0xEE, 0}, frame[head:])
	}
}
