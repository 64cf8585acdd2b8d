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

// ForgetNode removes a node that is permanently down, by its name or its ID. Its replicas move to other
// nodes, as far as there are enough of them. A running node is refused, because Shrink can copy its data.
// It succeeds only when the node no longer counts against the majority of the metadata group.
func (m *Manager) ForgetNode(ctx context.Context, node string) error {
	up, down := m.findByName(node)
	err := m.forgetDown(ctx, node)
	if err != nil && len(up)+len(down) > 0 {
		return err
	}
	// An unknown name may be that of a node which an interrupted command has forgotten. The metadata keep only its ID.
	return cmp.Or(m.awaitRemoval(ctx, node, slices.Collect(m.Broker.View().Forgotten())...), err)
}

// awaitRemoval waits until forgotten nodes have lost their vote on the metadata. A leader does not tell a node
// that its removal is committed, so this node asks the others about itself.
func (m *Manager) awaitRemoval(ctx context.Context, node string, ids ...mq.NodeID) error {
	isVoter := func(id mq.NodeID) bool {
		if string(id) == m.Cluster.ID() {
			return !m.isExpelled(ctx)
		}
		return !m.Replicas.IsRemoved(id)
	}
	tick := time.NewTicker(shrinkPoll)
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

// forgetDown records the removal of a node that is down. The metadata leader takes its vote later.
func (m *Manager) forgetDown(ctx context.Context, node string) error {
	up, down := m.findByName(node)
	switch {
	case !m.Recovered(): // the survivors would take the removal of a lost node for its last step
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
		if !slices.Contains(g.Replicas, id) && !m.Cluster.Votes(ctx, uint64(g.ID), string(id)) {
			continue
		}
		if err := m.Cluster.CanForget(ctx, uint64(g.ID), string(id)); err != nil {
			return api.Refused(api.ExitUnavailable, "group %d still needs node %s: %s; %s", g.ID, node, err, removalAdvice(err, m.nodeNames(g.Replicas)))
		}
	}
	return m.forget(ctx, id, node)
}

// removalAdvice returns advice for a group that cannot lose a member. It names warren recover only
// for a group without a majority: for any other, recover refuses and names forget_cluster_node.
func removalAdvice(err error, replicas []string) string {
	nodes := strings.Join(replicas, ", ")
	if errors.Is(err, cluster.ErrNoMajority) {
		return "start more of the nodes " + nodes + "; if they are permanently lost too, stop the remaining nodes and use warren recover"
	}
	return "wait until the group has a leader and intact replicas; if that does not happen, read the logs of the nodes " + nodes +
		", check that they can reach each other and run the same version, or add a node to host a replica"
}

func (m *Manager) forget(ctx context.Context, id mq.NodeID, node string) error {
	if err := m.Broker.Operator().ForgetNode(ctx, id); err != nil {
		return err
	}
	m.Log.Warn("node permanently removed from the cluster", "id", id, "name", node)
	return nil
}

// replacedWarnInterval is how often the log repeats that a replaced member has to be removed.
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

// ReplaceLost removes a member that is down if another node runs under its name, and the configuration
// enables that. The metadata leader decides.
func (m *Manager) ReplaceLost(ctx context.Context) error {
	if !m.Config().ReplaceLost {
		return nil
	}
	return m.Broker.Metadata().Decide(ctx, func(c meta.Current) ([]meta.Op, error) { return nil, m.forgetReplaced(ctx, c) })
}

func (m *Manager) forgetReplaced(ctx context.Context, c meta.Current) error {
	alive, up := map[string]bool{}, map[string]bool{} // by id, and by name
	for _, id := range append(m.Cluster.Peers(), m.Cluster.ID()) {
		alive[id] = true
	}
	v := c.View()
	for _, peer := range v.Nodes() {
		up[peer.Name] = up[peer.Name] || alive[string(peer.ID)]
	}
	for _, peer := range v.Nodes() {
		if up[peer.Name] && !alive[string(peer.ID)] && m.Cluster.Silence(string(peer.ID)) > replaceAfter {
			return m.forgetDown(ctx, string(peer.ID)) // must not wait: the same goroutine takes the vote
		}
	}
	return nil
}

// replaceAfter is how long a node has to be down before another one of its name takes its place:
// a node that is only restarted is back by then, or never has two processes.
const replaceAfter = 30 * time.Second
