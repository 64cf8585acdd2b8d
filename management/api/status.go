package api

import (
	"fmt"
	"slices"

	"warren/mq"
)

// Status is the cluster as one node sees it.
type Status struct {
	Node        string   `json:"node"` // the name of the node that answered
	NodeID      string   `json:"node_id"`
	Cluster     string   `json:"cluster"`
	ClusterID   string   `json:"cluster_id"`
	Version     string   `json:"version"`
	Level       int      `json:"feature_level"` // what all builds in the cluster know; 0: an older node does not say
	UptimeMs    int64    `json:"uptime_ms"`
	NotReady    string   `json:"not_ready,omitempty"` // why, if it is not
	Warnings    []string `json:"warnings,omitempty"`  // about this node's cluster port, and ReplacementWarnings
	Members     []Member `json:"members"`             // by name
	Groups      []Group  `json:"groups"`              // by id
	Queues      []Queue  `json:"queues"`              // by vhost and name
	QueuesTotal int      `json:"queues_total"`        // Queues may hold fewer

	// These describe the node that answered. An older node omits them.
	Budget   []BudgetAccount `json:"memory_budget,omitempty"`
	Files    int             `json:"fd_used,omitempty"`
	FilesMax uint64          `json:"fd_total,omitempty"`
}

// Critical are the groups that lose their majority if the node that answered ends. Of the other nodes those
// count that run, and of which counts says that their replica of the group replicates.
//
// A single node is not critical, since waiting would not help it; the only voter of a cluster that has just
// grown is. A replica without a vote counts as a voter, because it may be promoted at any moment.
func (s *Status) Critical(counts func(node string, group uint64) bool) (groups []uint64) {
	up, alone := map[string]bool{}, true
	for _, m := range s.Members {
		up[m.ID] = m.Alive
		alone = alone && (m.ID == s.NodeID || !m.Alive)
	}
	for _, g := range s.Groups {
		voters, others := g.Voters, 0
		if voters == nil {
			voters = g.Replicas
		}
		if !slices.Contains(voters, s.NodeID) && slices.Contains(g.Replicas, s.NodeID) && len(voters) < mq.VotersMax {
			voters = append(slices.Clone(voters), s.NodeID)
		}
		if !slices.Contains(voters, s.NodeID) || len(voters) == 1 && alone && len(g.Replicas) <= 1 {
			continue
		}
		for _, id := range voters {
			if up[id] && id != s.NodeID && counts(id, g.ID) {
				others++
			}
		}
		if others < len(voters)/2+1 {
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
	Alive   bool   `json:"alive"`
	Resting bool   `json:"in_maintenance,omitempty"`
	Silent  int64  `json:"silent_ms,omitempty"` // for how long it has not been connected
	Alarm   string `json:"alarm,omitempty"`     // why publishers have to wait for it
	Via     string `json:"via,omitempty"`       // the id of the node that it is reached by way of: the link to it is broken
}

// ReplacementWarnings has a warning for each member that is down while a running member has its name. Such a member
// was replaced but not removed, so its replicas are missing although every name is up.
func ReplacementWarnings(members []Member) (warnings []string) {
	up, down := map[string]int{}, map[string]int{}
	for _, m := range members {
		if m.Alive {
			up[m.Name]++
		} else {
			down[m.Name]++
		}
	}
	for _, m := range members {
		if m.Alive || up[m.Name] == 0 {
			continue
		}
		argument := m.Name
		if down[m.Name] > 1 { // forget_cluster_node refuses an ambiguous name
			argument = m.ID
		}
		warnings = append(warnings, fmt.Sprintf("the member %s (ID %s) is down, and a running member has the same name. "+
			"If the old node is permanently lost, remove it so that its replicas are rebuilt: warren ctl forget_cluster_node %s", m.Name, m.ID, argument))
	}
	return warnings
}

// Group is one Raft group. Nodes are given by id; a Leader of "" means that
// none is known.
type Group struct {
	ID           uint64   `json:"id"` // 0 is the metadata group
	Leader       string   `json:"leader"`
	Term         uint64   `json:"term"`
	CommitIndex  uint64   `json:"commit_index"`
	AppliedIndex uint64   `json:"applied_index"` // on the node that answered
	Replicas     []string `json:"replicas"`
	// Voters are those of the metadata's replicas that its majority is counted of. Of
	// other groups, where there are none, it is counted of all.
	Voters []string `json:"voters,omitempty"`
}

// Queue is one queue. Its counts are -1 while its leader does not tell.
type Queue struct {
	VHost     string `json:"vhost"`
	Name      string `json:"name"`
	Durable   bool   `json:"durable"`
	Exclusive bool   `json:"exclusive"`
	Group     uint64 `json:"group"`  // 0 for a queue in the memory of Leader
	Leader    string `json:"leader"` // node id, "" if none is known
	Ready     int64  `json:"messages_ready"`
	Unacked   int64  `json:"messages_unacked"`
	Consumers int64  `json:"consumers"`
}
