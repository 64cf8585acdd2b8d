// Package recovery has what is left of a cluster go on after most nodes of it were lost for ever. It looks
// at the survivors while they are stopped, decides who goes on with what, and remembers what is to be done
// once they run. It does not know how a replica is stored, nor what is in a queue.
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

// Format is the version of a Report.
const Format = 1

// Report is what one survivor has. Those of all survivors lead to the same Plan on each.
type Report struct {
	Format      int                  `json:"format"`
	Node        string               `json:"node"`
	Dir         string               `json:"dir,omitempty"` // its data directory; older builds do not say
	Cluster     string               `json:"cluster"`
	Incarnation uint32               `json:"incarnation"`
	Names       map[string]string    `json:"names"`  // of the members, by id
	Groups      []Group              `json:"groups"` // as the node's metadata have them
	Replicas    []raftgroup.Standing `json:"replicas"`
}

// Group is a group of queues.
type Group struct {
	ID       uint64   `json:"id"`
	Replicas []string `json:"replicas"`
	Queues   int      `json:"queues"`
}

// Plan is how the survivors go on.
type Plan struct {
	Survivors   []string          `json:"survivors"`
	Lost        []string          `json:"lost"`
	Names       map[string]string `json:"names"`
	Incarnation uint32            `json:"incarnation"`
	Term        uint64            `json:"term"`
	Groups      []Outcome         `json:"groups"`
	// Metadata is where the newest entry of the metadata was: queues that were declared later are not lost.
	Metadata uint64 `json:"metadata"`
	// Ready is whether this node can be started.
	Ready bool `json:"ready"`
}

// Outcome is what becomes of a group. Alone is who goes on with it, and gets the others to follow; nobody if
// a majority is there, which goes on by itself, or if all is Gone. Old says that what is left was given up by
// the group: its replicas had moved, and none of the nodes that had them last is a survivor.
type Outcome struct {
	Group  uint64 `json:"group"`
	Alone  string `json:"alone,omitempty"`
	Gone   bool   `json:"gone,omitempty"`
	Old    bool   `json:"old,omitempty"`
	Queues int    `json:"queues"`
}

// termGap is how much newer the term of a recovery is than any that a survivor knows: a lost node can have
// been in one that nobody else has heard of, but not in so many.
const termGap = 1 << 20

// Decide says how the nodes go on that have given a report.
func Decide(reports []Report) (*Plan, error) {
	if err := checkSameCluster(reports); err != nil {
		return nil, err
	}
	p := &Plan{}
	states := map[uint64]map[string]raftgroup.Standing{}
	sum := crc32.NewIEEE()
	for _, r := range slices.SortedFunc(slices.Values(reports), func(a, b Report) int { return strings.Compare(a.Node, b.Node) }) {
		p.Survivors = append(p.Survivors, r.Node)
		for _, s := range r.Replicas {
			if states[s.Group] == nil {
				states[s.Group] = map[string]raftgroup.Standing{}
			}
			states[s.Group][r.Node] = s
			p.Term = max(p.Term, s.Term+termGap)
			fmt.Fprintln(sum, r.Node, s.Group, s.LastTerm, s.LastIndex)
		}
	}
	// Nodes with different reports make different clusters, which must not talk to each other.
	if p.Incarnation = sum.Sum32(); p.Incarnation == reports[0].Incarnation {
		p.Incarnation++
	}
	metadata, newest := decideOutcome(Group{}, states[0])
	if metadata.Gone {
		return nil, errors.New("none of these nodes has intact metadata: add the reports of more nodes")
	}
	best := reports[slices.IndexFunc(reports, func(r Report) bool { return r.Node == newest })]
	if err := checkMembers(reports, best); err != nil {
		return nil, err
	}
	p.Names, p.Groups, p.Metadata = best.Names, []Outcome{metadata}, best.Replicas[0].LastIndex
	for _, id := range slices.Sorted(maps.Keys(best.Names)) {
		if !slices.Contains(p.Survivors, id) {
			p.Lost = append(p.Lost, id)
		}
	}
	for _, g := range best.Groups {
		o, _ := decideOutcome(g, states[g.ID])
		p.Groups = append(p.Groups, o)
	}
	if !slices.ContainsFunc(p.Groups, func(o Outcome) bool { return o.Gone || o.Old || o.Alone != "" }) {
		return nil, errors.New("recovery is not needed, because these nodes are a majority of the cluster and of each group: " +
			"start all of them, wait until warren ctl status shows a leader for each group, and remove the lost nodes with warren ctl forget_cluster_node")
	}
	return p, nil
}

// checkSameCluster refuses reports that are not of different nodes of one cluster.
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

// checkMembers refuses reports of nodes that the newest metadata do not know. One that was removed from the cluster
// has old data, and would not be let in.
func checkMembers(reports []Report, newest Report) error {
	for _, r := range reports {
		if _, ok := newest.Names[r.Node]; !ok {
			return fmt.Errorf("node %s with the data directory %s was removed from the cluster, according to node %s: run the recovery without it",
				r.Node, cmp.Or(r.Dir, "(unknown)"), newest.Node)
		}
	}
	return nil
}

// decideOutcome finds the replica with the newest entry, which goes on alone unless a majority is there. Raft would elect
// that one, too: the other survivors have nothing that it lacks and that was committed.
func decideOutcome(g Group, states map[string]raftgroup.Standing) (o Outcome, newest string) {
	o = Outcome{Group: g.ID, Queues: g.Queues}
	var best raftgroup.Standing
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
	surviving := 0
	for _, v := range best.Voters {
		if s, ok := states[v]; ok && s.Unfit == "" {
			surviving++
		}
	}
	if 2*surviving > len(best.Voters) {
		o.Alone = ""
	}
	return o, newest
}
