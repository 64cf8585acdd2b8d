package broker

import (
	"sync"
	"testing"

	"warren/mq"
)

// gate returns a function that blocks until open is called, and a channel that its first call closes.
// The end of the test opens the gate. Otherwise a test that fails before open would hang in the
// cluster's clean-up, and its failure would never be printed.
func (h *testCluster) gate() (wait func(), reached <-chan struct{}, open func()) {
	entered, opened := make(chan struct{}), make(chan struct{})
	open = sync.OnceFunc(func() { close(opened) })
	h.t.Cleanup(open)
	return sync.OnceFunc(func() { close(entered); <-opened }), entered, open
}

// pause keeps a node from handling frames until resume is called.
func (n *testNode) pause() (resume func()) {
	wait, paused, resume := n.cluster.gate()
	n.put(testFrame{from: n.id, do: wait})
	<-paused
	return resume
}

// stall blocks all proposals to a group until unblock is called. stuck is closed when the first one blocks.
func (h *testCluster) stall(g mq.GroupID) (stuck <-chan struct{}, unblock func()) {
	wait, stuck, unblock := h.gate()
	l := h.groups[g]
	l.mu.Lock()
	l.refuse = func() bool { wait(); return false }
	l.mu.Unlock()
	return stuck, unblock
}

func TestClusterClosesWhilePausedAndStalled(t *testing.T) {
	h := newCluster(t, 3, 1)
	s := h.nodes[0].open(t)
	s.mustDeclare(t, durable)
	m := h.stallMetadata()
	deleteAsync(t, s, mq.QueueDelete{Name: "q", IfEmpty: true})
	<-m.reached
	h.stall(1)
	h.nodes[2].pause()
}
