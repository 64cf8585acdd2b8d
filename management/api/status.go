package api

import (
	"cmp"
	"fmt"
	"slices"

	"warren/mq"
)

// Status is one node's view of the cluster.
type Status struct {
	Node        string   `json:"node"` // name of the responding node
	NodeID      string   `json:"node_id"`
	Cluster     string   `json:"cluster"`
	ClusterID   string   `json:"cluster_id"`
	Version     string   `json:"version"`
	Level       int      `json:"feature_level"` // supported by all builds in the cluster
	UptimeMs    int64    `json:"uptime_ms"`
	NotReady    string   `json:"not_ready,omitempty"` // the reason, if the node has not started or cannot serve anyone
	Warnings    []string `json:"warnings,omitempty"`  // about this node's cluster port, and ReplacementWarnings
	Members     []Member `json:"members"`             // sorted by name
	Groups      []Group  `json:"groups"`              // sorted by ID
	Queues      []Queue  `json:"queues"`              // sorted by vhost and name
	QueuesTotal int      `json:"queues_total"`        // number of queues; Queues may be truncated
	// Replicas is the cluster's setting for the number of replicas of a group.
	// A group has fewer if the nodes or their zones do not allow that many.
	Replicas int `json:"replicas,omitempty"`
	// LevelHeld is set if a hold keeps Level from rising.
	LevelHeld bool `json:"feature_level_held,omitempty"`
	// Standby is nil if the cluster has only ever been a primary, and knows no other cluster.
	Standby *Standby `json:"standby,omitempty"`
	// Space is set while a member has an alarm, if the request asks for queues.
	Space *Space `json:"space,omitempty"`

	// The remaining fields describe the responding node.
	Budget   []BudgetAccount `json:"memory_budget,omitempty"`
	Files    int             `json:"fd_used,omitempty"`
	FilesMax uint64          `json:"fd_total,omitempty"`
	Service  Service         `json:"service,omitzero"`
	// NotReadyCode is the code of NotReady; see Readiness.
	NotReadyCode ReadinessCode `json:"not_ready_code,omitempty"`
	// Behind is the reason, if a group on the node has no leader or has not caught up.
	Behind string `json:"behind,omitempty"`
	// Refusal is the reason, if a client that connects now is not served. Alarms and limits do not count.
	Refusal string `json:"refusal,omitempty"`
}

// Serves reports whether the responding node serves those who connect to its listener for a protocol. The ports for
// operators and other nodes work even while clients are refused.
func (s *Status) Serves(protocol string) bool {
	switch protocol {
	case "clustering", "http", "https", "http/prometheus", "https/prometheus":
		return true
	}
	return s.Refusal == ""
}

// Critical returns the groups that would lose their majority if the responding node stopped. A voter on
// another node counts toward the majority if that node is alive and isHealthy returns true for its replica.
//
// The node of a single-node cluster is never critical, because waiting would not make it safe to stop. If
// such a cluster has just gained nodes and still has one voter, that voter is critical. A non-voting replica
// on the responding node is treated as a voter, because it may be promoted at any moment.
func (s *Status) Critical(isHealthy func(node string, group uint64) bool) (groups []uint64) {
	isAlive, othersDown := map[string]bool{}, true
	for _, m := range s.Members {
		isAlive[m.ID] = m.Alive
		othersDown = othersDown && (m.ID == s.NodeID || !m.Alive)
	}
	for _, g := range s.Groups {
		voters, otherVoters := g.Voters, 0
		if voters == nil {
			voters = g.Replicas
		}
		if !slices.Contains(voters, s.NodeID) && slices.Contains(g.Replicas, s.NodeID) && (g.ID != 0 || len(voters) < mq.VotersMax) {
			voters = append(slices.Clone(voters), s.NodeID)
		}
		if !slices.Contains(voters, s.NodeID) || len(voters) == 1 && othersDown && len(g.Replicas) <= 1 {
			continue
		}
		for _, id := range voters {
			if isAlive[id] && id != s.NodeID && isHealthy(id, g.ID) {
				otherVoters++
			}
		}
		if otherVoters < len(voters)/2+1 {
			groups = append(groups, g.ID)
		}
	}
	return groups
}

// Member is one node of the cluster.
type Member struct {
	ID      string `json:"id"`
	Name    string `json:"name"`
	Address string `json:"address"` // its cluster address
	Zone    string `json:"zone,omitempty"`
	Alive   bool   `json:"alive"`
	Resting bool   `json:"in_maintenance,omitempty"` // the node is in maintenance mode
	Silent  int64  `json:"silent_ms,omitempty"`      // milliseconds for which the node has been unreachable
	Alarm   string `json:"alarm,omitempty"`          // the alarm that blocks publishers
	Via     string `json:"via,omitempty"`            // ID of the relaying node, if the direct link is down

	// These are the resources of Alarm.
	MemoryAlarm bool `json:"memory_alarm,omitempty"`
	DiskAlarm   bool `json:"disk_alarm,omitempty"`

	// BlocksQueues is set while the node's disk is so full that the publishers of its largest queues wait.
	BlocksQueues bool `json:"blocks_queues,omitempty"`

	// These are as the node last announced them.
	Version    string `json:"version,omitempty"`
	Level      int    `json:"supported_feature_level,omitempty"`
	HoldsLevel bool   `json:"holds_feature_level,omitempty"` // hold_feature_level is set
}

// CheckedAlarm returns what a health check that the node with the ID self serves reports about a member, or "".
//
// Blocked queues fail the check of the cluster, because RabbitMQ would have a disk alarm in their place. They pass the
// local one, which probes use: the node's other queues work.
func (m Member) CheckedAlarm(self string, localOnly bool) string {
	switch {
	case localOnly && m.ID != self:
		return ""
	case !localOnly && m.Alarm == "" && m.BlocksQueues:
		return "low on disk: publishes to the largest queues wait"
	}
	return m.Alarm
}

// ReplacementWarnings returns a warning for each member that is down while a running member has the same
// name. Such a member was replaced but not removed, so its replicas are unavailable even though the cluster
// appears to be complete.
func ReplacementWarnings(members []Member) (warnings []string) {
	aliveByName, downByName := map[string]int{}, map[string]int{}
	for _, m := range members {
		if m.Alive {
			aliveByName[m.Name]++
		} else {
			downByName[m.Name]++
		}
	}
	for _, m := range members {
		if m.Alive || aliveByName[m.Name] == 0 {
			continue
		}
		argument := m.Name
		if downByName[m.Name] > 1 { // forget_cluster_node refuses an ambiguous name
			argument = m.ID
		}
		warnings = append(warnings, fmt.Sprintf("the member %s (ID %s) is down, and a running member has the same name. "+
			"If the old node is permanently lost, remove it: warren ctl forget_cluster_node %s", m.Name, m.ID, argument))
	}
	return warnings
}

// Group describes one Raft group. Leader, Replicas and Voters hold node IDs. Leader is "" if it is unknown.
type Group struct {
	ID           uint64   `json:"id"` // 0 is the metadata group
	Leader       string   `json:"leader"`
	Term         uint64   `json:"term"`
	CommitIndex  uint64   `json:"commit_index"`
	AppliedIndex uint64   `json:"applied_index"` // on the responding node
	Replicas     []string `json:"replicas"`
	// Voters are the replicas that count toward the majority. If it is nil, all replicas count.
	Voters []string `json:"voters,omitempty"`
}

// Queue describes one queue. Its counts are -1 if its leader does not respond.
type Queue struct {
	VHost     string `json:"vhost"`
	Name      string `json:"name"`
	Durable   bool   `json:"durable"`
	Exclusive bool   `json:"exclusive"`
	Group     uint64 `json:"group"`  // 0 for a transient queue, which exists only on Leader
	Leader    string `json:"leader"` // node id, "" if none is known
	Ready     int64  `json:"messages_ready"`
	Unacked   int64  `json:"messages_unacked"`
	Scheduled int64  `json:"messages_scheduled,omitempty"`
	Retrying  int64  `json:"messages_retrying,omitempty"` // part of Unacked
	Consumers int64  `json:"consumers"`
}

// Build describes the member's version and the level that it supports.
func (m *Member) Build() string {
	if m.Level == 0 {
		return "Warren of an unknown version"
	}
	return fmt.Sprintf("Warren %s, feature level %d", cmp.Or(m.Version, "of an earlier version"), m.Level)
}
