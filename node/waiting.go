package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"warren/node/groups"
)

const (
	waitingInterval = 500 * time.Millisecond
	// waitingAfter is longer than a node needs to reach peers that are running, and to elect a leader with them.
	waitingAfter = 5 * time.Second
)

// reportWaiting calls the hook Config.Waiting until the node has started. Such a wait has no bound, unlike the
// loading of the node's own data.
func (n *Node) reportWaiting(ctx context.Context) {
	defer n.cfg.Waiting("")
	ticker := time.NewTicker(waitingInterval)
	defer ticker.Stop()
	since := time.Now()
	for n.isStarting() {
		reason := n.waitingReason()
		if reason == "" {
			since = time.Now()
		}
		if reason == "" || time.Since(since) >= waitingAfter {
			n.cfg.Waiting(reason)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// waitingReason returns what a starting node lacks from other nodes, or "".
func (n *Node) waitingReason() string {
	metadata := n.groups.Get(groups.Metadata)
	if metadata == nil {
		return n.cluster.Waiting().Reason
	}
	if err := n.site.Pending(); err != nil {
		return err.Error()
	}
	members, _, _ := metadata.Servers() // none if the group has closed
	peers, reached := n.cluster.Peers(), 0
	for _, m := range members {
		if m.ID == n.cluster.ID() || slices.Contains(peers, m.ID) {
			reached++
		}
	}
	switch {
	case reached < len(members):
		return fmt.Sprintf("reached %d of %d members, including this one", reached, len(members))
	case n.cluster.HasOtherMembers() && !n.hasMetadataLeader():
		return "the cluster has no leader"
	}
	return ""
}
