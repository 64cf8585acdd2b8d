package resource

import (
	"slices"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// groupRoutes returns the route for the Raft groups, which hold the metadata (group 0) and the durable
// queues. RabbitMQ has one group per quorum queue, and no such route.
func groupRoutes() []route {
	return []route{{"GET /api/warren/groups", monitors, listGroups}}
}

func listGroups(q *request) (any, error) {
	st, err := q.node.Status.Status(q.ctx, 0)
	if err != nil {
		return nil, err
	}
	names := map[string]string{}
	for _, m := range st.Members {
		names[m.ID] = m.Name
	}
	if err := q.checkBoolParams("count_queues"); err != nil {
		return nil, err
	}

	replicaStats := replicasByGroup(q.node.Status.Figures(q.ctx))
	out := []object{}
	for _, g := range st.Groups {
		commitIndex := g.CommitIndex
		for _, r := range replicaStats[g.ID] {
			commitIndex = max(commitIndex, r.CommitIndex)
		}
		replicas := []object{}
		for _, id := range g.Replicas {
			o := object{"node": names[id], "answers": false}
			if r, ok := replicaStats[g.ID][id]; ok {
				o = object{
					"node": names[id], "answers": true, "applied_index": r.AppliedIndex, "behind": commitIndex - r.AppliedIndex,
					"damaged": r.Damaged, "rebuilding": r.Rebuilding,
				}
			}
			o["votes"] = g.Voters == nil || slices.Contains(g.Voters, id) // in a large cluster some metadata replicas do not vote
			replicas = append(replicas, o)
		}
		o := object{"id": g.ID, "leader": names[g.Leader], "term": g.Term, "commit_index": commitIndex, "replicas": replicas}
		if g.ID != 0 && q.boolParam("count_queues") {
			o["queues"] = countQueuesInGroup(q.view.Unfiltered(), mq.GroupID(g.ID))
		}
		out = append(out, o)
	}
	return out, nil
}

// countQueuesInGroup counts the queues of all vhosts, as the overview does for monitors.
func countQueuesInGroup(v *meta.View, id mq.GroupID) (n int) {
	for range v.QueuesOf(id) {
		n++
	}
	return n
}

// replicasByGroup indexes the nodes' replica statistics by group and node.
func replicasByGroup(nodes []api.NodeInfo) map[uint64]map[string]api.GroupStats {
	out := map[uint64]map[string]api.GroupStats{}
	for _, f := range nodes {
		for _, g := range f.Stats.Groups {
			if out[g.Group] == nil {
				out[g.Group] = map[string]api.GroupStats{}
			}
			out[g.Group][f.Stats.NodeID] = g
		}
	}
	return out
}
