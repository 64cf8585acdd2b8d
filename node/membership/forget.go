package membership

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"warren/cluster"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
	"warren/node/groups"
	"warren/node/recovery"
)

// ForgetNode removes a node that is permanently down, given its name or ID. Its replicas move to other nodes
// if there are enough of them. A running node is rejected, because Shrink can copy its data. ForgetNode
// succeeds only once the node no longer counts toward the quorum of the metadata group.
func (m *Manager) ForgetNode(ctx context.Context, node string) error {
	up, down := m.findByName(m.resolve(node))
	err := m.forgetDownNode(ctx, node)
	if err != nil && len(up)+len(down) > 0 {
		return err
	}
	// If the name is unknown, an interrupted command may have already forgotten the node. The metadata keeps
	// only the IDs of forgotten nodes, so wait for the removal of all of them.
	return cmp.Or(m.awaitRemoval(ctx, node, slices.Collect(m.Broker.View().ForgottenNodes())...), err)
}

// awaitRemoval waits until the forgotten nodes are no longer voters of the metadata group. A leader does not
// notify a node that its removal is committed, so if this node is one of them, it asks its peers instead.
func (m *Manager) awaitRemoval(ctx context.Context, node string, ids ...mq.NodeID) error {
	isVoter := func(id mq.NodeID) bool {
		if string(id) == m.Cluster.ID() {
			return !m.isExpelled(ctx)
		}
		return !m.Replicas.IsRemoved(id)
	}
	tick := time.NewTicker(shrinkPollInterval)
	defer tick.Stop()
	for slices.ContainsFunc(ids, isVoter) {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return api.Refused(api.ExitUnavailable, "node %s may still have a vote in the metadata group: if it is up, keep it running until it exits; "+
				"start or remove the other nodes that are down", node)
		}
	}
	return nil
}

// forgetDownNode records the removal of a node that is down. The metadata leader removes it from the Raft
// configuration later.
func (m *Manager) forgetDownNode(ctx context.Context, node string) error {
	up, down := m.findByName(m.resolve(node))
	switch {
	case !m.Recovered(): // the survivors would mistake the removal of a lost node for the last step of the recovery
		return api.Refused(api.ExitUnavailable, "%s, which removes the lost nodes automatically", recovery.ErrUnfinished)
	case len(down) > 1:
		return api.Refused(api.ExitData, "several nodes that are down are named %s: specify one by its ID, %s", node, strings.Join(groups.IDs(down), " or "))
	case len(down) == 0 && len(up) > 0:
		return api.Refused(api.ExitSoftware, "node %s is running: stop it first, or use shrink to move its replicas and remove it", node)
	case len(down) == 0:
		return api.Refused(api.ExitData, "there is no node %s in the cluster; the members are %s", node, strings.Join(m.nodeNames(nil), ", "))
	}
	id := down[0]
	for _, g := range m.Broker.View().Groups() {
		if !slices.Contains(g.Replicas, id) && !m.Cluster.IsVoter(ctx, uint64(g.ID), string(id)) {
			continue
		}
		if err := m.Cluster.CanForget(ctx, uint64(g.ID), string(id)); err != nil {
			return api.Refused(api.ExitUnavailable, "group %d still needs node %s: %s; %s", g.ID, node, err, removalAdvice(err, m.nodeNames(g.Replicas)))
		}
	}
	return m.recordRemoval(ctx, id, node)
}

// removalAdvice returns advice for a group that cannot lose a member. It suggests "warren recover" only for a
// group without a majority, because otherwise that command refuses to run and refers back to
// forget_cluster_node.
func removalAdvice(err error, replicas []string) string {
	nodes := strings.Join(replicas, ", ")
	if errors.Is(err, cluster.ErrNoMajority) {
		return "start more of the nodes " + nodes + "; if they are permanently lost too, stop the remaining nodes and use warren recover"
	}
	return "wait until the group has a leader and intact replicas; if that does not happen, read the logs of the nodes " + nodes +
		", check that they can reach each other and run the same version, or add a node to host a replica"
}

func (m *Manager) recordRemoval(ctx context.Context, id mq.NodeID, node string) error {
	if err := m.Broker.Operator().ForgetNode(ctx, id); err != nil {
		return err
	}
	m.Log.Warn("node permanently removed from the cluster", "id", id, "name", node)
	return nil
}

// replacedWarnInterval is how often the warning about a replaced member is repeated.
const replacedWarnInterval = 5 * time.Minute

// WarnOfReplaced logs the members that were replaced but not removed, unless ReplaceLost will remove them.
func (m *Manager) WarnOfReplaced() {
	if m.Config().ReplaceLost || !m.Serving() {
		return
	}
	warnings := api.ReplacementWarnings(m.List(m.Broker.View()))
	if len(warnings) > 0 && m.throttle.Due("replaced members", replacedWarnInterval) {
		for _, warning := range warnings {
			m.Log.Warn("a replaced node is still a member of the cluster", "warning", warning)
		}
	}
}

// ReplaceLost removes a member that is down once a node with its name has taken over its replicas, if the
// configuration allows it. The metadata leader makes the decision.
func (m *Manager) ReplaceLost(ctx context.Context) error {
	if !m.Config().ReplaceLost {
		return nil
	}
	return m.Broker.Metadata().Decide(ctx, func(c meta.Current) ([]meta.Op, error) { return nil, m.forgetReplaced(ctx, c) })
}

func (m *Manager) forgetReplaced(ctx context.Context, c meta.Current) error {
	if c.View().Mismatch() != "" { // the member's disk may have what the restored ones lack
		return nil
	}
	for _, peer := range c.View().Nodes() {
		if m.Cluster.UnreachableFor(string(peer.ID)) > replaceAfter && m.Placer.IsReplaced(ctx, c, string(peer.ID)) {
			return m.forgetDownNode(ctx, string(peer.ID)) // no awaitRemoval here: this goroutine also removes the voter
		}
	}
	return nil
}

// replaceAfter is how long a member must be down before it is removed in favour of another with its name. If two
// running members share a name, either can therefore restart.
const replaceAfter = 30 * time.Second
