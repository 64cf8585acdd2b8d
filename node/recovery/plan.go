// Package recovery restores a cluster after most of its nodes were permanently lost. It inspects the
// surviving nodes while they are stopped, decides which replica continues each group, and saves the steps
// that remain once they are running. It does not know how a replica is stored or what a queue contains.
package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"

	"warren/cluster/raftgroup"
)

// Format is the version of the JSON format of a Report.
const Format = 1

// Report describes the data directory of one surviving node. Given the reports of all survivors, every node
// computes the same Plan.
type Report struct {
	Format      int                      `json:"format"`
	Node        string                   `json:"node"`
	Dir         string                   `json:"dir,omitempty"` // data directory; omitted by older builds
	Cluster     string                   `json:"cluster"`
	Incarnation uint32                   `json:"incarnation"` // see Plan.Incarnation
	Names       map[string]string        `json:"names"`       // member names by ID
	Groups      []Group                  `json:"groups"`      // the queue groups in the node's metadata
	Replicas    []raftgroup.ReplicaState `json:"replicas"`    // the node's replicas, metadata group first
}

// Group describes a queue group: its ID, the IDs of the nodes that should have a replica, and its queues.
type Group struct {
	ID       uint64   `json:"id"`
	Replicas []string `json:"replicas"`
	Queues   int      `json:"queues"`
	Contents []Queue  `json:"contents,omitempty"` // omitted by older builds
}

// Queue names a queue for operators.
type Queue struct {
	VHost string `json:"vhost"`
	Name  string `json:"name"`
	// Kind is "stream", "exchange" for the internal queue of the exchange of that name, "MQTT state" for a
	// compacted queue, or "" for any other.
	Kind string `json:"kind,omitempty"`
}

// Plan describes how the surviving nodes restore the cluster.
type Plan struct {
	// Survivors and Lost are the IDs of the surviving members and of the lost members.
	Survivors []string `json:"survivors"`
	Lost      []string `json:"lost"`
	// Names maps the ID of each member to its name.
	Names map[string]string `json:"names"`
	// Incarnation identifies the recovered cluster, so that the lost nodes cannot rejoin it. It is unrelated
	// to the incarnation of a node's process.
	Incarnation uint32 `json:"incarnation"`
	// Term is the Raft term in which the recovered groups resume.
	Term uint64 `json:"term"`
	// Groups holds the outcome for each group, starting with the metadata group.
	Groups []Outcome `json:"groups"`
	// Contents holds the queues of each group, unless the newest report is from an older build.
	Contents map[uint64][]Queue `json:"contents,omitempty"`
	// Metadata is the index of the last entry in the newest surviving metadata log. Finish redeclares only
	// the queues that were declared up to this index.
	Metadata uint64 `json:"metadata"`
	// Ready is true once ApplyPlan has completed on this node, so that the node can be started.
	Ready bool `json:"ready"`
}

// Outcome is the recovery decision for one Raft group.
type Outcome struct {
	Group uint64 `json:"group"`
	// Alone is the ID of the node that restarts the group as its only voter. The other replicas then copy
	// that node's log. Alone is empty if a majority of the voters survived, or if Gone is true.
	Alone string `json:"alone,omitempty"`
	// Gone is true if no usable replica survived. The group is then recreated, and its queues are empty.
	Gone bool `json:"gone,omitempty"`
	// Old is true if only outdated replicas survived: the group had moved to other nodes, and none of those
	// nodes has a usable replica.
	Old bool `json:"old,omitempty"`
	// Queues is the number of queues in the group.
	Queues int `json:"queues"`
}

// termGap is added to the highest Raft term that any survivor knows, to get Plan.Term. A lost node may have
// reached a higher term than the survivors, but not higher by this much.
const termGap = 1 << 20

// ErrNotNeeded is the error of Decide if a majority of the voters of every group has survived.
var ErrNotNeeded = errors.New("recovery is not needed, because these nodes are a majority of the cluster and of each group: " +
	"start all of them, wait until warren ctl status shows a leader for each group, and remove the lost nodes with warren ctl forget_cluster_node")

// Decide computes the plan for the nodes that provided the reports.
func Decide(reports []Report) (*Plan, error) {
	if err := checkSameCluster(reports); err != nil {
		return nil, err
	}
	p := &Plan{Contents: map[uint64][]Queue{}}
	states := map[uint64]map[string]raftgroup.ReplicaState{}
	sum := crc32.NewIEEE()
	for _, r := range slices.SortedFunc(slices.Values(reports), func(a, b Report) int { return strings.Compare(a.Node, b.Node) }) {
		p.Survivors = append(p.Survivors, r.Node)
		for _, s := range r.Replicas {
			if states[s.Group] == nil {
				states[s.Group] = map[string]raftgroup.ReplicaState{}
			}
			states[s.Group][r.Node] = s
			p.Term = max(p.Term, s.Term+termGap)
			fmt.Fprintln(sum, r.Node, s.Group, s.LastTerm, s.LastIndex)
		}
	}
	// The incarnation is a checksum of the reports. Nodes that recover from different sets of reports
	// therefore form different clusters, which cannot communicate.
	p.Incarnation = sum.Sum32()
	if p.Incarnation == reports[0].Incarnation {
		p.Incarnation++
	}
	metadata, newest := decideOutcome(Group{}, states[0])
	if metadata.Gone {
		return nil, errors.New("none of these nodes has intact metadata: add the reports of more nodes")
	}
	newestReport := reports[slices.IndexFunc(reports, func(r Report) bool { return r.Node == newest })]
	if err := checkMembers(reports, newestReport); err != nil {
		return nil, err
	}
	p.Names, p.Groups, p.Metadata = newestReport.Names, []Outcome{metadata}, newestReport.Replicas[0].LastIndex
	for _, id := range slices.Sorted(maps.Keys(newestReport.Names)) {
		if !slices.Contains(p.Survivors, id) {
			p.Lost = append(p.Lost, id)
		}
	}
	for _, g := range newestReport.Groups {
		o, _ := decideOutcome(g, states[g.ID])
		p.Groups = append(p.Groups, o)
		if len(g.Contents) > 0 {
			p.Contents[g.ID] = g.Contents
		}
	}
	if !slices.ContainsFunc(p.Groups, func(o Outcome) bool { return o.Gone || o.Old || o.Alone != "" }) {
		return nil, ErrNotNeeded
	}
	return p, nil
}

// checkSameCluster returns an error unless the reports come from distinct nodes of one cluster.
func checkSameCluster(reports []Report) error {
	seen := map[string]bool{}
	for _, r := range reports {
		switch first := reports[0]; {
		case r.Format != Format:
			return fmt.Errorf("the report of node %s has format %d, but this version reads format %d: use the same version of Warren on all nodes", r.Node, r.Format, Format)
		case r.Cluster == "":
			return fmt.Errorf("node %s is not in a cluster yet", r.Node)
		case r.Cluster != first.Cluster:
			return fmt.Errorf("node %s and node %s belong to different clusters", r.Node, first.Node)
		case r.Incarnation != first.Incarnation:
			return fmt.Errorf("only one of the nodes %s and %s took part in an earlier recovery, so they belong to different clusters", first.Node, r.Node)
		case seen[r.Node]:
			return fmt.Errorf("there are two reports of node %s", r.Node)
		}
		seen[r.Node] = true
	}
	return nil
}

// checkMembers rejects reports of nodes that are not in the newest metadata. A node that was removed from the
// cluster has stale data and would not be admitted.
func checkMembers(reports []Report, newest Report) error {
	for _, r := range reports {
		if _, ok := newest.Names[r.Node]; !ok {
			return fmt.Errorf("node %s with the data directory %s was removed from the cluster, according to node %s: run the recovery without it",
				r.Node, cmp.Or(r.Dir, "(unknown)"), newest.Node)
		}
	}
	return nil
}

// decideOutcome returns the outcome for a group, and the node whose usable replica has the newest log entry.
// Unless a majority of the voters survived, that node becomes the only voter. Raft would elect the same node,
// because its log has every committed entry that any survivor has.
func decideOutcome(g Group, states map[string]raftgroup.ReplicaState) (o Outcome, newest string) {
	o = Outcome{Group: g.ID, Queues: g.Queues}
	var best raftgroup.ReplicaState
	for _, node := range slices.Sorted(maps.Keys(states)) {
		s := states[node]
		if s.Unfit == "" && (o.Alone == "" || s.LastTerm > best.LastTerm || s.LastTerm == best.LastTerm && s.LastIndex > best.LastIndex) {
			o.Alone, best = node, s
		}
	}
	if o.Alone == "" {
		o.Gone = true
		return o, ""
	}
	newest = o.Alone
	o.Old = g.ID != 0 && !slices.ContainsFunc(g.Replicas, func(id string) bool { s, ok := states[id]; return ok && s.Unfit == "" })
	survivingVoters := 0
	for _, v := range best.Voters {
		if s, ok := states[v]; ok && s.Unfit == "" {
			survivingVoters++
		}
	}
	if 2*survivingVoters > len(best.Voters) {
		o.Alone = ""
	}
	return o, newest
}
