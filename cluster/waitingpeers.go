package cluster

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"

	"warren/cluster/rpc"
	"warren/cluster/wire"
)

// waitingGroupsMax bounds the groups that a node remembers to have been asked for.
const waitingGroupsMax = 1024

// waitingPeers remembers which nodes have asked for groups that are not open here. They
// hear when these are; a node of an earlier version finds out by its heartbeats.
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

// notifyOpen tells those that have asked for a group in vain that it is open.
func (c *Cluster) notifyOpen(gid uint64) {
	for _, id := range c.waitingPeers.take(gid) {
		c.work.Go(func() {
			ctx, cancel := context.WithTimeout(c.ctx, smallCallTimeout)
			defer cancel()
			c.Call(ctx, id, rpc.KindOpen, binary.AppendUvarint(nil, gid)) // heartbeats say it otherwise
		})
	}
}

// onOpen hears that a peer has opened its replica of a group.
func (c *Cluster) onOpen(_ context.Context, from string, req []byte) ([]byte, error) {
	d := wire.Decode(req)
	gid := d.Uint()
	if t := c.groups.transport(gid); t != nil {
		t.PeerOpened(from)
	}
	return nil, d.End()
}
