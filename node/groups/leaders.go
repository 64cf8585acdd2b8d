package groups

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/cluster/await"
	"warren/cluster/placement"
	"warren/cluster/raftgroup"
	"warren/fsm/meta"
	"warren/mq"
	"warren/node/fitness"
)

const (
	// LeaderHoldDown is how long after an election a leadership is not moved, and how long a node must be
	// continuously connected before it receives one. A flapping node would interrupt its queues.
	LeaderHoldDown = 5 * time.Second
	// resignAfter is how long a group of an unfit node may commit nothing before a transfer is considered hopeless.
	resignAfter = 2500 * time.Millisecond
	// transferTimeout limits one leadership transfer.
	transferTimeout = 2 * time.Second
	// candidateProbeTimeout is how long peers may take to report whether they can lead a group.
	candidateProbeTimeout = time.Second
	// successorWait and successorPoll are the limit and the interval of awaitSuccessor.
	successorWait = 250 * time.Millisecond
	successorPoll = 5 * time.Millisecond
)

// Leaders transfers the leaderships of this node's replicas to other nodes.
type Leaders struct {
	host
	replicas *Replicas
	fitness  *fitness.Monitor
	balanced atomic.Uint64
	backoff  transferBackoff // used only by Balance and TransferIfUnfit, which must not run concurrently
}

// NewLeaders returns a Leaders for the replicas of r.
func NewLeaders(r *Replicas, f *fitness.Monitor) *Leaders {
	return &Leaders{host: r.host, replicas: r, fitness: f, backoff: transferBackoff{}}
}

// Balance transfers one leadership to an underloaded node if this node leads too many groups.
func (l *Leaders) Balance(ctx context.Context) {
	v := l.broker.View() // a stale View at worst causes an unnecessary transfer
	for _, group := range l.replicas.All() {
		leader, _, _ := group.Leader()
		l.backoff.recordLeader(transfer{group.ID(), leader})
	}
	nodes := l.placementNodes(v)
	for i := range nodes {
		nodes[i].Unfit = l.fitness.IsUnfit(nodes[i].ID)
	}
	for _, m := range placement.Plan(nodes, l.placementGroups(v), v.ReplicaCount()) {
		group := l.replicas.Get(mq.GroupID(m.Group))
		if m.Kind != placement.Transfer || group == nil {
			continue
		}
		holdDown := holdDownOf(v, mq.GroupID(m.Group))
		if _, leading := group.LeadingTerm(); !leading || group.LeadershipDuration() < holdDown || !slices.Contains(l.otherReachableVoters(group), m.To) {
			continue
		}
		if l.cluster.ConnectedFor(m.To) >= holdDown && l.offerLeadership(ctx, group, m.To) {
			l.balanced.Add(1)
			return
		}
	}
}

// Balanced returns how many transfers Balance has started.
func (l *Leaders) Balanced() uint64 { return l.balanced.Load() }

// TransferIfUnfit transfers this node's leaderships, including that of the metadata, to fitter nodes if it has an
// alarm, cannot commit, or is much slower than they are.
func (l *Leaders) TransferIfUnfit(ctx context.Context) {
	if !l.fitness.IsUnfit(l.cluster.ID()) {
		return
	}
	ledCount := map[string]int{}
	for _, g := range l.placementGroups(l.broker.View()) {
		ledCount[g.Leader]++
	}
	for _, group := range l.replicas.All() {
		successors := l.notInMaintenance(l.fitness.Successors(VotersOf(group)))
		if len(successors) > 0 && group.StalledFor() >= resignAfter {
			l.resign(group)
			continue
		}
		if _, leading := group.LeadingTerm(); !leading {
			continue
		}
		slices.SortStableFunc(successors, func(a, b string) int { return ledCount[a] - ledCount[b] })
		for _, id := range successors {
			if l.offerLeadership(ctx, group, id) {
				l.fitness.RecordTransfer()
				ledCount[id]++
				break
			}
		}
	}
}

func (l *Leaders) resign(group *raftgroup.Group) {
	if group.Resign() {
		l.fitness.RecordTransfer()
		l.slog.Warn("this node cannot commit, and lets the other nodes elect a leader", "group", group.ID())
	}
}

// offerLeadership starts a transfer that no operator is waiting for, and reports whether it did. It makes none if the
// node is not ready to lead, or if earlier transfers to it have failed too recently.
func (l *Leaders) offerLeadership(ctx context.Context, group *raftgroup.Group, to string) bool {
	t := transfer{group.ID(), to}
	if !l.backoff.isDue(t, time.Now()) || !l.canLead(ctx, group, to) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	err := group.StepDownTo(ctx, to)
	if errors.Is(err, raftgroup.ErrTransferTried) {
		return false
	}
	delay := l.backoff.recordAttempt(t, time.Now())
	if err != nil {
		l.slog.Info("leadership transfer failed", "group", group.ID(), "to", to, "err", err, "retry", delay)
	}
	return true
}

// holdDownOf returns LeaderHoldDown, or 0 for a stream group without streams. A transfer interrupts no client of
// such a group, and the cluster's first stream waits for it.
func holdDownOf(v *meta.View, g mq.GroupID) time.Duration {
	for range v.QueuesOf(g) {
		return LeaderHoldDown
	}
	if g.Streams() {
		return 0
	}
	return LeaderHoldDown
}

// canLead reports whether a node could lead a group immediately. The group's queues are blocked while a new
// leader lacks entries of the group or of the metadata. A damaged replica does not report its progress.
func (l *Leaders) canLead(ctx context.Context, group *raftgroup.Group, id string) bool {
	metadata := l.replicas.Get(Metadata)
	return metadata != nil && l.replicas.hasAppliedCommitted(ctx, group, id) && l.replicas.hasAppliedCommitted(ctx, metadata, id)
}

// TransferLeaderships transfers the leaderships of damaged replicas, or all leaderships of a node in
// maintenance mode, to healthy replicas on other nodes. A damaged replica remains the leader until a transfer
// succeeds, because most of its data is intact. The result is true if no leadership is left that could be
// transferred.
func (l *Leaders) TransferLeaderships(ctx context.Context) (done bool) {
	done = true
	inMaintenance := l.broker.View().InMaintenance(mq.NodeID(l.cluster.ID()))
	rotation := 0
	for _, group := range l.replicas.All() {
		if _, leading := group.LeadingTerm(); leading && (inMaintenance || l.replicas.Damage(mq.GroupID(group.ID())) != nil) {
			ctx, cancel := context.WithTimeout(ctx, transferTimeout)
			c := l.probeCandidates(ctx, group, rotation)
			rotation++
			targets := l.notInMaintenance(c.ready)
			if len(targets) == 0 {
				targets = l.notInMaintenance(c.healthy)
			}
			if len(targets) > 0 {
				done = false // until a later call finds that the replica is not the leader
				l.transferToFirst(ctx, group, targets)
			}
			cancel()
		}
	}
	return done
}

// StepDownAll offers every leadership to another node, round-robin, before this node stops.
func (l *Leaders) StepDownAll(ctx context.Context) {
	var work sync.WaitGroup
	rotation := 0
	for _, group := range l.replicas.All() {
		if term, leading := group.LeadingTerm(); leading {
			offset := rotation
			rotation++
			work.Go(func() {
				c := l.probeCandidates(ctx, group, offset)
				l.transferToFirst(ctx, group, slices.Concat(l.notInMaintenance(c.ready), c.ready, l.notInMaintenance(c.healthy), c.healthy, c.unhealthy))
				l.awaitSuccessor(ctx, group, term)
			})
		}
	}
	work.Wait()
}

// awaitSuccessor waits briefly for the announcement of a group's next leader, to which this node then reports its
// consumers. Without that report, the leader would withhold messages until it was sure of this node's end.
func (l *Leaders) awaitSuccessor(ctx context.Context, group *raftgroup.Group, term uint64) {
	ctx, cancel := context.WithTimeout(ctx, successorWait)
	defer cancel()
	await.Until(ctx, successorPoll, func() bool {
		leader, _, _ := group.Leader()
		_, announcedTerm, _ := l.broker.Leader(mq.GroupID(group.ID()))
		return leader == l.cluster.ID() || announcedTerm > term
	})
}

// transferCandidates classifies the other reachable voters of a group.
type transferCandidates struct {
	ready     []string // can lead immediately; a node that is catching up would delay clients
	healthy   []string // report an intact replica, though it may be behind
	unhealthy []string // report damage, or do not respond
}

// probeCandidates queries the other voters concurrently, for at most candidateProbeTimeout. It rotates the
// list of candidates by rotation positions, so that no single node gets all leaderships.
func (l *Leaders) probeCandidates(ctx context.Context, group *raftgroup.Group, rotation int) (c transferCandidates) {
	ctx, cancel := context.WithTimeout(ctx, candidateProbeTimeout)
	defer cancel()
	voters := slices.Sorted(slices.Values(l.otherReachableVoters(group)))
	if len(voters) > 0 {
		first := rotation % len(voters)
		voters = slices.Concat(voters[first:], voters[:first])
	}
	var wg sync.WaitGroup
	wg.Go(func() { c.ready = filterParallel(voters, func(id string) bool { return l.canLead(ctx, group, id) }) })
	wg.Go(func() {
		c.healthy = filterParallel(voters, func(id string) bool { return l.cluster.IsHealthy(ctx, id, group.ID()) })
	})
	wg.Wait()
	c.unhealthy = slices.DeleteFunc(voters, func(id string) bool { return slices.Contains(c.healthy, id) })
	return c
}

func (l *Leaders) transferToFirst(ctx context.Context, group *raftgroup.Group, candidates []string) {
	for _, candidate := range candidates {
		err := group.StepDownTo(ctx, candidate)
		if err == nil || ctx.Err() != nil {
			return
		}
		if errors.Is(err, raftgroup.ErrTransferTried) {
			continue
		}
		l.slog.Info("leadership transfer failed", "group", group.ID(), "to", candidate, "err", err)
	}
}

func (l *Leaders) otherReachableVoters(group *raftgroup.Group) []string {
	reachable := l.cluster.Peers()
	return slices.DeleteFunc(VotersOf(group), func(id string) bool { return !slices.Contains(reachable, id) })
}

// transferToDesiredReplica transfers the leadership of a group that this node should not replicate to one of
// the desired replicas. Clients are blocked during a transfer, even if it fails, so it skips nodes that have
// just connected or cannot lead immediately, and does nothing shortly after an election.
func (l *Leaders) transferToDesiredReplica(ctx context.Context, group *raftgroup.Group, desired []string) {
	if group.LeadershipDuration() < LeaderHoldDown {
		return
	}
	candidates := filterParallel(l.otherReachableVoters(group), func(id string) bool {
		return slices.Contains(desired, id) && l.cluster.ConnectedFor(id) >= LeaderHoldDown && l.canLead(ctx, group, id)
	})
	fit := slices.DeleteFunc(l.notInMaintenance(candidates), l.fitness.IsUnfit)
	l.transferToFirst(ctx, group, slices.Concat(fit, l.notInMaintenance(candidates), candidates))
}
