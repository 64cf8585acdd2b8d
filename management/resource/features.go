package resource

import (
	"slices"

	"warren/fsm/meta"
)

func features() []route {
	return []route{
		{"GET /api/feature-flags", operators, func(q *request) (any, error) {
			return plain(q, flags, func(f featureFlag) string { return f.name }, featureFlag.object)
		}},
		{"PUT /api/feature-flags/{name}/enable", administrator, func(q *request) (any, error) {
			if name := q.PathValue("name"); name != "all" && !slices.ContainsFunc(flags, func(f featureFlag) bool { return f.name == name }) {
				return nil, badRequest("unsupported")
			}
			return nil, nil // all are enabled
		}},
		{"GET /api/deprecated-features", operators, func(q *request) (any, error) {
			return plain(q, deprecated, func(f deprecatedFeature) string { return f.name }, deprecatedFeature.object)
		}},
		{"GET /api/deprecated-features/used", operators, func(*request) (any, error) { return []object{}, nil }},
		{"GET /api/extensions", operators, func(*request) (any, error) {
			return []object{{"javascript": "dispatcher.js"}}, nil // that of RabbitMQ's page itself
		}},
	}
}

// featureFlag is one of RabbitMQ's flags that a client may look for before it relies on
// what the flag stands for. A cluster of Warren's has no flags of its own: see Level in
// fsm/meta.
type featureFlag struct{ name, means string }

var flags = []featureFlag{
	{"detailed_queues_endpoint", "/api/queues/detailed is there"},
	{"khepri_db", "Metadata are replicated by Raft"},
	{"quorum_queue", "Durable queues are replicated by Raft"},
	{"stream_queue", "Dead letters can be confirmed before they leave their queue. There are no streams"},
	{"user_limits", "Users can have limits"},
	{"virtual_host_metadata", "Vhosts have a description and tags"},
}

func (f featureFlag) object() object {
	return object{
		"name": f.name, "desc": f.means, "doc_url": "", "state": "enabled", "stability": "required", "require_level": "hard",
		"experiment_level": "supported", "callbacks": []string{}, "provided_by": "warren",
	}
}

// deprecatedFeature is something that RabbitMQ is about to give up, or has.
type deprecatedFeature struct{ name, phase, state string }

var deprecated = []deprecatedFeature{
	{"classic_queue_mirroring", "removed", "denied"},
	{"global_qos", "permitted_by_default", "permitted"},
	{"ram_node_type", "removed", "denied"},
	{"transient_nonexcl_queues", "permitted_by_default", "permitted"},
}

func (f deprecatedFeature) object() object {
	return object{"name": f.name, "desc": "", "doc_url": "", "provided_by": "warren", "deprecation_phase": f.phase, "state": f.state}
}

// replicas are the paths by which RabbitMQ's operators place the members of quorum queues.
// Here the cluster does that by itself, for all queues of a group: what is so already
// succeeds, and all else says why not.
func replicas() []route {
	return []route{
		{"GET /api/queues/quorum/{vhost}/{queue}/status", operators, quorumStatus},
		{"POST /api/queues/quorum/{vhost}/{queue}/replicas/add", administrator, onReplicas(replicate(true))},
		{"DELETE /api/queues/quorum/{vhost}/{queue}/replicas/delete", administrator, onReplicas(replicate(false))},
		{"POST /api/queues/quorum/replicas/on/{node}/grow", administrator, onReplicas(func(q *request) (any, error) {
			b, err := q.body()
			if err != nil {
				return nil, err
			}
			if s := b.Needed("strategy"); b.Err() == nil && s != "all" && s != "even" {
				return nil, badRequest("Unknown strategy %s. There are all and even.", s)
			}
			if b.Err() != nil {
				return nil, b.Err()
			}
			return q.placed()
		})},
		{"DELETE /api/queues/quorum/replicas/on/{node}/shrink", administrator, onReplicas((*request).placed)},
		{"POST /api/rebalance/queues", administrator, func(q *request) (any, error) {
			return nil, q.node.Rebalance(q.Context())
		}},
	}
}

// placed answers for a node whose replicas are where the cluster has put them.
func (q *request) placed() (any, error) {
	if !q.isMember(q.PathValue("node")) {
		return nil, notFound()
	}
	return []object{}, nil
}

func (q *request) isMember(name string) bool {
	for _, n := range q.view.Nodes() {
		if n.Name == name {
			return true
		}
	}
	return false
}

// membersOf are the nodes that replicate a queue.
func (q *request) membersOf(x *meta.Queue) (all []string) {
	for _, n := range q.view.Nodes() {
		if g := q.view.Group(x.Group); g != nil && slices.Contains(g.Replicas, n.ID) {
			all = append(all, n.Name)
		}
	}
	return all
}

func replicate(add bool) func(*request) (any, error) {
	return func(q *request) (any, error) {
		b, err := q.body()
		if err != nil {
			return nil, err
		}
		node := b.Needed("node")
		if err := b.Err(); err != nil {
			return nil, err
		}
		x, err := q.queue()
		if err != nil {
			return nil, err
		}
		if !q.isMember(node) {
			return nil, badRequest("Node is not a cluster member")
		}
		if slices.Contains(q.membersOf(x), node) == add {
			return nil, nil
		}
		return nil, badRequest("the cluster places the replicas of queues by itself")
	}
}

// quorumStatus shows the replicas of a queue's group, as this node knows them.
func quorumStatus(q *request) (any, error) {
	x, err := q.queue()
	if err != nil {
		return nil, err
	}
	if !x.Durable || queueType(x) != "quorum" {
		return &failed{object{"status": "failed", "reason": queueType(x) + "_queue_not_supported"}}, nil
	}
	st, err := q.node.Status(q.ctx, 0)
	if err != nil {
		return nil, err
	}
	names := map[string]string{}
	for _, m := range st.Members {
		names[m.ID] = m.Name
	}
	out := []object{}
	for _, g := range st.Groups {
		if g.ID != uint64(x.Group) {
			continue
		}
		for _, id := range g.Replicas {
			state := "follower"
			if id == g.Leader {
				state = "leader"
			}
			out = append(out, object{
				"Node Name": names[id], "Raft State": state, "Membership": "voter", "Term": g.Term, "Machine Version": q.view.Level(),
				"Commit Index": g.CommitIndex, "Last Applied": g.AppliedIndex, "Last Log Index": g.CommitIndex, "Last Written": g.CommitIndex, "Snapshot Index": -1,
			})
		}
	}
	return out, nil
}
