package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/cluster/await"
	"warren/cluster/placement"
	"warren/cluster/raftgroup"
	"warren/cluster/rpc"
	"warren/fsm/meta"
	"warren/internal/remote"
	"warren/mq"
	"warren/node/peers"
)

const (
	// Bounds of the interval between the checks of a starting node. It grows with the time that the node has waited.
	startupPollMin = 20 * time.Millisecond
	startupPollMax = 500 * time.Millisecond
	// catchUpTimeout is how far a replica may be behind its leader and count as caught up.
	catchUpTimeout = 2 * time.Second
	// lastResortAfter is how long the metadata leader waits for its replicas if no other node has started either.
	// It outlasts the elections after a stop of all nodes.
	lastResortAfter = 10 * time.Second
)

var startedCall = remote.JSON[struct{}, bool](peers.Started)

// Startup is the condition that a node must meet once before it is ready: it votes in all the groups that it is
// due, and its replicas have caught up. Orchestrators stop the next node as soon as this one is ready, so by then it
// must be able to take that node's place in every majority.
type Startup struct {
	host
	members  *Members
	replicas *Replicas
	config   func() PlacementConfig

	pending atomic.Pointer[error]
	done    atomic.Bool
	exempt  atomic.Bool
}

// NewStartup returns the Startup of the node that owns ms.
func NewStartup(ms *Members, config func() PlacementConfig) *Startup {
	s := &Startup{host: ms.host, members: ms, replicas: ms.replicas, config: config}
	s.setPending(errors.New("this node has not compared its replicas with their leaders yet"))
	return s
}

func (s *Startup) setPending(err error) { s.pending.Store(&err) }

// Pending returns what the node is waiting for, or nil. It does not block.
func (s *Startup) Pending() error {
	if s.done.Load() || s.IsExempt() {
		return nil
	}
	v := s.broker.View()
	if s.isSoleVoter() && len(v.Nodes()) == 1 { // its check needs no other node, so it need not wait for Run
		return s.checkVotes(v)
	}
	return *s.pending.Load()
}

// IsExempt reports whether this node counts as started although it has not caught up; see isLastResort.
func (s *Startup) IsExempt() bool { return s.exempt.Load() }

func (s *Startup) isSoleVoter() bool {
	group := s.replicas.Get(Metadata)
	return group != nil && slices.Equal(VotersOf(group), []string{s.cluster.ID()})
}

// HandlePeers registers the handler that tells another node whether this one has started and is not drained.
func (s *Startup) HandlePeers() {
	startedCall.Handle(s.cluster, func(context.Context, string, struct{}) (bool, error) {
		return s.done.Load() && !s.broker.View().InMaintenance(mq.NodeID(s.cluster.ID())), nil
	})
}

// Run checks the condition until it is met or ctx is done. The node must have registered with its cluster.
func (s *Startup) Run(ctx context.Context) {
	for start := time.Now(); ; {
		err := s.check(ctx)
		if err == nil {
			s.done.Store(true)
			s.exempt.Store(false)
			return
		}
		waited := time.Since(start)
		s.setPending(err)
		s.exempt.Store(waited > lastResortAfter && s.isLastResort(ctx))
		if !await.For(ctx, min(max(startupPollMin, waited/20), startupPollMax)) {
			return
		}
	}
}

// isLastResort reports whether this node leads the metadata and no other node has started. It then counts as
// started for the time being, so that one stuck group does not keep clients from all the others. A single ready
// node satisfies no disruption budget.
func (s *Startup) isLastResort(ctx context.Context) bool {
	_, leading := s.replicas.Get(Metadata).LeadingTerm()
	if !leading || s.isSoleVoter() { // a single node only replays its logs
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	started := filterParallel(s.cluster.Peers(), func(id string) bool {
		hasStarted, err := startedCall.Send(ctx, rpc.To(s.cluster, id), struct{}{})
		return err == nil && hasStarted
	})
	return len(started) == 0
}

func (s *Startup) check(ctx context.Context) error {
	v := s.broker.View()
	if err := s.checkVotes(v); err != nil {
		return err
	}
	ids := s.assignedGroups(v)
	errs := make([]error, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() { errs[i] = s.awaitCatchUp(ctx, v, id) })
	}
	wg.Wait()
	if err := cmp.Or(errs...); err != nil {
		return err
	}
	return s.checkVotes(s.broker.View()) // the entries that have just arrived may have changed the members
}

// assignedGroups returns the metadata group, and the groups of which v gives this node a replica.
func (s *Startup) assignedGroups(v *meta.View) []mq.GroupID {
	ids := []mq.GroupID{Metadata}
	for _, g := range v.Groups() {
		if hasReplicaOn(g, s.cluster.ID()) {
			ids = append(ids, g.ID)
		}
	}
	return ids
}

// checkVotes returns nil if this node has all the votes that it is due, as far as its own replicas know.
func (s *Startup) checkVotes(v *meta.View) error {
	if !v.Initialized() || v.NodeByID(mq.NodeID(s.cluster.ID())) == nil {
		return errors.New("this node has not registered with the cluster yet")
	}
	predecessors := s.predecessors(v, s.cluster.ID())
	if err := s.checkAssignments(v, predecessors); err != nil {
		return err
	}
	for _, id := range s.assignedGroups(v) {
		if err := s.checkVote(v, id, predecessors); err != nil {
			return err
		}
	}
	return nil
}

// checkAssignments returns an error while a group lacks a replica that this node may get. Moves that only balance the
// load do not count, because their groups are complete without them.
func (s *Startup) checkAssignments(v *meta.View, predecessors []string) error {
	self := s.cluster.ID()
	for _, g := range v.Groups() {
		i := slices.IndexFunc(predecessors, func(id string) bool { return hasReplicaOn(g, id) })
		if i >= 0 && !hasReplicaOn(g, self) {
			return fmt.Errorf("this node has not taken over group %d from the member %s of the same name yet; if that lasts, run warren ctl doctor", g.ID, predecessors[i])
		}
	}
	for _, m := range placement.Plan(s.placementNodes(v), s.placementGroups(v), v.ReplicaCount()) {
		isAddition := m.Kind == placement.Replicate && m.From == ""
		if isAddition && !hasReplicaOn(*v.Group(mq.GroupID(m.Group)), self) {
			return fmt.Errorf("group %d has not been given all of its replicas yet", m.Group)
		}
	}
	return nil
}

func (s *Startup) checkVote(v *meta.View, id mq.GroupID, predecessors []string) error {
	group := s.replicas.Get(id)
	if group == nil {
		return fmt.Errorf("group %d is not open yet", id)
	}
	if err := s.replicas.CheckUsable(group); err != nil {
		return fmt.Errorf("group %d: %w", id, err)
	}
	voters := VotersOf(group)
	if !slices.Contains(voters, s.cluster.ID()) && s.isDueVote(v, group) {
		return fmt.Errorf("this node is still copying group %d, and has no vote in it yet", id)
	}
	if s.replicas.LacksMajority(v, group) {
		return nil
	}
	isGone := func(id string) bool {
		return slices.Contains(predecessors, id) || v.IsForgotten(mq.NodeID(id)) && !s.isAlive(id)
	}
	if len(voters)%2 == 0 && slices.ContainsFunc(voters, isGone) { // that vote only raises the quorum
		return fmt.Errorf("group %d still counts the vote of a lost node", id)
	}
	_, _, hasLeader := group.Leader()
	if !hasLeader || group.CommitIndex() == 0 { // every leader starts its term with an entry
		return fmt.Errorf("group %d has no leader yet", id)
	}
	return nil
}

// isDueVote reports whether a group's leader will promote this node. Only the metadata group has permanent nonvoters.
func (s *Startup) isDueVote(v *meta.View, group *raftgroup.Group) bool {
	servers, _, err := group.Servers()
	if err != nil || group.ID() != uint64(Metadata) {
		return true
	}
	m := s.members.newMembership(v, s.config(), group.ID(), servers)
	return m.hasRoomForVoter(s.cluster.ID())
}

// awaitCatchUp waits briefly until the local replica has all that its leader has applied. It must ask the leader,
// because the commit index of a follower never exceeds its own log.
func (s *Startup) awaitCatchUp(ctx context.Context, v *meta.View, id mq.GroupID) error {
	group := s.replicas.Get(id)
	if group == nil {
		return fmt.Errorf("group %d is not open yet", id)
	}
	_, leading := group.LeadingTerm()
	if leading || s.replicas.LacksMajority(v, group) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	applied, err := s.replicas.fetchAppliedIndex(ctx, s.replicas.leader(id), uint64(id))
	if err != nil {
		return fmt.Errorf("the leader of group %d has not reported its progress: %w", id, err)
	}
	target := group.CommitIndex()
	if group.LastIndex() < applied { // otherwise it has the entries, and an idle leader announces their commit late
		target = max(target, applied)
	}
	if group.WaitApplied(ctx, target) != nil {
		return fmt.Errorf("group %d has applied %d of %d entries", id, group.AppliedIndex(), target)
	}
	return nil
}
