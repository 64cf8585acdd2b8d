package metadata

import (
	"warren/fsm/meta"
	"warren/mq"
)

// RaiseLevel returns the operations that raise the cluster's feature level to the highest that all members
// support. It returns nil if the level cannot be raised or this node is not the leader.
func (m *Replica) RaiseLevel() []meta.Op {
	if !m.Leads() {
		return nil
	}
	view := m.View()
	// Include connected nodes that are not members yet.
	lowest := m.MinReportedLevel(append(m.peers.Peers(), m.peers.Self())...)
	for _, n := range view.Nodes() {
		lowest = min(lowest, m.MinReportedLevel(n.ID))
	}
	if lowest <= view.Level() {
		return nil
	}
	return []meta.Op{meta.SetLevel(lowest)}
}

// MinReportedLevel returns the lowest level that the nodes have reported to this leader, or 0 if one is
// unreachable or has not reported.
func (m *Replica) MinReportedLevel(nodes ...mq.NodeID) int {
	if _, v := m.leaderState(); v != nil {
		return v.minLevel(nodes...)
	}
	return 0
}

func (v *visibility) minLevel(nodes ...mq.NodeID) int {
	v.mu.Lock()
	defer v.mu.Unlock()
	lowest := meta.LevelNewest
	for _, n := range nodes {
		lowest = min(lowest, v.levels[n])
	}
	return lowest
}

// CheckLevel terminates the node if it does not support the cluster's level, and enables View leases if the
// level requires them.
func (m *Replica) CheckLevel() {
	n := m.View().Level()
	if n >= meta.LevelViewLeases {
		m.Lease.enable()
	}
	m.exitIfUnsupported(n)
}

// exitIfUnsupported terminates the node if it may be unable to read data written at level.
func (m *Replica) exitIfUnsupported(level int) {
	if err := meta.CheckLevel(level, m.level); err != nil {
		m.fatal(err)
	}
}
