package metadata

import (
	"strconv"

	"warren/fsm/meta"
	"warren/mq"
)

// RaiseLevel is what the metadata leader has to propose for the cluster to use
// all that its members know; nil if it does, or this node does not lead.
func (m *Replica) RaiseLevel() []meta.Op {
	if !m.Leads() {
		return nil
	}
	view := m.View()
	// Also those that are about to become members.
	low := m.HeardLevel(append(m.peers.Peers(), m.peers.Self())...)
	for _, n := range view.Nodes() {
		low = min(low, m.HeardLevel(n.ID))
	}
	if low <= view.Level() {
		return nil
	}
	return []meta.Op{meta.SettingPut{Name: meta.LevelSetting, Value: strconv.Itoa(low)}}
}

// HeardLevel is the lowest of those that nodes have told this leader, 0 if one has not,
// or cannot be reached.
func (m *Replica) HeardLevel(nodes ...mq.NodeID) int {
	if _, v := m.leader(); v != nil {
		return v.minLevel(nodes...)
	}
	return 0
}

// minLevel is the lowest of those that nodes have told this leader, 0 if one has
// not, or cannot be reached.
func (v *visibility) minLevel(nodes ...mq.NodeID) int {
	v.mu.Lock()
	defer v.mu.Unlock()
	low := meta.LevelNewest
	for _, n := range nodes {
		low = min(low, v.levels[n])
	}
	return low
}

// CheckLevel ends a node that does not know what the cluster uses.
func (m *Replica) CheckLevel() {
	n := m.View().Level()
	if n >= meta.LevelViewLeases {
		m.Lease.enable()
	}
	m.exitIfUnsupported(n)
}

// exitIfUnsupported ends a node that may not be able to read what comes with a level.
func (m *Replica) exitIfUnsupported(level int) {
	if err := meta.CheckLevel(level, m.level); err != nil {
		m.fatal(err)
	}
}
