package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"warren/cluster"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
	"warren/node/groups"
)

// ForgetNode removes a node that has ended for good, by its name or its id. The others get its
// replicas as far as there are enough of them. The node has to be down: who is up can still
// hand over what it has.
func (n *Node) ForgetNode(ctx context.Context, who string) error {
	up, down := n.called(who)
	switch {
	case !n.recovered(): // the survivors would take the removal of a lost node for its last step
		return api.Refused(api.ExitUnavailable, "%s, which removes the lost nodes by itself", errRecovering)
	case len(down) > 1:
		return api.Refused(api.ExitData, "several nodes that are down are called %s: name one by its id, %s", who, strings.Join(groups.IDs(down), " or "))
	case len(down) == 0 && len(up) > 0:
		return api.Refused(api.ExitSoftware, "node %s is running: stop it first, or have it hand over what it has with shrink", who)
	case len(down) == 0:
		return api.Refused(api.ExitData, "there is no node %s in the cluster; there are %s", who, strings.Join(n.names(nil), ", "))
	}
	id := down[0]
	for _, g := range n.broker.View().Groups() {
		if !slices.Contains(g.Replicas, id) && !n.cluster.Votes(ctx, uint64(g.ID), string(id)) {
			continue
		}
		if err := n.cluster.CanDoWithout(ctx, uint64(g.ID), string(id)); err != nil {
			return api.Refused(api.ExitUnavailable, "group %d cannot do without %s yet: %s; %s", g.ID, who, err, remedy(err, n.names(g.Replicas)))
		}
	}
	return n.forget(ctx, id, who)
}

// remedy tells the operator what to do about a group that cannot lose a member. It names warren recover only
// for a group without a majority: for any other, recover refuses and names forget_cluster_node.
func remedy(err error, replicas []string) string {
	nodes := strings.Join(replicas, ", ")
	if errors.Is(err, cluster.ErrNoMajority) {
		return "start more of the nodes " + nodes + "; if those are lost for good, too, stop the others and use warren recover"
	}
	return "wait until the group has a leader and its replicas are whole; if that does not happen, look at the logs of the nodes " + nodes +
		", check that they reach each other and run the same build, or add a node to take a replica"
}

func (n *Node) forget(ctx context.Context, id mq.NodeID, who string) error {
	if err := n.broker.Operator().ForgetNode(ctx, id); err != nil {
		return err
	}
	n.slog.Warn("a node was removed from the cluster for good", "id", id, "name", who)
	return nil
}

// called are the nodes that have a name or an id: those that are up, and those that are down.
func (n *Node) called(who string) (up, down []mq.NodeID) {
	alive := append(n.cluster.Peers(), n.cluster.ID())
	for _, m := range n.broker.View().Nodes() {
		switch {
		case m.Name != who && string(m.ID) != who:
		case slices.Contains(alive, string(m.ID)):
			up = append(up, m.ID)
		default:
			down = append(down, m.ID)
		}
	}
	return up, down
}

// names are the names of some nodes, or of all.
func (n *Node) names(ids []mq.NodeID) (out []string) {
	for _, m := range n.broker.View().Nodes() {
		if ids == nil || slices.Contains(ids, m.ID) {
			out = append(out, m.Name)
		}
	}
	return out
}

// replaceLost removes nodes that are down if another one has come up under their name: the
// operator has said that this is how a lost node is replaced. The metadata leader does it.
func (n *Node) replaceLost(ctx context.Context) error {
	if !n.now.Load().ReplaceLost {
		return nil
	}
	return n.broker.Metadata().Decide(ctx, func(c meta.Current) ([]meta.Op, error) { return nil, n.forgetReplaced(ctx, c) })
}

func (n *Node) forgetReplaced(ctx context.Context, c meta.Current) error {
	alive, up := map[string]bool{}, map[string]bool{} // by id, and by name
	for _, m := range n.groups.Nodes() {
		alive[m.ID] = m.Alive
	}
	v := c.View()
	for _, m := range v.Nodes() {
		up[m.Name] = up[m.Name] || alive[string(m.ID)]
	}
	for _, m := range v.Nodes() {
		if up[m.Name] && !alive[string(m.ID)] && n.cluster.Silence(string(m.ID)) > replaceAfter {
			return n.ForgetNode(ctx, string(m.ID))
		}
	}
	return nil
}

// replaceAfter is how long a node has to be down before another one of its name takes its place:
// a node that is only restarted is back by then, or never has two processes.
const replaceAfter = 30 * time.Second

const (
	// doubtAfter is how long a node goes without metadata that it can rely on before it asks
	// the others whether it is still a member.
	doubtAfter = 3 * time.Second
	doubtEvery = 5 * time.Second
	doubtMax   = time.Second // for one answer
)

var errExpelled = errors.New("this node was removed from its cluster (forget_cluster_node)")

// expelled waits until another node says that this one was removed from the cluster, or ctx
// ends. It asks while the metadata has no leader here: that one sends nothing to who was removed.
func (n *Node) expelled(ctx context.Context) error {
	removed := fmt.Errorf("%w: to join again as a new node, delete the data folder %s, and start it", errExpelled, n.cfg.DataDir)
	every := time.NewTicker(doubtAfter)
	defer every.Stop()
	for {
		select {
		case <-every.C:
		case <-n.cluster.Expelled():
			return removed
		case <-ctx.Done():
			return nil
		}
		every.Reset(doubtEvery)
		if g := n.groups.Get(groups.Metadata); g != nil && n.serving.Load() {
			if _, _, ok := g.Leader(); ok {
				continue
			}
		}
		for _, m := range n.cluster.Members() {
			if m.ID == n.cluster.ID() {
				continue
			}
			var gone bool
			ask, cancel := context.WithTimeout(ctx, doubtMax)
			err := n.ask(ask, m.ID, callExpelled, struct{}{}, &gone)
			cancel()
			if err == nil && gone {
				return removed
			}
		}
	}
}

func (n *Node) onExpelled(_ context.Context, from string, _ []byte) ([]byte, error) {
	if n.broker.View().IsForgotten(mq.NodeID(from)) {
		return []byte("true"), nil
	}
	return []byte("false"), nil
}
