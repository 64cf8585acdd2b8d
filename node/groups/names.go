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

// checkName rejects a new node that has the name of a running member. The name of a member that is down can
// be reused, since that is how a lost node is replaced. A refusal makes the new node exit, so it requires
// proof that the member is running. Without proof checkName returns an ordinary error, and the new node
// retries.
//
// servers is the configuration of the metadata group. The caller adds the node only if that is unchanged, so
// of two nodes that join concurrently the second is checked against the first.
func (ms *Members) checkName(ctx context.Context, v *meta.View, servers []raftgroup.Server, joiner member.Joiner) error {
	for _, s := range servers {
		id := mq.NodeID(s.ID)
		other, registered := ms.lookupMember(v, s.ID)
		if other.Name != joiner.Name || v.IsForgotten(id) {
			continue
		}
		if ms.isRunning(ctx, s.ID) {
			return other.NameInUseError()
		}
		// An unregistered member is still starting, or RegisterUnreachable will soon register it as lost.
		if !registered || slices.Contains(ms.cluster.Peers(), s.ID) {
			return fmt.Errorf("node %s has the same name %q, and it is not known yet whether it is down", s.ID, joiner.Name)
		}
	}
	ms.mu.Lock()
	defer ms.mu.Unlock()
	ms.admittedMembers[joiner.ID] = member.Member{ID: joiner.ID, Name: joiner.Name, Addr: joiner.Addr}
	return nil
}

// lookupMember returns the name and address of a member, and whether it is in the metadata. A new member is
// added to the metadata only once it has started.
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
	return ms.admittedMembers[id], false
}

// isRunning reports whether a node responds to a request. An error response counts.
func (ms *Members) isRunning(ctx context.Context, id string) bool {
	if id == ms.cluster.ID() {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	_, err := ms.replicas.fetchAppliedIndex(ctx, id, uint64(Metadata))
	return err == nil || errors.As(err, new(*rpc.RemoteError))
}
