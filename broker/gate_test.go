package broker

import (
	"sync"
	"testing"

	"warren/mq"
)

// newGate returns a function that blocks until open is called, and a channel that its first call closes.
// The end of the test opens the gate. Otherwise a test that fails before open would hang in the
// cluster's clean-up, and its failure would never be printed.
func (h *testCluster) newGate() (wait func(), reached <-chan struct{}, open func()) {
	entered, opened := make(chan struct{}), make(chan struct{})
	open = sync.OnceFunc(func() { close(opened) })
	h.t.Cleanup(open)
	return sync.OnceFunc(func() { close(entered); <-opened }), entered, open
}

// pause keeps a node from handling frames until resume is called.
func (n *testNode) pause() (resume func()) {
	wait, paused, resume := n.cluster.newGate()
	n.enqueueFrame(testFrame{from: n.id, do: wait})
	<-paused
	return resume
}

// stallProposals blocks all proposals to a group until unblock is called. blocked is closed when the first
// one blocks.
func (h *testCluster) stallProposals(g mq.GroupID) (blocked <-chan struct{}, unblock func()) {
	wait, blocked, unblock := h.newGate()
	l := h.groups[g]
	l.mu.Lock()
	l.shouldFail = func() bool { wait(); return false }
	l.mu.Unlock()
	return blocked, unblock
}

func TestClusterClosesWhilePausedAndStalled(t *testing.T) {
	h := newCluster(t, 3, 1)
	s := h.nodes[0].open(t)
	s.mustDeclare(t, durableQueue)
	m := h.stallMetadata()
	deleteAsync(t, s, mq.QueueDelete{Name: "q", IfEmpty: true})
	<-m.reached
	h.stallProposals(1)
	h.nodes[2].pause()
}
