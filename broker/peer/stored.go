package peer

import (
	"context"
	"errors"
	"slices"
	"sync"

	"warren/fsm/dependency"
	"warren/internal/fields"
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

// AwaitStored waits until all responsive replicas of the groups have stored what their leaders have applied. A disk
// that gets a later entry of any group then has those entries too.
//
// It returns the positions of the groups that have responded, also after an error.
func (ps *Peers) AwaitStored(ctx context.Context, groups []mq.GroupID) ([]dependency.Need, error) {
	return ps.callStored(ctx, groups, needsRequest(nil))
}

// AskNeeds is like AwaitStored, but waits for no follower. Its result also has the dependency.LogNeed of each group, with
// which the replicas order their own writes. The groups' leaders record that they rely on the entries in cause.
func (ps *Peers) AskNeeds(ctx context.Context, groups []mq.GroupID, cause []dependency.Need) ([]dependency.Need, error) {
	const atOnce = true
	return ps.callStored(ctx, groups, fields.AppendBool(needsRequest(cause), atOnce))
}

// callStored sends a CallStored to each group.
//
//	request:  0 | dependency.Set | [bool at once]
//	response: dependency.Position | [uvarint term | uvarint index]
func (ps *Peers) callStored(ctx context.Context, groups []mq.GroupID, request []byte) ([]dependency.Need, error) {
	needs, errs := make([][]dependency.Need, len(groups)), make([]error, len(groups))
	var wg sync.WaitGroup
	for i, g := range groups {
		wg.Go(func() {
			response, err := ps.CallLeader(ctx, CallStored, g, request)
			p := fields.Read(response)
			needs[i], errs[i] = []dependency.Need{{Group: g, Position: dependency.ReadPosition(&p)}}, err
			if p.More() {
				needs[i] = append(needs[i], dependency.LogNeed(g, p.Uint(), p.Uint()))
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
		Notify(ps, a.leader, CallNeed, g, needsRequest(needs))
	}
}

func needsRequest(needs []dependency.Need) []byte {
	const noQueue = 0
	set := dependency.Set{Needs: needs}
	return set.AppendTo([]byte{noQueue})
}
