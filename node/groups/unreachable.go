package groups

import (
	"cmp"
	"context"
	"time"

	"warren/fsm/meta"
	"warren/mq"
)

// registerUnreachableAfter is how long a member that has never served clients must be unreachable before it
// is added to the metadata.
const registerUnreachableAfter = 10 * time.Second

// RegisterUnreachable adds to the metadata the members that were lost before they first served clients, such
// as an initial member of the cluster. They are voters, and operators could not otherwise see, remove or
// replace them. It is not safe for concurrent use.
func (ms *Members) RegisterUnreachable(ctx context.Context) error {
	for _, m := range ms.cluster.Members() {
		ms.gossipedMembers[m.ID] = m
	}
	return ms.broker.Metadata().Decide(ctx, ms.registerUnreachableOps)
}

func (ms *Members) registerUnreachableOps(c meta.Current) ([]meta.Op, error) {
	servers, _, err := ms.replicas.Get(Metadata).Servers()
	if err != nil {
		return nil, err
	}
	v := c.View()
	var ops []meta.Op
	for _, s := range servers {
		id := mq.NodeID(s.ID)
		if v.NodeByID(id) != nil || v.IsForgotten(id) || s.ID == ms.cluster.ID() {
			continue
		}
		_ = ms.cluster.ConnectMember(s.ID) // an untracked node is never detected as down; the next call retries a failed save
		if ms.cluster.UnreachableFor(s.ID) > registerUnreachableAfter {
			name := cmp.Or(ms.gossipedMembers[s.ID].Name, s.ID)
			ms.slog.Warn("a member became unreachable before it finished its first start", "peer", s.ID, "name", name)
			ops = append(ops, meta.NodePut{ID: id, Name: name, Addr: ms.gossipedMembers[s.ID].Addr})
		}
	}
	return ops, nil
}
