package groups

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"warren/cluster/member"
	"warren/cluster/raftgroup"
	"warren/fsm/meta"
	"warren/mq"
)

const (
	// CatchUpEntries is the maximum lag, in entries, at which a new member is promoted to voter.
	CatchUpEntries = 64
	// changeTimeout limits the time spent on one group, so that a group without a majority does not block the
	// others.
	changeTimeout = 2 * time.Second
)

// Members admits nodes to the cluster, and changes the Raft configurations of the groups that this node leads.
type Members struct {
	host
	replicas        *Replicas
	leaders         *Leaders
	gossipedMembers map[string]member.Member // by ID; owned by RegisterUnreachable

	mu              sync.Mutex
	admittedMembers map[string]member.Member // by ID; nodes admitted by this node, which gossip may not know yet
}

// NewMembers returns the Members for the replicas of l.
func NewMembers(l *Leaders) *Members {
	return &Members{host: l.host, replicas: l.replicas, leaders: l, gossipedMembers: map[string]member.Member{}, admittedMembers: map[string]member.Member{}}
}

// Admit adds a joining node to the metadata group, from which the node learns everything else. On a node
// other than the metadata leader it returns a redirect.
func (ms *Members) Admit(ctx context.Context, joiner member.Joiner) error {
	group := ms.replicas.Get(Metadata)
	if group == nil {
		return &member.Redirect{}
	}
	if _, leading := group.LeadingTerm(); !leading {
		leader, _, _ := group.Leader()
		return &member.Redirect{ID: leader}
	}
	c, err := ms.currentView(ctx)
	if err != nil {
		return err
	}
	if err := meta.CheckLevel(c.View().Level(), joiner.Level); err != nil {
		return &member.Refusal{Why: err.Error()}
	}
	servers, index, err := group.Servers()
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(servers, func(s raftgroup.Server) bool { return s.ID == joiner.ID }) {
		if err := ms.checkName(ctx, c.View(), servers, joiner); err != nil {
			return err
		}
		if err := group.AddNonvoter(ctx, joiner.ID, index); err != nil {
			return err
		}
		ms.slog.Info("node is joining the cluster", "id", joiner.ID, "name", joiner.Name, "addr", joiner.Addr)
	}
	// Record the node before responding: a node that has joined does not ask again, and without a secret it
	// would be refused after this node restarts. Record it after the commit, so that only members are
	// recorded.
	return ms.cluster.SaveAddress(joiner.ID)
}

// EndDeadIncarnations ends the incarnations of nodes that are down.
func (ms *Members) EndDeadIncarnations(ctx context.Context) error {
	m := ms.broker.Metadata()
	return m.Decide(ctx, func(meta.Current) ([]meta.Op, error) {
		ops := m.EndDeadIncarnations()
		if len(ops) > 0 {
			ms.slog.Warn("releasing the consumers and transient queues of nodes that are down", "nodes", len(ops))
		}
		return ops, nil
	})
}

// RaiseLevel raises the cluster's feature level to the highest one that all members support.
func (ms *Members) RaiseLevel(ctx context.Context) error {
	m := ms.broker.Metadata()
	return m.Decide(ctx, func(meta.Current) ([]meta.Op, error) {
		ops := m.RaiseLevel()
		if len(ops) > 0 {
			ms.slog.Info("raising the feature level of the cluster")
		}
		return ops, nil
	})
}

// Reconcile moves the Raft configuration of each group that this node leads toward the metadata, one change
// at a time.
func (ms *Members) Reconcile(ctx context.Context, cfg PlacementConfig) error {
	var errs []error
	for _, group := range ms.replicas.All() {
		if _, ok := group.LeadingTerm(); !ok {
			continue
		}
		servers, index, err := group.Servers()
		if err != nil {
			errs = append(errs, err)
			continue
		}
		if m := ms.newMembership(ms.broker.View(), cfg, group.ID(), servers); m.nextChange(func(string) bool { return true }).kind == changeNone {
			continue
		}
		// The order matters: the members are read first, then the metadata is confirmed as current, and Raft
		// rejects the change if the members have changed in between. The change therefore never undoes one
		// that an earlier leader made based on newer metadata.
		c, err := ms.currentView(ctx)
		if err != nil {
			return errors.Join(append(errs, err)...)
		}
		errs = append(errs, ms.changeMembers(ctx, c, cfg, group, servers, index))
	}
	return errors.Join(errs...)
}

// changeMembers applies the next change to servers, the group's configuration at index.
func (ms *Members) changeMembers(ctx context.Context, c meta.Current, cfg PlacementConfig, group *raftgroup.Group, servers []raftgroup.Server, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	m := ms.newMembership(c.View(), cfg, group.ID(), servers)
	switch step := m.nextChange(func(id string) bool { return ms.replicas.hasAppliedCommitted(ctx, group, id) }); step.kind {
	case changeAdd:
		return group.AddNonvoter(ctx, step.id, index)
	case changePromote:
		if err := ms.cluster.ConnectMember(step.id); err != nil { // save the voter's address, in case this node restarts right after the change
			return err
		}
		return group.AddVoter(ctx, step.id, index)
	case changeDemote:
		return group.DemoteVoter(ctx, step.id, index)
	case changeRemove:
		return group.RemoveServer(ctx, step.id, index)
	case changeLeave:
		ms.leaders.transferToDesiredReplica(ctx, group, m.desiredIDs)
	}
	return nil
}

// TrackMembers makes this node track all other members, so that it detects when one is down.
func (ms *Members) TrackMembers() (err error) {
	for _, n := range ms.broker.View().Nodes() {
		err = errors.Join(err, ms.cluster.ConnectMember(string(n.ID)))
	}
	return err
}

// DropForgotten closes the connections to nodes whose removal is complete.
func (ms *Members) DropForgotten() {
	for id := range ms.broker.View().ForgottenNodes() {
		if !ms.cluster.HasForgotten(string(id)) && ms.replicas.IsRemoved(id) {
			ms.cluster.Forget(string(id))
		}
	}
}

// EndIncarnation announces this node's shutdown, so that no other node waits for a timeout.
func (ms *Members) EndIncarnation(ctx context.Context) {
	incarnation, ok := ms.broker.View().Incarnation(mq.NodeID(ms.cluster.ID()))
	if !ok || len(ms.cluster.Peers()) == 0 {
		return // no node is left to notify
	}
	if err := ms.replicas.Propose(ctx, meta.IncarnationEnd{Incarnation: incarnation}); err != nil {
		ms.slog.Info("failed to notify the cluster of the shutdown; the other nodes will detect it", "err", err)
	}
}
