package groups

import (
	"context"
	"slices"

	"warren/cluster/placement"
	"warren/fsm/meta"
)

// A node that loses its data directory returns with a new ID and its old name. It is then the successor of the
// member that is down, which is its predecessor.
//
// The name only chooses when and where the replicas move, and safety does not depend on it. Each move is an ordinary
// change of members, which a majority of the group commits. A group without a majority therefore keeps waiting for
// the predecessor, and a predecessor that returns is still a member of the cluster.

func (h host) predecessors(v *meta.View, id string) []string {
	return placement.Predecessors(h.placementNodes(v), id)
}

func (h host) successors(v *meta.View) map[string]string {
	return placement.Successors(h.placementNodes(v), h.placementGroups(v))
}

// allowedSuccessions returns the moves to successors that may begin. They do not wait for each other, because each
// of these groups lacks a working replica.
func (p *Placer) allowedSuccessions(ctx context.Context, v *meta.View) []placement.Move {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout) // every check may wait for the same hung node
	defer cancel()
	moves := placement.Successions(p.placementNodes(v), p.placementGroups(v))
	return slices.DeleteFunc(moves, func(m placement.Move) bool { return p.checkCanMove(ctx, m) != nil })
}

// IsReplaced reports whether a member that is down has a successor which votes in all of its queue and stream
// groups. A replica gets its vote only after it has caught up, so those groups need nothing that the member has.
// The result is false while any group has no leader, because only a leader knows the voters.
func (p *Placer) IsReplaced(ctx context.Context, c meta.Current, id string) bool {
	v := c.View()
	successor, ok := p.successors(v)[id]
	if !ok {
		return false
	}
	for _, g := range v.Groups() {
		voters, err := p.voters(ctx, g.ID)
		if err != nil {
			return false
		}
		isAffected := slices.Contains(voters, id) || hasReplicaOn(g, id) || hasReplicaOn(g, successor)
		if isAffected && !slices.Contains(voters, successor) {
			return false
		}
	}
	return true
}
