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
	// votersMin is how many have to vote on the metadata for a lost node's vote to be taken: it
	// would only count against the others. With fewer it is needed when it is back.
	votersMin = 3
	// CatchUpEntries is how close a new member has to be before it may vote.
	CatchUpEntries = 64
	// changeTimeout is how long the look at one group may take: one that has lost
	// its majority must not hold up the others.
	changeTimeout = 2 * time.Second
)

// Members admits nodes to the cluster, and changes the Raft configurations of the groups that this node leads.
type Members struct {
	host
	replicas *Replicas
	leaders  *Leaders
	gossiped map[string]member.Member // by ID, from gossip; owned by NoteUnserved

	mu       sync.Mutex
	admitted map[string]member.Member // by ID: the nodes that this one has admitted, which gossip may not know yet
}

// NewMembers returns the Members for the replicas of l.
func NewMembers(l *Leaders) *Members {
	return &Members{host: l.host, replicas: l.replicas, leaders: l, gossiped: map[string]member.Member{}, admitted: map[string]member.Member{}}
}

// Admit lets a node into the cluster: the metadata leader adds it to the
// metadata group, through which it learns the rest.
func (ms *Members) Admit(ctx context.Context, joiner member.Joiner) error {
	group := ms.replicas.Get(Metadata)
	if group == nil {
		return &member.Redirect{}
	}
	if _, leading := group.Leading(); !leading {
		leader, _, _ := group.Leader()
		return &member.Redirect{ID: leader}
	}
	c, err := ms.current(ctx)
	if err != nil {
		return err
	}
	if err := meta.CheckLevel(c.View().Level(), cmp.Or(joiner.Level, meta.LevelUnsaid)); err != nil {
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
	// The record precedes the response: a node that has joined does not ask again, and without a secret it would
	// be refused after a restart of this one. It follows the commit, so that only members are recorded.
	return ms.cluster.Remember(joiner.ID)
}

// EndDead ends the incarnations of nodes that are down.
func (ms *Members) EndDead(ctx context.Context) error {
	m := ms.broker.Metadata()
	return m.Decide(ctx, func(meta.Current) ([]meta.Op, error) {
		ops := m.EndDeadIncarnations()
		if len(ops) > 0 {
			ms.slog.Warn("releasing the consumers and transient queues of nodes that are down", "nodes", len(ops))
		}
		return ops, nil
	})
}

// RaiseLevel lets the cluster use what all of its members know.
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

// Follow brings the members of the groups that this node leads in line with
// the metadata, one change at a time.
func (ms *Members) Follow(ctx context.Context, cfg Wishes) error {
	var errs []error
	for _, group := range ms.replicas.All() {
		if _, ok := group.Leading(); !ok {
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
		// The metadata are confirmed after the members were read, and the change is void if those have changed
		// since. So it never undoes what an earlier leader did by newer metadata.
		c, err := ms.current(ctx)
		if err != nil {
			return errors.Join(append(errs, err)...)
		}
		errs = append(errs, ms.changeMembers(ctx, c, cfg, group, servers, index))
	}
	return errors.Join(errs...)
}

// changeMembers takes the next step from servers, the group's members as of index.
func (ms *Members) changeMembers(ctx context.Context, c meta.Current, cfg Wishes, group *raftgroup.Group, servers []raftgroup.Server, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	m := ms.newMembership(c.View(), cfg, group.ID(), servers)
	switch step := m.nextChange(func(id string) bool { return ms.replicas.caughtUp(ctx, group, id) }); step.kind {
	case changeAdd:
		return group.AddNonvoter(ctx, step.id, index)
	case changePromote:
		if err := ms.cluster.Meet(step.id); err != nil { // a restart right after the change must find the voter
			return err
		}
		return group.AddVoter(ctx, step.id, index)
	case changeDemote:
		return group.DemoteVoter(ctx, step.id, index)
	case changeRemove:
		return group.RemoveServer(ctx, step.id, index)
	case changeLeave:
		ms.leaders.resign(ctx, group, m.want)
	}
	return nil
}

// membership has a group's actual and desired members.
type membership struct {
	servers        []raftgroup.Server
	want           []string
	self           string
	votersMax      int
	removeOnlyGone bool     // only the nodes in gone are removed
	gone           []string // permanently removed from the cluster
	up             []string // the others within reach
	leaving        []string // being removed from the cluster by an operator
	lost           []string // unreachable for long; they should have no vote
}

func (ms *Members) newMembership(v *meta.View, cfg Wishes, id uint64, servers []raftgroup.Server) membership {
	m := membership{servers: servers, self: ms.cluster.ID(), votersMax: replicationFactor, up: ms.cluster.Peers(), gone: IDs(slices.Collect(v.Forgotten()))}
	if id == uint64(Metadata) {
		m.votersMax, m.removeOnlyGone = mq.VotersMax, true // a joining node is a member before the metadata knows it
		for _, n := range v.Nodes() {
			m.want = append(m.want, string(n.ID))
		}
		for _, n := range ms.nodesWithLeaving(v, cfg.MoveAfter) { // a queue group gets others instead
			if n.Leaves && !n.Alive {
				m.lost = append(m.lost, n.ID)
			}
		}
		return m
	}
	if rec := v.Group(mq.GroupID(id)); rec != nil {
		m.want = IDs(rec.Replicas)
	}
	for _, s := range servers {
		if node := mq.NodeID(s.ID); v.NodeByID(node) == nil || v.Leaves(node) {
			m.leaving = append(m.leaving, s.ID)
		}
	}
	return m
}

// change is one step from the members that a group has to those it should have.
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
	changeLeave // hand the leadership to a desired member, which then removes this node
)

// nextChange finds the next step. The vote of a lost node goes first. No node is removed before all desired members vote,
// and a node that is not wanted and leads hands over first. No vote is taken that the others still need. With no
// wish at all nothing changes.
func (m *membership) nextChange(caughtUp func(id string) bool) change {
	voters := 0
	isVoter := map[string]bool{}
	for _, s := range m.servers {
		isVoter[s.ID] = s.Voter
		if s.Voter && slices.Contains(m.want, s.ID) && !slices.Contains(m.lost, s.ID) {
			voters++
		}
	}
	for _, id := range m.lost {
		if isVoter[id] && voters >= votersMin && m.canLoseVoter(id, caughtUp) {
			return change{changeDemote, id}
		}
	}
	waiting := false
	for _, id := range m.want {
		voter, member := isVoter[id]
		switch {
		case slices.Contains(m.lost, id):
		case !member:
			return change{changeAdd, id}
		case voter || voters >= m.votersMax:
		case caughtUp(id):
			return change{changePromote, id}
		case !m.removeOnlyGone || slices.Contains(m.up, id): // the metadata group does not wait for a node that is down
			waiting = true
		}
	}
	if waiting || len(m.want) == 0 {
		return change{}
	}
	for _, s := range m.servers {
		if slices.Contains(m.want, s.ID) || m.removeOnlyGone && !slices.Contains(m.gone, s.ID) {
			continue
		}
		if s.ID != m.self {
			if s.Voter && (m.awaitsReplacement(s.ID) || !m.canLoseVoter(s.ID, caughtUp)) {
				continue
			}
			return change{changeRemove, s.ID}
		}
		if slices.ContainsFunc(m.want, func(id string) bool { return isVoter[id] }) {
			return change{kind: changeLeave}
		}
	}
	return change{}
}

// awaitsReplacement reports whether a working voter has to stay, because the group has too few desired members.
// That happens when the node that was to replace it is removed from the cluster during the move.
func (m *membership) awaitsReplacement(id string) bool {
	return len(m.want) < m.votersMax && slices.Contains(m.up, id) && !slices.Contains(m.leaving, id) && !slices.Contains(m.gone, id)
}

// canLoseVoter reports whether a voter may go: a majority of those who stay has caught up. Otherwise nothing could be
// committed before they have, and until then a single node would have what is. One that was removed for good and is
// down gives the group nothing by staying.
func (m *membership) canLoseVoter(id string, caughtUp func(id string) bool) bool {
	if slices.Contains(m.gone, id) && !slices.Contains(m.up, id) {
		return true
	}
	var remaining []string
	for _, s := range m.servers {
		if s.Voter && s.ID != id {
			remaining = append(remaining, s.ID)
		}
	}
	return isMajority(filterParallel(remaining, func(id string) bool { return id == m.self || caughtUp(id) }), remaining)
}

func isMajority(some, all []string) bool { return len(some) > len(all)/2 }

// filterParallel returns the nodes that satisfy a test. The tests run concurrently, so several hung nodes cost no more
// time than one.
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

// MeetMembers has this node look for all other members. One that it has never met would never be missed.
func (ms *Members) MeetMembers() (err error) {
	for _, n := range ms.broker.View().Nodes() {
		err = errors.Join(err, ms.cluster.Meet(string(n.ID)))
	}
	return err
}

// DropForgotten closes the connections to nodes whose removal is complete.
func (ms *Members) DropForgotten() {
	for id := range ms.broker.View().Forgotten() {
		if !ms.cluster.HasForgotten(string(id)) && ms.replicas.IsRemoved(id) {
			ms.cluster.Forget(string(id))
		}
	}
}

// EndIncarnation announces this node's shutdown, so that no other node waits for a timeout.
func (ms *Members) EndIncarnation(ctx context.Context) {
	run, ok := ms.broker.View().Incarnation(mq.NodeID(ms.cluster.ID()))
	if !ok || len(ms.cluster.Peers()) == 0 {
		return // no node is left to notify
	}
	if err := ms.replicas.Propose(ctx, meta.IncarnationEnd{Incarnation: run}); err != nil {
		ms.slog.Info("failed to notify the cluster of the shutdown; the other nodes will detect it", "err", err)
	}
}
