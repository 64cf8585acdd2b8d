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

// Wishes are what an operator says about groups and their replicas.
type Wishes struct {
	// MoveAfter is how long a node has to be down for its replicas to be given to others.
	MoveAfter time.Duration
	// Groups is how many there are; 0 has them grow with the cluster.
	Groups int
}

// Placer decides, on the metadata leader, which nodes replicate each group. It is for one goroutine, except for
// Awaited and AddStreamGroups.
type Placer struct {
	host
	replicas *Replicas
	stall    stall
}

// NewPlacer returns the Placer of the node that has r.
func NewPlacer(r *Replicas) *Placer { return &Placer{host: r.host, replicas: r} }

// Place changes who should replicate a group, or adds one: one change at a time, decided by the
// metadata leader, and carried out by the group's.
func (p *Placer) Place(ctx context.Context, cfg Wishes) error {
	return p.broker.Metadata().Decide(ctx, func(c meta.Current) ([]meta.Op, error) {
		v := c.View()
		if ops := v.DropForgotten(); len(ops) > 0 {
			p.slog.Info("deleting removed nodes from the member list and the Raft groups", "changes", len(ops))
			return ops, nil
		}
		for _, m := range placement.Plan(p.nodesWithLeaving(v, cfg.MoveAfter), p.placementGroups(v), replicationFactor) {
			if m.Kind == placement.Transfer {
				continue // each group's leader looks after that itself
			}
			if m.From != "" {
				if may, err := p.mayMove(ctx, v, m); !may {
					return nil, err
				}
			}
			p.slog.Info("changing the replicas of a Raft group", "group", m.Group, "replicas", m.Replicas)
			return []meta.Op{meta.GroupSet{ID: mq.GroupID(m.Group), Replicas: nodeIDs(m.Replicas)}}, nil
		}
		return p.addGroupOps(ctx, v, cfg), nil
	})
}

// mayMove reports whether a replica may go: all earlier changes have come true, and the group can
// spare this one. So one group moves at a time, and none while another is short of a replica.
func (p *Placer) mayMove(ctx context.Context, v *meta.View, m placement.Move) (bool, error) {
	if v.Level() < meta.LevelPlaces {
		return false, nil // older nodes keep what they should give up
	}
	for _, g := range v.Groups() {
		leader, _, _ := p.broker.Leader(g.ID)
		voters, err := p.cluster.Voters(ctx, uint64(g.ID), string(leader))
		if err != nil {
			return false, fmt.Errorf("move a replica of group %d: read the voters of group %d: %w", m.Group, g.ID, err)
		}
		if !votersMatch(voters, IDs(g.Replicas), m.From) {
			return false, p.stall.observe(g.ID, p.nodeNames(voters), p.nodeNames(IDs(g.Replicas)), time.Now())
		}
	}
	p.stall = stall{}
	if err := p.checkCanMove(ctx, m); err != nil {
		return false, fmt.Errorf("move a replica of group %d off node %s: %w", m.Group, m.From, err)
	}
	return true, nil
}

// checkCanMove is nil if a group goes on while a replica of it moves. One on a node that is down does nothing for the group
// already, and stays a member until another one votes and has all that the leader has. So a whole leader is enough,
// and a replica that is damaged can be rebuilt once there is another whole one.
func (p *Placer) checkCanMove(ctx context.Context, m placement.Move) error {
	if m.From == p.cluster.ID() || slices.Contains(p.cluster.Peers(), m.From) {
		return p.cluster.CanDoWithout(ctx, m.Group, m.From)
	}
	if leader, _, _ := p.broker.Leader(mq.GroupID(m.Group)); !p.replicas.isHealthy(ctx, string(leader), m.Group) {
		return errors.New("the group has no leader with an intact replica")
	}
	return nil
}

// votersMatch reports whether those vote who should, and nobody else. One that goes may have been lost on its
// way into the group: whom it was to relieve votes instead of it.
func votersMatch(voters, replicas []string, departing string) bool {
	missing, extra := 0, 0
	for _, id := range replicas {
		if !slices.Contains(voters, id) {
			if id != departing {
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

// groupsPerNode is how many groups there are for each node, at least and up to autoGroupsMax: then each
// node leads some, and can hand over one without handing over all.
const (
	groupsPerNode = 2
	autoGroupsMax = 64
)

// addGroupOps returns the operations that begin another group if the cluster has grown. Its first members are in the metadata, so that
// they all begin with the same ones; as when a cluster is founded, whoever has begun once does not do
// it again, and who comes later waits for the leader. That is why the metadata say when all have begun.
func (p *Placer) addGroupOps(ctx context.Context, v *meta.View, cfg Wishes) []meta.Op {
	nodes := p.nodes(v)
	if v.Level() < meta.LevelPlaces || slices.ContainsFunc(nodes, func(n placement.Node) bool { return !n.Alive || n.Resting }) {
		return nil
	}
	for _, g := range v.Groups() {
		if first, _ := v.FirstMembers(g.ID); len(first) > 0 {
			if slices.ContainsFunc(first, func(n mq.NodeID) bool { // whose replica has moved never begins
				return slices.Contains(g.Replicas, n) && !p.cluster.HasBegun(ctx, string(n), uint64(g.ID))
			}) {
				return nil
			}
			return []meta.Op{meta.GroupBegun(g.ID)}
		}
	}
	groups := meta.QueueGroups(v)
	if cfg.Groups > 0 || len(groups) >= min(groupsPerNode*len(nodes), autoGroupsMax) {
		if len(meta.StreamGroups(v)) == 0 {
			return nil
		}
		return p.missingStreamGroups(v, nodes)
	}
	last := mq.GroupID(0)
	for _, g := range groups {
		last = max(last, g.ID)
	}
	first := nodeIDs(placement.First(nodes, p.placementGroups(v), false, replicationFactor))
	p.slog.Info("adding a Raft group", "group", last+1, "replicas", first)
	return meta.AddGroup(last+1, first)
}

// Awaited are the nodes that one which leaves has to wait for: they are down or in maintenance.
func (p *Placer) Awaited(leaving string) []string {
	v := p.broker.View()
	return placement.Awaited(p.nodes(v), p.placementGroups(v), leaving)
}
