package groups

import (
	"cmp"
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
	// votersMin is the number of other voters that the metadata group needs before a lost node is demoted.
	// With that many, the lost node's vote only raises the quorum. With fewer, the group may need that vote
	// when the node returns.
	votersMin = 3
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
	if err := meta.CheckLevel(c.View().Level(), cmp.Or(joiner.Level, meta.LevelUnreported)); err != nil {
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

// membership holds a group's actual and desired members.
type membership struct {
	servers             []raftgroup.Server
	desiredIDs          []string
	selfID              string
	votersMax           int
	removeOnlyForgotten bool     // remove only the members that are in forgottenIDs
	forgottenIDs        []string // permanently removed from the cluster
	reachableIDs        []string
	leavingIDs          []string // being removed from the cluster by an operator
	lostIDs             []string // unreachable for a long time; must not vote
}

func (ms *Members) newMembership(v *meta.View, cfg PlacementConfig, id uint64, servers []raftgroup.Server) membership {
	m := membership{servers: servers, selfID: ms.cluster.ID(), votersMax: replicationFactor, reachableIDs: ms.cluster.Peers(), forgottenIDs: IDs(slices.Collect(v.ForgottenNodes()))}
	if id == uint64(Metadata) {
		m.votersMax, m.removeOnlyForgotten = mq.VotersMax, true // a joining node is a member before it is in the metadata
		for _, n := range v.Nodes() {
			m.desiredIDs = append(m.desiredIDs, string(n.ID))
		}
		for _, n := range ms.nodesWithLeaving(v, cfg.MoveAfter) { // queue groups replace such a node instead
			if n.Leaving && !n.Alive {
				m.lostIDs = append(m.lostIDs, n.ID)
			}
		}
		return m
	}
	if rec := v.Group(mq.GroupID(id)); rec != nil {
		m.desiredIDs = IDs(rec.Replicas)
	}
	for _, s := range servers {
		if node := mq.NodeID(s.ID); v.NodeByID(node) == nil || v.IsLeaving(node) {
			m.leavingIDs = append(m.leavingIDs, s.ID)
		}
	}
	return m
}

// change is one step from a group's actual members toward its desired members.
type change struct {
	kind changeKind
	id   string
}

type changeKind uint8

const (
	changeNone changeKind = iota
	changeAdd
	changePromote
	changeDemote
	changeRemove
	changeLeave // transfer the leadership to a desired member, which then removes this node
)

// nextChange returns the next step. Lost nodes are demoted first. No node is removed before all desired
// members are voters. A leader that is not a desired member transfers its leadership instead of removing
// itself. A voter is kept while the remaining voters need it for a majority. If desiredIDs is empty, nothing
// changes.
func (m *membership) nextChange(caughtUp func(id string) bool) change {
	voters := 0
	isVoter := map[string]bool{}
	for _, s := range m.servers {
		isVoter[s.ID] = s.Voter
		if s.Voter && slices.Contains(m.desiredIDs, s.ID) && !slices.Contains(m.lostIDs, s.ID) {
			voters++
		}
	}
	for _, id := range m.lostIDs {
		if isVoter[id] && voters >= votersMin && m.canLoseVoter(id, caughtUp) {
			return change{changeDemote, id}
		}
	}
	awaitingCatchUp := false
	for _, id := range m.desiredIDs {
		voter, member := isVoter[id]
		switch {
		case slices.Contains(m.lostIDs, id):
		case !member:
			return change{changeAdd, id}
		case voter || voters >= m.votersMax:
		case caughtUp(id):
			return change{changePromote, id}
		case !m.removeOnlyForgotten || slices.Contains(m.reachableIDs, id): // the metadata group does not wait for a node that is down
			awaitingCatchUp = true
		}
	}
	if awaitingCatchUp || len(m.desiredIDs) == 0 {
		return change{}
	}
	for _, s := range m.servers {
		if slices.Contains(m.desiredIDs, s.ID) || m.removeOnlyForgotten && !slices.Contains(m.forgottenIDs, s.ID) {
			continue
		}
		if s.ID != m.selfID {
			if s.Voter && (m.awaitsReplacement(s.ID) || !m.canLoseVoter(s.ID, caughtUp)) {
				continue
			}
			return change{changeRemove, s.ID}
		}
		if slices.ContainsFunc(m.desiredIDs, func(id string) bool { return isVoter[id] }) {
			return change{kind: changeLeave}
		}
	}
	return change{}
}

// awaitsReplacement reports whether a working voter must stay because the group has too few desired members.
// That happens when its replacement is removed from the cluster during the move.
func (m *membership) awaitsReplacement(id string) bool {
	return len(m.desiredIDs) < m.votersMax && slices.Contains(m.reachableIDs, id) && !slices.Contains(m.leavingIDs, id) && !slices.Contains(m.forgottenIDs, id)
}

// canLoseVoter reports whether a voter can be removed or demoted, which requires that a majority of the
// remaining voters has caught up. Otherwise the group could commit nothing until they catch up, and a single
// node would hold the committed entries meanwhile. A voter that is down and was removed from the cluster can
// always be dropped.
func (m *membership) canLoseVoter(id string, caughtUp func(id string) bool) bool {
	if slices.Contains(m.forgottenIDs, id) && !slices.Contains(m.reachableIDs, id) {
		return true
	}
	var remaining []string
	for _, s := range m.servers {
		if s.Voter && s.ID != id {
			remaining = append(remaining, s.ID)
		}
	}
	return isMajority(filterParallel(remaining, func(id string) bool { return id == m.selfID || caughtUp(id) }), remaining)
}

func isMajority(subset, all []string) bool { return len(subset) > len(all)/2 }

// filterParallel returns the nodes for which keep returns true. The calls run concurrently, so several hung
// nodes take no longer than one.
func filterParallel(ids []string, keep func(id string) bool) (out []string) {
	results := make([]bool, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() { results[i] = keep(id) })
	}
	wg.Wait()
	for i, id := range ids {
		if results[i] {
			out = append(out, id)
		}
	}
	return out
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
