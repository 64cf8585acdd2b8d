package groups

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"warren/cluster/member"
	"warren/cluster/raftgroup"
	"warren/cluster/rpc"
	"warren/fsm/meta"
	"warren/mq"
)

// checkName refuses a new node that has the name of a running member. The name of a member that is down is free,
// since that is how a lost node is replaced. A refusal makes the new node exit, so it needs proof that the member is
// running. In doubt the error is an ordinary one, and the new node asks again.
//
// servers are the members of the metadata group. The caller adds the node only if they are still the same, so of two
// nodes that ask at once the second one is checked against the first.
func (ms *Members) checkName(ctx context.Context, v *meta.View, servers []raftgroup.Server, joiner member.Joiner) error {
	for _, s := range servers {
		id := mq.NodeID(s.ID)
		other, registered := ms.lookupMember(v, s.ID)
		if other.Name != joiner.Name || v.IsForgotten(id) {
			continue
		}
		if ms.isRunning(ctx, s.ID) {
			return other.NameInUse()
		}
		// One that has not registered is just starting, or NoteUnserved registers it as lost soon.
		if !registered || slices.Contains(ms.cluster.Peers(), s.ID) {
			return fmt.Errorf("node %s has the same name %q, and it is not known yet whether it is down", s.ID, joiner.Name)
		}
	}
	ms.mu.Lock()
	defer ms.mu.Unlock()
	ms.admitted[joiner.ID] = member.Member{ID: joiner.ID, Name: joiner.Name, Addr: joiner.Addr}
	return nil
}

// lookupMember returns the name and address of a member, and whether it is in the metadata. A new member is not, until it has started.
func (ms *Members) lookupMember(v *meta.View, id string) (info member.Member, registered bool) {
	if n := v.NodeByID(mq.NodeID(id)); n != nil {
		return member.Member{ID: id, Name: n.Name, Addr: n.Addr}, true
	}
	for _, m := range ms.cluster.Members() {
		if m.ID == id {
			return m, false
		}
	}
	ms.mu.Lock()
	defer ms.mu.Unlock()
	return ms.admitted[id], false
}

// isRunning reports whether a node is running. An error that it sends proves that, too.
func (ms *Members) isRunning(ctx context.Context, id string) bool {
	if id == ms.cluster.ID() {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	_, err := ms.replicas.fetchAppliedIndex(ctx, id, uint64(Metadata))
	return err == nil || errors.As(err, new(*rpc.RemoteError))
}
