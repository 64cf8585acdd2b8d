package brokertest

import (
	"testing"

	"warren/internal/testwait"
)

// RaiseLevel raises the feature level, as a node does periodically.
func (h *Cluster) RaiseLevel(t *testing.T) {
	t.Helper()
	n := h.Nodes[0]
	if _, err := n.Propose(t.Context(), n.Metadata().RaiseLevel()...); err != nil {
		t.Fatal(err)
	}
}

// AwaitLevels waits until the metadata leader, the first node, knows every node's level.
func (h *Cluster) AwaitLevels(t *testing.T) {
	t.Helper()
	for _, n := range h.Nodes {
		testwait.For(t, "levels", func() bool { return n.IsCrashed() || h.Nodes[0].Metadata().MinReportedLevel(n.ID) > 0 })
	}
}
