package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
	"warren/node/groups"
)

// shrinkPoll is how often Shrink looks how far the node is.
const shrinkPoll = 200 * time.Millisecond

// neededMax is how long Shrink may look for what it has waited for.
const neededMax = time.Second

// Shrink takes a node out of the cluster: others get its replicas as far as there are enough of them,
// and then it is removed for good. One that is down is removed as ForgetNode does it.
func (n *Node) Shrink(ctx context.Context, who string) error {
	if _, err := n.Current(ctx); err != nil { // the Views below are at least as new
		return err
	}
	up, down := n.called(who)
	switch {
	case len(up) == 0:
		return n.ForgetNode(ctx, who)
	case len(up)+len(down) > 1:
		return api.Refused(api.ExitData, "several nodes are called %s: name one by its id", who)
	case len(n.cluster.Peers()) == 0:
		return api.Refused(api.ExitUnavailable, "%s is the only node that runs: others have to get what it has", who)
	case n.broker.View().Level() < meta.LevelPlaces:
		return api.Refused(api.ExitUnavailable, "a node of an older version is in the cluster: upgrade it first, or stop %s and forget it", who)
	}
	id := up[0]
	if soon, err := n.awaited(id, who); !soon && err != nil {
		return err
	}
	if err := n.cluster.CanDoWithout(ctx, uint64(groups.Metadata), string(id)); err != nil {
		return api.Refused(api.ExitUnavailable, "the metadata cannot do without %s: %s; start more of the other nodes first", who, err)
	}
	if err := n.groups.Propose(ctx, meta.Leave(id)...); err != nil {
		return err
	}
	n.slog.Info("a node leaves the cluster for good", "id", id, "name", who)
	tick := time.NewTicker(shrinkPoll)
	defer tick.Stop()
	for {
		held, spared := n.held(ctx, id), n.groups.CanDoWithout(ctx, groups.Metadata, string(id))
		switch v := n.broker.View(); {
		case v.IsForgotten(id): // by another command
			return nil
		case !v.Leaves(id):
			return api.Refused(api.ExitSoftware, "node %s was revived meanwhile", who)
		case held == 0 && spared == nil:
			return n.forget(ctx, id, who)
		}
		soon, waits := n.awaited(id, who)
		if !soon && waits != nil {
			return waits
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			switch {
			case held == 0:
				return api.Refused(api.ExitUnavailable, "the metadata cannot do without node %s yet: %s", who, spared)
			case waits != nil:
				return waits
			}
			return api.Refused(api.ExitUnavailable, "node %s still has replicas of %d groups, and goes on handing them over%s: "+
				"run this again to wait for it, or end it with revive on that node", who, held, n.needed(within(neededMax), id))
		}
	}
}

// awaited is an error if others cannot have all replicas of a node that leaves as long as some nodes are down or
// in maintenance. That may be over soon if one has only just gone down: most are being restarted.
func (n *Node) awaited(id mq.NodeID, who string) (soon bool, err error) {
	var needs []string
	for _, other := range n.groups.Awaited(string(id)) {
		name := strings.Join(n.names([]mq.NodeID{mq.NodeID(other)}), "")
		switch silence := n.cluster.Silence(other); {
		case silence > replaceAfter:
			needs = append(needs, name+" is down, and has to be started, or removed with forget_cluster_node if it is lost for good")
		case silence == 0 && n.groups.Resting(other):
			needs = append(needs, name+" is in maintenance, and has to be revived")
		default:
			needs, soon = append(needs, name+" has to come back"), true
		}
	}
	if needs == nil {
		return false, nil
	}
	return soon, api.Refused(api.ExitUnavailable, "%s cannot hand over all replicas yet: %s; run this again then", who, strings.Join(needs, "; "))
}

// held counts the groups of queues that a node is a member of. Their leaders may name members that are not committed
// yet. So the node itself has to have given up its replica, too, which it does not do before they are; one that is down
// cannot say.
func (n *Node) held(ctx context.Context, id mq.NodeID) (count int) {
	for _, g := range n.broker.View().Groups() {
		leader, _, _ := n.broker.Leader(g.ID)
		voters, err := n.cluster.Voters(ctx, uint64(g.ID), string(leader))
		if err != nil || slices.Contains(voters, string(id)) || slices.Contains(g.Replicas, id) || n.cluster.HasBegun(ctx, string(id), uint64(g.ID)) {
			count++
		}
	}
	return count
}

// needed says why a group of queues cannot do without a node, if there is such a group.
func (n *Node) needed(ctx context.Context, id mq.NodeID) string {
	for _, g := range n.broker.View().Groups() {
		if err := n.groups.CanDoWithout(ctx, g.ID, string(id)); err != nil && ctx.Err() == nil {
			return fmt.Sprintf(" (group %d cannot do without it yet: %s)", g.ID, err)
		}
	}
	return ""
}
