package brokertest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

// NewRelocationCluster returns a cluster whose nodes keep 1 MiB of bodies in memory, and the rest in files.
func NewRelocationCluster(t *testing.T, n, groups int) *Cluster {
	t.Helper()
	return NewPagingCluster(t, n, groups, 1<<20)
}

// RelocateQueue asks node to move a queue to a group.
func (h *Cluster) RelocateQueue(t *testing.T, node *Node, queue string, to mq.GroupID) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	return node.RelocateQueue(ctx, node.View().Queue("/", queue), to)
}

// InitialMessageCount is the number of messages that DeclareWithMessages publishes.
const InitialMessageCount = 20

// DeclareWithMessages declares the durable queue "q" in group 1 and publishes numbered messages to it.
func (h *Cluster) DeclareWithMessages(t *testing.T, d mq.QueueDeclare) *Client {
	t.Helper()
	s := h.Nodes[0].Connect(t)
	d.Name, d.Durable = "q", true
	s.MustDeclare(t, d)
	if g := h.GroupOf("q"); g != 1 {
		t.Fatalf("the queue is in group %d, want 1", g)
	}
	for i := range InitialMessageCount {
		s.PublishTo(t, "", "q", fmt.Sprint(i), -1)
	}
	return s
}

// DelayStep calls DelayCall for a relocation step that is sent to the destination group.
func (h *Cluster) DelayStep(step queue.Step) <-chan func() {
	return h.DelayCall(peer.KindStep, func(p *fields.Reader) bool {
		_, _ = p.Uint(), p.Uint() // group and queue
		return queue.Step(p.Byte()) == step
	})
}

// StartRelocation moves "q" in the background.
func (h *Cluster) StartRelocation(t *testing.T, node *Node, to mq.GroupID) <-chan error {
	result, q := make(chan error, 1), node.View().Queue("/", "q")
	go func() { result <- node.RelocateQueue(t.Context(), q, to) }()
	return result
}

// RelocateWithLag relocates "q". laggingNode learns that the relocation has ended only when catchUp is
// called.
func (h *Cluster) RelocateWithLag(t *testing.T, laggingNode *Node, to mq.GroupID) (catchUp func()) {
	t.Helper()
	delayedStep := h.DelayStep(queue.StepActivate)
	relocationDone := h.StartRelocation(t, h.Nodes[0], to)
	deliver := <-delayedStep
	catchUp = h.Lag(mq.MetadataGroup, laggingNode)
	deliver()
	if err := <-relocationDone; err != nil {
		t.Fatal(err)
	}
	return catchUp
}
