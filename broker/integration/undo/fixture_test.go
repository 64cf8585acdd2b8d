package undo

import (
	"slices"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
)

// fill declares the durable queue q with n messages, and returns a client and their bodies.
func fill(t *testing.T, h *brokertest.Cluster, n int, args ...any) (*brokertest.Client, []string) {
	t.Helper()
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args(args...)})
	return s, s.PublishNumbers(t, "q", n)
}

func wantQueue(t *testing.T, s *brokertest.Client, queue string, want []string) {
	t.Helper()
	if got := s.GetAll(t, queue); !slices.Equal(got, want) {
		t.Fatalf("%s has %d messages, want %d in their order: %v", queue, len(got), len(want), got[:min(len(got), 20)])
	}
}

// wantNothingKept checks that the trash is empty, and that no replica stores a message.
func wantNothingKept(t *testing.T, h *brokertest.Cluster) {
	t.Helper()
	brokertest.AdvanceTime(5 * time.Second)

	if entries := h.Nodes[0].ListTrash(t); len(entries) > 0 {
		t.Errorf("the trash has %d entries, beginning with %+v", len(entries), entries[0])
	}
	for d := range h.Nodes[0].View().Trash() {
		if d.IsDeletion() {
			t.Errorf("the metadata still have %+v", d)
		}
	}
	for _, n := range h.Nodes {
		if bytes := n.StoredBytes(); bytes != 0 {
			t.Errorf("%s stores %d bytes", n.ID, bytes)
		}
	}
	h.WantEmptyAndEqual(t)
}

// restoreReplicas gives every node a state that has passed through a snapshot, and ends with a new leader.
func restoreReplicas(h *brokertest.Cluster, g mq.GroupID) {
	h.SetLeader(g, h.Nodes[0])
	h.RestoreFromPeer(g, h.Nodes[1], h.Nodes[0])
	h.RestoreFromOwnSnapshot(g, h.Nodes[2])
	h.SetLeader(g, h.Nodes[1])
	h.RestoreFromPeer(g, h.Nodes[0], h.Nodes[1])
}
