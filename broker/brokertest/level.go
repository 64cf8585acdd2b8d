package brokertest

import (
	"fmt"
	"testing"

	"warren/broker"
	"warren/fsm/meta"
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

// AtNewestLevel runs a test in simulated time on three nodes at the newest feature level.
func AtNewestLevel(t *testing.T, groups int, test func(t *testing.T, h *Cluster)) {
	t.Helper()
	RunSimulated(t, func(t *testing.T) {
		h := NewCluster(t, 3, groups).WithNewestLevel(t)
		h.AwaitLeaders(t)
		test(t, h)
	})
}

// BelowClosing runs a test at the highest feature level at which leaders do not close queues.
func BelowClosing(t *testing.T, groups int, test func(t *testing.T, h *Cluster)) {
	t.Helper()
	RunSimulated(t, func(t *testing.T) {
		h := NewCluster(t, 3, groups)
		h.MustPropose(t, meta.SettingPut{Name: meta.LevelSetting, Value: fmt.Sprint(meta.LevelClosing - 1)})
		h.AwaitLeaders(t)
		test(t, h)
	})
}

// WithNewestLevel raises a cluster to the highest feature level that its nodes support.
func (h *Cluster) WithNewestLevel(t *testing.T) *Cluster {
	t.Helper()
	h.AwaitLevels(t)
	h.RaiseLevel(t)
	return h
}

// AtOldestAndNewestLevel runs a test at the feature level of the oldest release that can share a cluster with
// this build, and at the newest level.
func AtOldestAndNewestLevel(t *testing.T, groups int, test func(t *testing.T, h *Cluster)) {
	for _, level := range []int{meta.LevelShortLeases, meta.LevelNewest} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			RunSimulated(t, func(t *testing.T) {
				h := BuildCluster(t, 3, groups, 0, func(_ int, o *broker.Options) { o.Level = level }).WithNewestLevel(t)
				h.AwaitLeaders(t)
				test(t, h)
			})
		})
	}
}
