package member

import (
	"context"
	"errors"
	"fmt"

	"warren/cluster/identity"
	"warren/cluster/rpc"
)

// NameInUseError returns the refusal for a new node that has the same name as the running node m.
func (m Member) NameInUseError() *Refusal {
	return &Refusal{Why: fmt.Sprintf("the name %q is already used by the running node %s at %s. "+
		"Start this node with a unique name (--name or WARREN_NAME). To replace the other node, stop it first", m.Name, m.ID, m.Addr)}
}

// checkName fails if another initial node has this node's name and a lower id, which gives it precedence (see
// candidates). The other node must also respond to a call, because gossip lists a crashed node for some
// seconds, and this node may be its replacement with an empty data directory.
func (f *Bootstrapper) checkName(ctx context.Context, members []Member) error {
	self := f.Gossip.localMember()
	for _, m := range members {
		if m.ID >= self.ID || !m.Alive || !sameName(m, self) {
			continue
		}
		callCtx, cancel := context.WithTimeout(ctx, bootstrapCallTimeout)
		_, err := statusCall.Send(callCtx, rpc.To(f.caller, m.ID), identity.BootstrapAttempt{})
		cancel()
		responded := err == nil || errors.As(err, new(*rpc.RemoteError))
		if current := f.id.Get(); responded && current.Prepared == nil && current.ClusterID == "" { // a node that has prepared an attempt must finish it
			return fmt.Errorf("cannot bootstrap the cluster: %w", m.NameInUseError())
		}
	}
	return nil
}

func sameName(a, b Member) bool { return a.Name != "" && a.Name == b.Name }
