package resource

import (
	"slices"

	"warren/fsm/meta"
	"warren/management/api"
)

func featureRoutes() []route {
	return []route{
		{"GET /api/feature-flags", operators, func(q *request) (any, error) {
			return simpleList(q, api.FeatureFlags(), func(name string) string { return name }, featureFlagObject)
		}},
		{"PUT /api/feature-flags/{name}/enable", administrator, func(q *request) (any, error) {
			if name := q.PathValue("name"); name != "all" && !slices.Contains(api.FeatureFlags(), name) {
				return nil, badRequest("unsupported")
			}
			return nil, nil // all are enabled
		}},
		{"GET /api/deprecated-features", operators, func(q *request) (any, error) {
			return simpleList(q, api.DeprecatedFeatures(), func(f api.DeprecatedFeature) string { return f.Name }, deprecatedFeatureObject)
		}},
		{"GET /api/deprecated-features/used", operators, func(*request) (any, error) { return []object{}, nil }},
		{"GET /api/extensions", operators, func(*request) (any, error) {
			return []object{{"javascript": "dispatcher.js"}}, nil // the extension of RabbitMQ's own web UI
		}},
	}
}

func featureFlagObject(name string) object {
	return object{
		"name": name, "desc": "Listed for compatibility with RabbitMQ's tools; Warren uses a feature level instead", "doc_url": "", "state": "enabled",
		"stability": "required", "require_level": "hard", "experiment_level": "supported", "callbacks": []string{}, "provided_by": "warren",
	}
}

func deprecatedFeatureObject(f api.DeprecatedFeature) object {
	return object{"name": f.Name, "desc": "", "doc_url": "", "provided_by": "warren", "deprecation_phase": f.Phase, "state": f.State}
}

// replicaRoutes returns RabbitMQ's routes for placing the members of quorum queues. Warren places replicas
// automatically, per group: a request for the existing state succeeds, and any other fails with a reason.
func replicaRoutes() []route {
	return []route{
		{"GET /api/queues/quorum/{vhost}/{queue}/status", operators, withLoaded((*request).queueFromPath, quorumStatus)},
		{"POST /api/queues/quorum/{vhost}/{queue}/replicas/add", administrator, guardReplicaOps(changeReplica(true))},
		{"DELETE /api/queues/quorum/{vhost}/{queue}/replicas/delete", administrator, guardReplicaOps(changeReplica(false))},
		{"POST /api/queues/quorum/replicas/on/{node}/grow", administrator, guardReplicaOps(func(q *request) (any, error) {
			b, err := q.parseBody()
			if err != nil {
				return nil, err
			}
			if s := b.RequiredText("strategy"); b.Err() == nil && s != "all" && s != "even" {
				return nil, badRequest("Unknown strategy %s. Valid values are: all, even.", s)
			}
			if b.Err() != nil {
				return nil, b.Err()
			}
			return q.noReplicaChanges()
		})},
		{"DELETE /api/queues/quorum/replicas/on/{node}/shrink", administrator, guardReplicaOps((*request).noReplicaChanges)},
		{"POST /api/rebalance/queues", administrator, func(q *request) (any, error) {
			return nil, q.node.Queues.Rebalance(q.Context())
		}},
	}
}

// noReplicaChanges returns an empty list of changes for a member node.
func (q *request) noReplicaChanges() (any, error) {
	if !q.isMember(q.nodeFromPath()) {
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

// replicaNodeNames returns the nodes that replicate a queue.
func (q *request) replicaNodeNames(x *meta.Queue) (names []string) {
	for _, n := range q.view.Nodes() {
		if g := q.view.Group(x.Group); g != nil && slices.Contains(g.Replicas, n.ID) {
			names = append(names, n.Name)
		}
	}
	return names
}

func changeReplica(add bool) func(*request) (any, error) {
	return func(q *request) (any, error) {
		b, err := q.parseBody()
		if err != nil {
			return nil, err
		}
		node := q.resolveNode(b.RequiredText("node"))
		if err := b.Err(); err != nil {
			return nil, err
		}
		x, err := q.queueFromPath()
		if err != nil {
			return nil, err
		}
		if !q.isMember(node) {
			return nil, badRequest("Node is not a cluster member")
		}
		if slices.Contains(q.replicaNodeNames(x), node) == add {
			return nil, nil
		}
		return nil, badRequest("Warren places queue replicas automatically; they cannot be added or removed manually")
	}
}

// quorumStatus returns this node's view of the replicas of a queue's group.
func quorumStatus(q *request, x *meta.Queue) (any, error) {
	if !x.Durable || x.Type() != "quorum" {
		return healthFailure(x.Type()+"_queue_not_supported", health{})
	}
	st, err := q.node.Status.Status(q.ctx, 0)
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
