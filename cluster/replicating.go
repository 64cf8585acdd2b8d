package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"warren/cluster/await"
	"warren/cluster/raftgroup"
	"warren/cluster/rpc"
	"warren/cluster/wire"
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
	req := binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(nil, gid), r.Term), r.LastIndex())
	b, err := in.call(ctx, leader, rpc.KindReplicating, req)
	if rpc.IsUnknownCall(err) {
		return r.Voters, in.votersUpToDate(ctx, gid, r), nil
	}
	if err != nil {
		return nil, nil, err
	}
	d := wire.Decode(b)
	for d.More() && d.Err() == nil {
		replicating = append(replicating, d.Text())
	}
	return r.Voters, replicating, d.End()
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

// onReplicating serves KindReplicating. The request holds a group, a term and an index.
func (in *inspector) onReplicating(ctx context.Context, _ string, req []byte) ([]byte, error) {
	d := wire.Decode(req)
	gid, term, index := d.Uint(), d.Uint(), d.Uint()
	if err := d.End(); err != nil {
		return nil, err
	}
	t := in.groups.transport(gid)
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
		ids, pending := fields.AppendString(nil, in.id), false
		for _, id := range t.Votes.Voters() {
			if match, accepts := t.Progress(id, term); accepts && match >= index {
				ids = fields.AppendString(ids, id)
			} else if accepts {
				pending = true
			}
		}
		if !pending || !await.For(ctx, replicatingPoll) {
			return ids, nil
		}
	}
}

// votersUpToDate returns the voters that are in the leader's term and whose log is at least as long as the
// leader's. It is the fallback for a leader on an older build, which does not record its followers' progress.
func (in *inspector) votersUpToDate(ctx context.Context, gid uint64, leader raftgroup.Report) []string {
	peers := append(in.peers(), in.id)
	return slices.DeleteFunc(slices.Clone(leader.Voters), func(id string) bool {
		for end := time.Now().Add(replicatingWait); slices.Contains(peers, id); {
			r, err := in.fetchReport(ctx, id, gid)
			if err == nil && r.Term == leader.Term && r.LastIndex() >= leader.LastIndex() {
				return false
			}
			if err != nil || time.Now().After(end) || !await.For(ctx, replicatingPoll) {
				break
			}
		}
		return true
	})
}
