package peer

import (
	"context"
	"errors"
	"slices"
	"sync"

	"warren/fsm/dependency"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq"
)

// DiskLog is a GroupLog whose replicas are on disks, which an operator can restore.
type DiskLog interface {
	// AwaitStored waits briefly until all responsive replicas have stored the committed entries. It returns false
	// if this node does not lead.
	AwaitStored() bool
	// ExpediteCommitted returns the commit index, and sends the entries to all followers without delay. It does not block.
	ExpediteCommitted() (index uint64)
}

var (
	// CallStored responds with a shard's position, at once or when its responsive replicas have stored that.
	CallStored = remote.New(KindStored, (*StoredQuery).layout, (*Stored).layout)
	// CallNeed names entries of other groups on which the sender's next batches rely. It has no response.
	CallNeed = remote.New(KindNeed, (*dependency.Set).Layout, fields.Nothing)
)

// StoredQuery is the request of CallStored.
type StoredQuery struct {
	Cause  dependency.Set
	AtOnce bool
}

func (q *StoredQuery) layout(c *fields.Codec) {
	q.Cause.Layout(c)
	if c.Follows(q.AtOnce) {
		c.Bool(&q.AtOnce)
	}
}

// Stored is the response to CallStored.
type Stored struct {
	Position    dependency.Position
	Term, Index uint64 // of the last committed entry; set only with AtOnce
}

func (s *Stored) layout(c *fields.Codec) {
	s.Position.Layout(c)
	if c.Follows(s.Term != 0) {
		c.Uint(&s.Term, &s.Index)
	}
}

// AwaitStored waits until all responsive replicas of the groups have stored what their leaders have applied. A disk
// that gets a later entry of any group then has those entries too.
//
// It returns the positions of the groups that have responded, also after an error.
func (ps *Peers) AwaitStored(ctx context.Context, groups []mq.GroupID) ([]dependency.Need, error) {
	return ps.callStored(ctx, groups, StoredQuery{})
}

// AskNeeds is like AwaitStored, but waits for no follower. Its result also has the dependency.LogNeed of each group, with
// which the replicas order their own writes. The groups' leaders record that they rely on the entries in cause.
func (ps *Peers) AskNeeds(ctx context.Context, groups []mq.GroupID, cause []dependency.Need) ([]dependency.Need, error) {
	return ps.callStored(ctx, groups, StoredQuery{Cause: dependency.Set{Needs: cause}, AtOnce: true})
}

// callStored sends a CallStored to each group.
func (ps *Peers) callStored(ctx context.Context, groups []mq.GroupID, query StoredQuery) ([]dependency.Need, error) {
	needs, errs := make([][]dependency.Need, len(groups)), make([]error, len(groups))
	var wg sync.WaitGroup
	for i, g := range groups {
		wg.Go(func() {
			stored, err := CallStored.Send(ctx, ps.ToShard(g), query)
			needs[i], errs[i] = []dependency.Need{{Group: g, Position: stored.Position}}, err
			if stored.Term != 0 {
				needs[i] = append(needs[i], dependency.LogNeed(g, stored.Term, stored.Index))
			}
		})
	}
	wg.Wait()

	isEmpty := func(n dependency.Need) bool { return n.Position.Count == 0 }
	return slices.DeleteFunc(slices.Concat(needs...), isEmpty), errors.Join(errs...)
}

// needTable holds what this node has announced to each group. An outbox resends its batches to a new leader, which
// must know their causes too.
type needTable struct {
	mu  sync.Mutex // held while needs are sent, so that each reaches the leader that gets the next batch
	all map[mq.GroupID]announcedNeeds
}

type announcedNeeds struct {
	leader mq.NodeID
	inLogs dependency.Set // only results of dependency.LogNeed, because AskNeeds repeats the others
}

// AnnounceNeeds tells the leader of g that the batches which this node sends next rely on some entries.
func (ps *Peers) AnnounceNeeds(g mq.GroupID, cause []dependency.Need) {
	ps.updateNeeds(g, func(a *announcedNeeds) []dependency.Need {
		for _, n := range cause {
			if _, _, _, inLog := n.LogEntry(); inLog {
				a.inLogs.Add(n)
			}
		}
		return cause
	})
}

// RepeatNeeds tells a new leader of g what the batches of this node rely on. It must precede those batches.
func (ps *Peers) RepeatNeeds(g mq.GroupID, leader mq.NodeID) {
	if _, inMemory := g.Local(); inMemory {
		return
	}
	ps.updateNeeds(g, func(a *announcedNeeds) []dependency.Need {
		a.leader = leader
		return a.inLogs.Needs
	})
}

// updateNeeds changes the record of a group, and sends the result of update to its leader.
func (ps *Peers) updateNeeds(g mq.GroupID, update func(*announcedNeeds) []dependency.Need) {
	t := &ps.needs
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.all == nil {
		t.all = map[mq.GroupID]announcedNeeds{}
	}

	a := t.all[g]
	needs := update(&a)
	t.all[g] = a
	if a.leader != "" && len(needs) > 0 {
		ps.NotifyQueue(a.leader, g, noQueue, CallNeed, dependency.Set{Needs: needs})
	}
}
