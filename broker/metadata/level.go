package metadata

import (
	"warren/fsm/meta"
	"warren/mq"
)

// RaiseLevel returns the operations that raise the cluster's feature level to the highest that all members
// support and that no hold forbids. It returns nil if the level cannot be raised or this node is not the leader.
func (m *Replica) RaiseLevel() []meta.Op {
	_, v := m.leaderState()
	if !m.Leads() || v == nil {
		return nil
	}

	view := m.View()
	nodes := append(m.peers.Peers(), m.peers.Self()) // includes connected nodes that are not members yet
	for _, n := range view.Nodes() {
		nodes = append(nodes, n.ID)
	}
	all := v.combineReports(nodes...)

	level := min(all.level, view.LevelLimit(all.holds))
	if level <= view.Level() {
		return nil
	}
	return []meta.Op{meta.SetLevel(level)}
}

// levelReport is what a node tells the leader about its build. One frame carries both fields, so the leader never
// learns of a new build without its hold.
type levelReport struct {
	level int
	holds bool // the node's configuration holds the cluster's level
}

// MinReportedLevel returns the lowest level that the nodes have reported to this leader, or 0 if one is
// unreachable or has not reported.
func (m *Replica) MinReportedLevel(nodes ...mq.NodeID) int {
	if _, v := m.leaderState(); v != nil {
		return v.combineReports(nodes...).level
	}
	return 0
}

// combineReports returns the lowest level of some nodes, and whether any of them holds.
func (v *visibility) combineReports(nodes ...mq.NodeID) levelReport {
	v.mu.Lock()
	defer v.mu.Unlock()
	all := levelReport{level: meta.LevelNewest}
	for _, n := range nodes {
		all.level = min(all.level, v.levels[n].level)
		all.holds = all.holds || v.levels[n].holds
	}
	return all
}

// CheckLevel terminates the node if it does not support the cluster's level.
func (m *Replica) CheckLevel() { m.exitIfUnsupported(m.View().Level()) }

// exitIfUnsupported terminates the node if it may be unable to read data written at level.
func (m *Replica) exitIfUnsupported(level int) {
	if err := meta.CheckLevel(level, m.level); err != nil {
		m.fatal(err)
	}
}
