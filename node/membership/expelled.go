package membership

import (
	"context"
	"errors"
	"fmt"
	"time"

	"warren/cluster/rpc"
	"warren/internal/remote"
	"warren/mq"
	"warren/node/groups"
	"warren/node/peers"
)

const (
	// expulsionCheckDelay is how long a node waits before it first asks whether it is still a member.
	expulsionCheckDelay    = 3 * time.Second
	expulsionCheckInterval = 5 * time.Second
	expulsionQueryTimeout  = time.Second // per peer
)

var expelledCall = remote.JSON[struct{}, bool](peers.Expelled)

// ErrExpelled is the error with which a removed node stops.
var ErrExpelled = errors.New("this node was removed from its cluster")

// AwaitExpulsion returns ErrExpelled when another node reports that this node was removed, or nil when ctx is
// done. It polls the peers while no metadata leader is known, because a leader sends nothing to a removed
// node.
func (m *Manager) AwaitExpulsion(ctx context.Context) error {
	expelledErr := fmt.Errorf("%w: to rejoin as a new node, move or delete the data directory %s and start the node again", ErrExpelled, m.Config().DataDir)
	ticker := time.NewTicker(expulsionCheckDelay)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-m.Cluster.Expelled():
			return expelledErr
		case <-ctx.Done():
			return nil
		}
		ticker.Reset(expulsionCheckInterval)
		if g := m.Replicas.Get(groups.Metadata); g != nil && m.Serving() {
			if _, _, ok := g.Leader(); ok {
				continue
			}
		}
		if m.isExpelled(ctx) {
			return expelledErr
		}
	}
}

// isExpelled reports whether any peer confirms that this node's removal is complete.
func (m *Manager) isExpelled(ctx context.Context) bool {
	select {
	case <-m.Cluster.Expelled():
		return true
	default:
	}
	for _, peer := range m.Cluster.Members() {
		if peer.ID == m.Cluster.ID() {
			continue
		}
		callCtx, cancel := context.WithTimeout(ctx, expulsionQueryTimeout)
		expelled, err := expelledCall.Send(callCtx, rpc.To(m.Cluster, peer.ID), struct{}{})
		cancel()
		if err == nil && expelled {
			return true
		}
	}
	return false
}

// HandlePeers registers the handlers that run remote commands, and that tell another node whether it was removed
// from the cluster.
func (m *Manager) HandlePeers() {
	oldCtlCall.Handle(m.Cluster, refuseOldCtl)
	expelledCall.Handle(m.Cluster, func(_ context.Context, from string, _ struct{}) (bool, error) {
		return m.Replicas.IsRemoved(mq.NodeID(from)), nil
	})
}
