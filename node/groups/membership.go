package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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
	// changeMax is how long the look at one group may take: one that has lost
	// its majority must not hold up the others.
	changeMax = 2 * time.Second
)

// Admit lets a node into the cluster: the metadata leader adds it to the
// metadata group, through which it learns the rest.
func (k *Keeper) Admit(ctx context.Context, who member.Joiner) error {
	group := k.Get(Metadata)
	if group == nil {
		return &member.Redirect{}
	}
	if _, leading := group.Leading(); !leading {
		leader, _, _ := group.Leader()
		return &member.Redirect{ID: leader}
	}
	c, err := k.current(ctx)
	if err != nil {
		return err
	}
	if err := meta.CheckLevel(c.View().Level(), cmp.Or(who.Level, meta.LevelUnsaid)); err != nil {
		return &member.Refusal{Why: err.Error()}
	}
	servers, index, err := group.Servers()
	if err != nil {
		return err
	}
	if slices.ContainsFunc(servers, func(s raftgroup.Server) bool { return s.ID == who.ID }) {
		return nil
	}
	if err := group.AddNonvoter(ctx, who.ID, index); err != nil {
		return err
	}
	k.slog.Info("node joins", "id", who.ID, "name", who.Name, "addr", who.Addr)
	return nil
}

// EndDead ends the runs of nodes that have ended.
func (k *Keeper) EndDead(ctx context.Context) error {
	m := k.broker.Metadata()
	return m.Decide(ctx, func(meta.Current) ([]meta.Op, error) {
		ops := m.EndDeadRuns()
		if len(ops) > 0 {
			k.slog.Warn("ending the sessions of nodes that are gone", "sessions", len(ops))
		}
		return ops, nil
	})
}

// RaiseLevel lets the cluster use what all of its members know.
func (k *Keeper) RaiseLevel(ctx context.Context) error {
	m := k.broker.Metadata()
	return m.Decide(ctx, func(meta.Current) ([]meta.Op, error) {
		ops := m.RaiseLevel()
		if len(ops) > 0 {
			k.slog.Info("raising the feature level of the cluster")
		}
		return ops, nil
	})
}

// Follow brings the members of the groups that this node leads in line with
// the metadata, one change at a time.
func (k *Keeper) Follow(ctx context.Context, w Wishes) error {
	var errs []error
	for _, group := range k.All() {
		if _, ok := group.Leading(); !ok {
			continue
		}
		servers, index, err := group.Servers()
		if err != nil {
			errs = append(errs, err)
			continue
		}
		if m := k.membership(k.broker.View(), w, group.ID(), servers); m.next(func(string) bool { return true }).kind == changeNone {
			continue
		}
		// The metadata are confirmed after the members were read, and the change is void if those have changed
		// since. So it never undoes what an earlier leader did by newer metadata.
		c, err := k.current(ctx)
		if err != nil {
			return errors.Join(append(errs, err)...)
		}
		errs = append(errs, k.changeMembers(ctx, c, w, group, servers, index))
	}
	return errors.Join(errs...)
}

// changeMembers takes the next step from servers, the group's members as of index.
func (k *Keeper) changeMembers(ctx context.Context, c meta.Current, w Wishes, group *raftgroup.Group, servers []raftgroup.Server, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, changeMax)
	defer cancel()
	m := k.membership(c.View(), w, group.ID(), servers)
	switch step := m.next(func(id string) bool { return k.caughtUp(ctx, group, id) }); step.kind {
	case changeAdd:
		return group.AddNonvoter(ctx, step.id, index)
	case changePromote:
		return group.AddVoter(ctx, step.id, index)
	case changeDemote:
		return group.DemoteVoter(ctx, step.id, index)
	case changeRemove:
		return group.RemoveServer(ctx, step.id, index)
	case changeLeave:
		k.resign(ctx, group, m.want)
	}
	return nil
}

// membership is who a group's members are, and who they should be.
type membership struct {
	servers   []raftgroup.Server
	want      []string
	self      string
	votersMax int
	grows     bool     // nobody is removed who is not wanted, but for those in gone
	gone      []string // who was removed from the cluster for good
	up        []string // the others within reach
	lost      []string // who has been away for long, and should have no vote
}

func (k *Keeper) membership(v *meta.View, w Wishes, id uint64, servers []raftgroup.Server) membership {
	m := membership{servers: servers, self: k.cluster.ID(), votersMax: replication, up: k.cluster.Peers(), gone: IDs(slices.Collect(v.Forgotten()))}
	if id == uint64(Metadata) {
		m.votersMax, m.grows = mq.VotersMax, true // a joining node is a member before the metadata knows it
		for _, n := range v.Nodes() {
			m.want = append(m.want, string(n.ID))
		}
		for _, n := range k.leaving(v, w.MoveAfter) { // a queue group gets others instead
			if n.Leaves && !n.Alive {
				m.lost = append(m.lost, n.ID)
			}
		}
		return m
	}
	if rec := v.Group(mq.GroupID(id)); rec != nil {
		m.want = IDs(rec.Replicas)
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
	changeLeave // hand the leadership to somebody wanted, who removes this node then
)

// next finds the next step. The vote of a lost node goes first. Nobody is removed before everybody wanted votes,
// and a node that is not wanted and leads hands over first. No vote is taken that the others still need. With no
// wish at all nothing changes.
func (m *membership) next(caughtUp func(id string) bool) change {
	voters := 0
	is := map[string]bool{}
	for _, s := range m.servers {
		is[s.ID] = s.Voter
		if s.Voter && slices.Contains(m.want, s.ID) && !slices.Contains(m.lost, s.ID) {
			voters++
		}
	}
	for _, id := range m.lost {
		if is[id] && voters >= votersMin && m.spares(id, caughtUp) {
			return change{changeDemote, id}
		}
	}
	waits := false
	for _, id := range m.want {
		voter, member := is[id]
		switch {
		case slices.Contains(m.lost, id):
		case !member:
			return change{changeAdd, id}
		case voter || voters >= m.votersMax:
		case caughtUp(id):
			return change{changePromote, id}
		default:
			waits = true
		}
	}
	if waits || len(m.want) == 0 {
		return change{}
	}
	for _, s := range m.servers {
		if slices.Contains(m.want, s.ID) || m.grows && !slices.Contains(m.gone, s.ID) {
			continue
		}
		if s.ID != m.self {
			if s.Voter && !m.spares(s.ID, caughtUp) {
				continue
			}
			return change{changeRemove, s.ID}
		}
		if slices.ContainsFunc(m.want, func(id string) bool { return is[id] }) {
			return change{kind: changeLeave}
		}
	}
	return change{}
}

// spares reports whether a voter may go: a majority of those who stay has caught up. Otherwise nothing could be
// committed before they have, and until then a single node would have what is. One that was removed for good and is
// down gives the group nothing by staying.
func (m *membership) spares(id string, caughtUp func(id string) bool) bool {
	if slices.Contains(m.gone, id) && !slices.Contains(m.up, id) {
		return true
	}
	var stay []string
	for _, s := range m.servers {
		if s.Voter && s.ID != id {
			stay = append(stay, s.ID)
		}
	}
	return isMajority(those(stay, func(id string) bool { return id == m.self || caughtUp(id) }), stay)
}

func isMajority(some, all []string) bool { return len(some) > len(all)/2 }

// those are the nodes of whom something is true. They are asked side by side, so that those that hang cost no more
// time than one.
func those(ids []string, is func(id string) bool) (out []string) {
	answers := make([]bool, len(ids))
	var asked sync.WaitGroup
	for i, id := range ids {
		asked.Go(func() { answers[i] = is(id) })
	}
	asked.Wait()
	for i, id := range ids {
		if answers[i] {
			out = append(out, id)
		}
	}
	return out
}

// resign hands a group that this node should not replicate to one of those who should. Clients wait while a
// leadership changes hands, and for nothing if nobody takes it. So nobody is asked who has only just come or could not
// lead at once, and nobody soon after an election.
func (k *Keeper) resign(ctx context.Context, group *raftgroup.Group, want []string) {
	if group.LedFor() < LeaderHoldDown {
		return
	}
	heirs := those(k.votersBut(group), func(id string) bool {
		return slices.Contains(want, id) && k.cluster.ConnectedFor(id) >= LeaderHoldDown && k.canLead(ctx, group, id)
	})
	k.handOverOne(ctx, group, slices.Concat(k.awake(heirs), heirs))
}

// CaughtUp reports whether another node's replica of a group is whole and has what is committed. Only a node
// that has the group, and hears from its leader, can tell.
func (k *Keeper) CaughtUp(ctx context.Context, id mq.GroupID, node string) bool {
	group := k.Get(id)
	if group == nil || group.CommitIndex() == 0 {
		return false
	}
	_, _, led := group.Leader()
	return led && k.caughtUp(ctx, group, node)
}

// caughtUp asks a member whether it has applied what is committed by now, but
// for a few entries. What is committed meanwhile does not count: in a busy group
// the answer would depend on how far away the member is.
func (k *Keeper) caughtUp(ctx context.Context, group *raftgroup.Group, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, changeMax/2)
	defer cancel()
	committed := group.CommitIndex()
	applied, err := k.askApplied(ctx, id, group.ID())
	return err == nil && applied+CatchUpEntries >= committed
}

// CanDoWithout is nil if a group goes on once a node is no member of it any more: a majority of those who stay is
// whole, and has what is committed. Any node can tell, also one without the group.
func (k *Keeper) CanDoWithout(ctx context.Context, id mq.GroupID, node string) error {
	if err := k.cluster.CanDoWithout(ctx, uint64(id), node); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, changeMax)
	defer cancel()
	leader := k.leader(id)
	voters, err := k.cluster.Voters(ctx, uint64(id), leader)
	if err != nil {
		return err
	}
	committed, err := k.askApplied(ctx, leader, uint64(id))
	if err != nil {
		return err
	}
	stay := slices.DeleteFunc(voters, func(v string) bool { return v == node })
	ready := those(stay, func(v string) bool {
		applied, err := k.askApplied(ctx, v, uint64(id))
		return err == nil && applied+CatchUpEntries >= committed
	})
	if !isMajority(ready, stay) {
		return fmt.Errorf("%d of the %d other nodes have caught up, and a majority has to", len(ready), len(stay))
	}
	return nil
}

// leader is who leads a group, as far as this node has heard.
func (k *Keeper) leader(id mq.GroupID) string {
	if group := k.Get(id); group != nil {
		if leader, _, ok := group.Leader(); ok {
			return leader
		}
	}
	leader, _, _ := k.broker.Leader(id)
	return string(leader)
}
