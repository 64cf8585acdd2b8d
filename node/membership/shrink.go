package membership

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

// shrinkPollInterval is how often the removal of a node checks its progress.
const shrinkPollInterval = 200 * time.Millisecond

// explainTimeout is how long Shrink may take to find out why it has timed out.
const explainTimeout = time.Second

// Shrink moves a node's replicas to other nodes, if there are enough of them, and then removes the node
// permanently. It succeeds only once the node can be shut down safely. A node that is down is removed as by
// ForgetNode.
func (m *Manager) Shrink(ctx context.Context, node string) error {
	if _, err := m.Broker.Current(ctx); err != nil { // ensures that the Views read below are current
		return err
	}
	up, down := m.findByName(m.resolve(node))
	switch {
	case len(up) == 0:
		return m.ForgetNode(ctx, node)
	case len(up)+len(down) > 1:
		return api.Refused(api.ExitData, "several nodes are named %s: specify one by its ID", node)
	case len(m.Cluster.Peers()) == 0:
		return api.Refused(api.ExitUnavailable, "%s is the only running node: start another node to take over its replicas", node)
	}
	id := up[0]
	if transient, err := m.checkBlockingNodes(id, node); !transient && err != nil {
		return err
	}
	if err := m.Cluster.CanRemove(ctx, uint64(groups.Metadata), string(id)); err != nil {
		return api.Refused(api.ExitUnavailable, "the metadata group still needs node %s: %s; start more of the other nodes first", node, err)
	}
	if err := m.Replicas.Propose(ctx, meta.BeginLeave(id)...); err != nil {
		return err
	}
	m.Log.Info("moving replicas off a node before removing it", "id", id, "name", node)
	if err := m.forgetWhenUnneeded(ctx, id, node); err != nil {
		return err
	}
	return m.awaitRemoval(ctx, node, id)
}

// forgetWhenUnneeded marks a leaving node as forgotten in the metadata, once the node has no replica of a
// queue group and the metadata group stays available without it.
func (m *Manager) forgetWhenUnneeded(ctx context.Context, id mq.NodeID, node string) error {
	tick := time.NewTicker(shrinkPollInterval)
	defer tick.Stop()
	for {
		replicas, quorumErr := m.countReplicas(ctx, id), m.Replicas.CanRemove(ctx, groups.Metadata, string(id))
		switch v := m.Broker.View(); {
		case v.IsForgotten(id): // by another command
			return nil
		case !v.IsLeaving(id):
			return api.Refused(api.ExitSoftware, "node %s was revived during the shrink", node)
		case replicas == 0 && quorumErr == nil:
			return m.recordRemoval(ctx, id, node)
		}
		transient, blockedErr := m.checkBlockingNodes(id, node)
		if !transient && blockedErr != nil {
			return blockedErr
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			switch {
			case replicas == 0:
				return api.Refused(api.ExitUnavailable, "the metadata group still needs node %s: %s", node, quorumErr)
			case blockedErr != nil:
				return blockedErr
			}
			return api.Refused(api.ExitUnavailable, "node %s still has replicas of %d groups, which continue to move in the background%s: "+
				"run this command again to wait, or run revive on that node to cancel", node, replicas, m.whyStillNeeded(id))
		}
	}
}

// checkBlockingNodes returns an error if a node's replicas cannot all move because other nodes are down or in
// maintenance mode. transient is true if one of them went down recently, which usually means a restart.
func (m *Manager) checkBlockingNodes(id mq.NodeID, node string) (transient bool, err error) {
	var blockers []string
	for _, other := range m.Placer.BlockingNodes(string(id)) {
		name := strings.Join(m.nodeNames([]mq.NodeID{mq.NodeID(other)}), "")
		switch downFor := m.Cluster.UnreachableFor(other); {
		case downFor > replaceAfter:
			blockers = append(blockers, name+" is down (start it, or remove it with forget_cluster_node if it is permanently lost)")
		case downFor == 0 && m.Broker.View().InMaintenance(mq.NodeID(other)):
			blockers = append(blockers, name+" is in maintenance mode (revive it)")
		default:
			blockers, transient = append(blockers, name+" is unavailable (wait for it to return)"), true
		}
	}
	if blockers == nil {
		return false, nil
	}
	return transient, api.Refused(api.ExitUnavailable, "the replicas of %s cannot all be moved yet: %s; then run this command again", node, strings.Join(blockers, "; "))
}

// countReplicas returns the number of queue groups that have the node as a member. A leader may report an
// uncommitted configuration, so a replica also counts until the node has deleted it, which the node does only
// after its removal is committed. That last check is skipped if the node is down.
func (m *Manager) countReplicas(ctx context.Context, id mq.NodeID) (count int) {
	for _, g := range m.Broker.View().Groups() {
		leader, _, _ := m.Broker.Leader(g.ID)
		voters, err := m.Cluster.Voters(ctx, uint64(g.ID), string(leader))
		if err != nil || slices.Contains(voters, string(id)) || slices.Contains(g.Replicas, id) || m.Cluster.HasConfiguration(ctx, string(id), uint64(g.ID)) {
			count++
		}
	}
	return count
}

// whyStillNeeded returns the reason why a queue group still needs a node, or "".
func (m *Manager) whyStillNeeded(id mq.NodeID) string {
	ctx, cancel := context.WithTimeout(context.Background(), explainTimeout) // the command's own context has ended
	defer cancel()
	for _, g := range m.Broker.View().Groups() {
		if err := m.Replicas.CanRemove(ctx, g.ID, string(id)); err != nil && ctx.Err() == nil {
			return fmt.Sprintf(" (group %d still needs it: %s)", g.ID, err)
		}
	}
	return ""
}
