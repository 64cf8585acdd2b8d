package groups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"warren/cluster/placement"
	"warren/fsm/meta"
	"warren/mq"
)

// PlacementConfig holds the operator's settings for groups and their replicas.
type PlacementConfig struct {
	// MoveAfter is how long a node must be down before its replicas move to other nodes.
	MoveAfter time.Duration
	// Groups is the number of queue groups. If it is 0, the number grows with the cluster.
	Groups int
}

// Placer decides, on the metadata leader, which nodes replicate each group. Only BlockingNodes,
// Quota and AddStreamGroups are safe for concurrent use.
type Placer struct {
	host
	replicas     *Replicas
	stallTracker stallTracker
}

// NewPlacer returns a Placer for the node that owns r.
func NewPlacer(r *Replicas) *Placer { return &Placer{host: r.host, replicas: r} }

// Place changes the replica sets of groups, or adds a group. The metadata leader decides a change, and the
// group's leader applies it.
func (p *Placer) Place(ctx context.Context, cfg PlacementConfig) error {
	return p.broker.Metadata().Decide(ctx, func(c meta.Current) ([]meta.Op, error) {
		v := c.View()
		if ops := v.DropForgotten(); len(ops) > 0 {
			p.slog.Info("deleting removed nodes from the member list and the Raft groups", "changes", len(ops))
			return ops, nil
		}
		var additions, removals []placement.Move // each group's leader balances leaderships itself
		for _, m := range placement.Plan(p.nodesWithLeaving(v, cfg.MoveAfter), p.placementGroups(v), v.ReplicaCount()) {
			if m.Kind == placement.Replicate && m.From == "" {
				additions = append(additions, m)
			} else if m.Kind == placement.Replicate {
				removals = append(removals, m)
			}
		}
		switch {
		case len(additions) > 0:
			return p.groupSetOps(additions), nil
		case len(removals) > 0:
			allowed, err := p.allowedRemovals(ctx, v, removals)
			return p.groupSetOps(allowed), err
		}
		return p.addGroupOps(ctx, v, cfg), nil
	})
}

func (p *Placer) groupSetOps(moves []placement.Move) (ops []meta.Op) {
	for _, m := range moves {
		p.slog.Info("changing the replicas of a Raft group", "group", m.Group, "replicas", p.nodeNames(m.Replicas))
		ops = append(ops, meta.GroupSet{ID: mq.GroupID(m.Group), Replicas: nodeIDs(m.Replicas)})
	}
	return ops
}

// allowedRemovals returns the moves that may take a replica from a node now, or the reason why none may. All
// earlier changes must have taken effect, and the group must stay available without the replica. As a result,
// only one group copies a moving replica at a time, and none while another group is missing a replica.
func (p *Placer) allowedRemovals(ctx context.Context, v *meta.View, moves []placement.Move) (allowed []placement.Move, err error) {
	if v.Level() < meta.LevelPlacement {
		return nil, nil // older builds do not delete the replicas that they lose
	}
	var excused []string
	if first := moves[0].From; p.isAlive(first) {
		excused = []string{first}
	} else { // the replicas of nodes that are down must not wait for each other
		excused = p.downIDs(v)
	}
	for _, g := range v.Groups() {
		leader, _, _ := p.broker.Leader(g.ID)
		voters, err := p.cluster.Voters(ctx, uint64(g.ID), string(leader))
		if err != nil {
			return nil, fmt.Errorf("move a replica of group %d: read the voters of group %d: %w", moves[0].Group, g.ID, err)
		}
		if !votersMatch(voters, IDs(g.Replicas), excused) {
			return nil, p.stallTracker.observe(g.ID, p.nodeNames(voters), p.nodeNames(IDs(g.Replicas)), time.Now())
		}
	}
	p.stallTracker = stallTracker{}
	for _, m := range moves {
		err := p.checkCanMove(ctx, m, len(m.Replicas) < len(v.Group(mq.GroupID(m.Group)).Replicas) && !v.IsLeaving(mq.NodeID(m.From)))
		if err != nil && len(allowed) == 0 {
			return nil, fmt.Errorf("move a replica of group %d off node %s: %w", m.Group, m.From, err)
		} else if err != nil {
			break // each further check may wait for the same hung node
		}
		allowed = append(allowed, m)
	}
	return allowed, nil
}

// checkCanMove returns nil if a group stays available while one of its replicas moves or, if isSurplus is true,
// is removed to make the group smaller.
//
// If the replica's node is down, a healthy leader is sufficient. That replica already contributes nothing,
// and it remains a member until its replacement is a voter and has all of the leader's entries. The move also
// gives the group a second healthy replica, which is required to rebuild a damaged one.
//
// A surplus replica that works is kept until all the others are healthy, because its removal is never urgent.
func (p *Placer) checkCanMove(ctx context.Context, m placement.Move, isSurplus bool) error {
	isHealthy := func(id string) bool { return p.replicas.isHealthy(ctx, id, m.Group) }
	if !p.isAlive(m.From) {
		if leader, _, _ := p.broker.Leader(mq.GroupID(m.Group)); !isHealthy(string(leader)) {
			return errors.New("the group has no leader with an intact replica")
		}
		return nil
	}
	if isSurplus && len(filterParallel(m.Replicas, isHealthy)) < len(m.Replicas) {
		return errors.New("one of the remaining replicas is not intact")
	}
	return p.cluster.CanRemove(ctx, m.Group, m.From)
}

// votersMatch reports whether voters are exactly the desired replicas. There is one exception: an excused node
// may have been lost before it became a voter. In that case it is missing from voters, and the node that it
// should have replaced may still be in voters.
func votersMatch(voters, replicas, excused []string) bool {
	missing, extra := 0, 0
	for _, id := range replicas {
		if !slices.Contains(voters, id) {
			if !slices.Contains(excused, id) {
				return false
			}
			missing++
		}
	}
	for _, id := range voters {
		if !slices.Contains(replicas, id) {
			extra++
		}
	}
	return extra <= missing
}

// A cluster has at least groupsPerNode groups per node, up to autoGroupsMax in total. Each node then leads
// several groups, so part of its load can move to another node.
const (
	groupsPerNode = 2
	autoGroupsMax = 64
)

// addGroupOps returns the operations that add a group if the cluster has grown. The group's initial members
// are stored in the metadata, so that they all bootstrap with the same configuration. As with a new cluster,
// a node bootstraps a group only once, and a node that joins later waits for the leader. The metadata
// therefore also records when all initial members have bootstrapped.
func (p *Placer) addGroupOps(ctx context.Context, v *meta.View, cfg PlacementConfig) []meta.Op {
	nodes := p.placementNodes(v)
	if v.Level() < meta.LevelPlacement || slices.ContainsFunc(nodes, func(n placement.Node) bool { return !n.Alive || n.Cordoned }) {
		return nil
	}
	for _, g := range v.Groups() {
		if initialMembers, _ := v.InitialMembers(g.ID); len(initialMembers) > 0 {
			if slices.ContainsFunc(initialMembers, func(n mq.NodeID) bool { // a node whose replica has moved never bootstraps
				return slices.Contains(g.Replicas, n) && !p.cluster.HasConfiguration(ctx, string(n), uint64(g.ID))
			}) {
				return nil
			}
			return []meta.Op{meta.MarkGroupStarted(g.ID)}
		}
	}
	groups := meta.QueueGroups(v)
	if cfg.Groups > 0 || len(groups) >= min(groupsPerNode*len(nodes), autoGroupsMax) {
		if len(meta.StreamGroups(v)) == 0 {
			return nil
		}
		return p.missingStreamGroupOps(v, nodes)
	}
	lastID := mq.GroupID(0)
	for _, g := range groups {
		lastID = max(lastID, g.ID)
	}
	initialMembers := nodeIDs(placement.InitialReplicas(nodes, p.placementGroups(v), false, v.ReplicaCount()))
	p.slog.Info("adding a Raft group", "group", lastID+1, "replicas", initialMembers)
	return meta.AddGroup(lastID+1, initialMembers)
}

// BlockingNodes returns the nodes that a leaving node must wait for, because they are down or in maintenance
// mode.
func (p *Placer) BlockingNodes(leavingID string) []string {
	v := p.broker.View()
	return placement.Blockers(p.placementNodes(v), p.placementGroups(v), leavingID, v.ReplicaCount())
}

// Quota returns the size that the groups would have with the given number of replicas.
func (p *Placer) Quota(replicaCount int) placement.Quota {
	return placement.QuotaOf(p.placementNodes(p.broker.View()), replicaCount)
}
