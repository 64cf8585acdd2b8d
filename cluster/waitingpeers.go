package cluster

import (
	"context"
	"slices"
	"sync"

	"warren/cluster/rpc"
)

// waitingGroupsMax limits the groups for which waiting peers are recorded.
const waitingGroupsMax = 1024

// waitingPeers records the nodes that have sent requests to groups that are not open on this node. They are
// notified when the group opens.
type waitingPeers struct {
	mu      sync.Mutex
	byGroup map[uint64][]string
}

func (v *waitingPeers) add(gid uint64, from string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.byGroup == nil {
		v.byGroup = map[uint64][]string{}
	}
	peers := v.byGroup[gid]
	if !slices.Contains(peers, from) && (peers != nil || len(v.byGroup) < waitingGroupsMax) {
		v.byGroup[gid] = append(peers, from)
	}
}

func (v *waitingPeers) take(gid uint64) []string {
	v.mu.Lock()
	defer v.mu.Unlock()
	peers := v.byGroup[gid]
	delete(v.byGroup, gid)
	return peers
}

// notifyOpen notifies the peers that are waiting for a group that it is open.
func (c *Cluster) notifyOpen(gid uint64) {
	for _, id := range c.waitingPeers.take(gid) {
		c.work.Go(func() {
			ctx, cancel := context.WithTimeout(c.ctx, smallCallTimeout)
			defer cancel()
			openCall.Send(ctx, rpc.To(c, id), gid) // on failure, the peer finds out through its heartbeats
		})
	}
}

// onOpen is called when a peer has opened its replica of a group.
func (c *Cluster) onOpen(_ context.Context, from string, gid uint64) (struct{}, error) {
	if t := c.groups.transport(gid); t != nil {
		t.PeerOpened(from)
	}
	return struct{}{}, nil
}
