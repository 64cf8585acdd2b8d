package groups

import (
	"context"
	"errors"
	"fmt"
	"maps"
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

// Placer decides, on the metadata leader, which nodes replicate each group. Only BlockingNodes, IsSettled,
// IsReplaced, Quota and AddStreamGroups are safe for concurrent use.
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
		if missing := v.MissingGroups(); len(missing) > 0 {
			return p.mirroredGroupOps(v, missing), nil
		}
		successions := p.allowedSuccessions(ctx, v)
		if len(successions) > 0 {
			return p.groupSetOps(successions...), nil
		}
		var additions, removals, replacements []placement.Move
		for _, m := range placement.Plan(p.nodesWithLeaving(v, cfg.MoveAfter), p.placementGroups(v), v.ReplicaCount()) {
			switch {
			case m.Kind == placement.Transfer: // each group's leader balances leaderships itself
			case m.From == "":
				additions = append(additions, m)
			case len(m.Replicas) < len(v.Group(mq.GroupID(m.Group)).Replicas):
				removals = append(removals, m)
			default:
				replacements = append(replacements, m)
			}
		}
		if len(additions) > 0 {
			return p.groupSetOps(additions...), nil
		}
		allowed, err := p.allowedRemovals(ctx, v, removals)
		switch {
		case len(allowed) > 0:
			return p.groupSetOps(allowed...), nil
		case len(replacements) > 0:
			if ok, err := p.mayReplace(ctx, v, replacements[0]); !ok {
				return nil, err
			}
			return p.groupSetOps(replacements[0]), nil
		case len(removals) > 0:
			return nil, err
		}
		return p.addGroupOps(ctx, v, cfg), nil
	})
}

func (p *Placer) groupSetOps(moves ...placement.Move) (ops []meta.Op) {
	for _, m := range moves {
		p.slog.Info("changing the replicas of a Raft group", "group", m.Group, "replicas", p.nodeNames(m.Replicas))
		ops = append(ops, meta.GroupSet{ID: mq.GroupID(m.Group), Replicas: nodeIDs(m.Replicas)})
	}
	return ops
}

// allowedRemovals returns the moves that may make their group smaller now, and the reason why another may not.
// A removal copies nothing, so it does not wait for other groups.
func (p *Placer) allowedRemovals(ctx context.Context, v *meta.View, moves []placement.Move) (allowed []placement.Move, err error) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout) // every check may wait for the same hung node
	defer cancel()
	for _, m := range moves {
		if ok, checkErr := p.mayRemove(ctx, v, m); ok {
			allowed = append(allowed, m)
		} else if checkErr != nil && err == nil {
			err = fmt.Errorf("remove the replica of group %d from node %s: %w", m.Group, m.From, checkErr)
		}
	}
	return allowed, err
}

// mayRemove reports whether a group may give up a replica without a replacement. Unless an operator is removing
// its node, a working replica is kept until all the others are intact, because its removal is not urgent.
func (p *Placer) mayRemove(ctx context.Context, v *meta.View, m placement.Move) (bool, error) {
	g := v.Group(mq.GroupID(m.Group))
	if voters, err := p.voters(ctx, g.ID); err != nil || !votersMatch(voters, IDs(g.Replicas), p.excusedIDs(v, m)) {
		return false, err
	}
	isHealthy := func(id string) bool { return p.replicas.isHealthy(ctx, id, m.Group) }
	if p.isAlive(m.From) && !v.IsLeaving(mq.NodeID(m.From)) && len(filterParallel(m.Replicas, isHealthy)) < len(m.Replicas) {
		return false, errors.New("another replica is down or damaged")
	}
	err := p.checkCanMove(ctx, m)
	return err == nil, err
}

// mayReplace reports whether a replica may move: all earlier changes must have taken effect, and the group must
// stay available without the replica. As a result, only one group moves at a time, and no group moves while
// another group is missing a replica.
func (p *Placer) mayReplace(ctx context.Context, v *meta.View, m placement.Move) (bool, error) {
	excused := p.excusedIDs(v, m)
	for _, g := range v.Groups() {
		voters, err := p.voters(ctx, g.ID)
		if err != nil {
			return false, fmt.Errorf("move a replica of group %d: read the voters of group %d: %w", m.Group, g.ID, err)
		}
		if !votersMatch(voters, IDs(g.Replicas), excused) {
			return false, p.stallTracker.observe(g.ID, p.nodeNames(voters), p.nodeNames(IDs(g.Replicas)), time.Now())
		}
	}
	p.stallTracker = stallTracker{}
	if err := p.checkCanMove(ctx, m); err != nil {
		return false, fmt.Errorf("move a replica of group %d off node %s: %w", m.Group, m.From, err)
	}
	return true, nil
}

func (p *Placer) voters(ctx context.Context, id mq.GroupID) ([]string, error) {
	leader, _, _ := p.broker.Leader(id)
	return p.cluster.Voters(ctx, uint64(id), string(leader))
}

// excusedIDs returns the nodes whose pending promotions a move does not wait for. Moves off nodes that are down
// must not wait for each other. A successor first takes over, because it is ready once its own groups are complete,
// and a group that had moved on would still lack a voter then. Waiting only delays a move, which is always safe.
func (p *Placer) excusedIDs(v *meta.View, m placement.Move) []string {
	switch {
	case !p.isAlive(m.From):
		return p.downIDs(v)
	case slices.Contains(slices.Collect(maps.Values(p.successors(v))), m.From):
		return nil
	}
	return []string{m.From}
}

// checkCanMove returns nil if a group stays available while it gives up a replica.
//
// If the replica's node is down, a healthy leader is sufficient. That replica already contributes nothing,
// and it remains a member until its replacement is a voter and has all of the leader's entries. The move also
// gives the group a second healthy replica, which is required to rebuild a damaged one.
func (p *Placer) checkCanMove(ctx context.Context, m placement.Move) error {
	if p.isAlive(m.From) {
		return p.cluster.CanRemove(ctx, m.Group, m.From)
	}
	if leader, _, _ := p.broker.Leader(mq.GroupID(m.Group)); !p.replicas.isHealthy(ctx, string(leader), m.Group) {
		return errors.New("the group has no leader with an intact replica")
	}
	return nil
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
	if !mayAddGroups(nodes) {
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
	if hasEnoughGroups(v, cfg, len(nodes)) {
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
	return append(meta.AddGroup(lastID+1, initialMembers), fillGroupOps(v, lastID+1)...)
}

func mayAddGroups(nodes []placement.Node) bool {
	return !slices.ContainsFunc(nodes, func(n placement.Node) bool { return !n.Alive || n.Cordoned })
}

func hasEnoughGroups(v *meta.View, cfg PlacementConfig, nodeCount int) bool {
	return cfg.Groups > 0 || len(meta.QueueGroups(v)) >= min(groupsPerNode*nodeCount, autoGroupsMax)
}

// IsSettled reports whether Place has no replicas to change and no queue groups to add, as far as this node knows.
func (p *Placer) IsSettled(cfg PlacementConfig) bool {
	v := p.broker.View()
	nodes := p.placementNodes(v)
	changesReplicas := func(m placement.Move) bool { return m.Kind != placement.Transfer }
	return !slices.ContainsFunc(placement.Plan(nodes, p.placementGroups(v), v.ReplicaCount()), changesReplicas) &&
		(hasEnoughGroups(v, cfg, len(nodes)) || !mayAddGroups(nodes))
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
