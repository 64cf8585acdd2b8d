package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"warren/cluster/await"
	"warren/cluster/raftgroup"
	"warren/cluster/rpc"
	"warren/internal/fields"
)

const (
	// replicatingWait is the time allowed for entries in flight to reach a follower.
	replicatingWait = time.Second
	replicatingPoll = 10 * time.Millisecond
)

// ReplicatingVoters asks a group's leader for the voters, and for the voters that are replicating. The latter are
// the leader itself, and each follower that accepts requests and has acknowledged every entry that the leader
// had at the time of the call.
func (in *inspector) ReplicatingVoters(ctx context.Context, gid uint64, leader string) (voters, replicating []string, err error) {
	r, err := in.fetchReport(ctx, leader, gid)
	if err != nil {
		return nil, nil, err
	}
	if !r.Leads {
		return nil, nil, fmt.Errorf("node %s is not the group's leader", leader)
	}
	replicating, err = replicatingCall.Send(ctx, rpc.To(in.caller, leader), replicatingQuery{group: gid, term: r.Term, index: r.LastIndex()})
	return r.Voters, replicating, err
}

// FlushSpareVoters makes the leaders of this node's groups send their entries to all voters, and waits for that.
func (c *Cluster) FlushSpareVoters(ctx context.Context) {
	var calls sync.WaitGroup
	for _, g := range c.groups.all() {
		leader, _, known := g.Leader()
		if known && c.lanes.IsUp(leader) {
			calls.Go(func() { _, _, _ = c.ReplicatingVoters(ctx, g.ID(), leader) }) // a majority has the entries anyway
		}
	}
	calls.Wait()
}

type replicatingQuery struct{ group, term, index uint64 }

func (q *replicatingQuery) layout(c *fields.Codec) { c.Uint(&q.group, &q.term, &q.index) }

func (in *inspector) onReplicating(ctx context.Context, _ string, q replicatingQuery) ([]string, error) {
	t := in.groups.transport(q.group)
	if t == nil {
		return nil, raftgroup.ErrNotOpen
	}
	t.SkipDelay()
	ctx, cancel := context.WithTimeout(ctx, replicatingWait)
	defer cancel()
	for {
		if !t.Votes.IsLeader() {
			return nil, errors.New("this node is not the group's leader")
		}
		ids, pending := []string{in.id}, false
		for _, id := range t.Votes.Voters() {
			if match, accepts := t.Progress(id, q.term); accepts && match >= q.index {
				ids = append(ids, id)
			} else if accepts {
				pending = true
			}
		}
		if !pending || !await.For(ctx, replicatingPoll) {
			return ids, nil
		}
	}
}
