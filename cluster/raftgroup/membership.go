package raftgroup

import (
	"context"

	"github.com/hashicorp/raft"

	"warren/cluster/transport"
)

// voters are the ids of the voting members in the newest configuration; none
// between two runs of Raft.
func (r *raftRun) voters() []string {
	if r == nil {
		return nil
	}
	return transport.VotersOf(r.Raft)
}

// Servers are the group's members by the newest configuration that is
// committed and applied here, and the index of its entry, for AddVoter and the
// like. The index is 0 as long as only the log knows the members.
func (g *Group) Servers() (servers []Server, index uint64, err error) {
	r := g.raft.Load()
	if r == nil {
		return nil, 0, ErrClosed
	}
	var members []raft.Server
	if c := g.fsm.config.Load(); c != nil {
		members, index = c.servers, c.index
	} else {
		members = r.GetConfiguration().Configuration().Servers
	}
	for _, s := range members {
		servers = append(servers, Server{ID: string(s.ID), Voter: s.Suffrage == raft.Voter})
	}
	return servers, index, nil
}

// AddVoter makes id a full member; on the leader only. A member without the
// log counts for the quorum at once: add it with AddNonvoter first, and wait
// until it has caught up. prevIndex, if not 0, is the configuration entry that
// the change builds on: it fails if there is a newer one.
func (g *Group) AddVoter(ctx context.Context, id string, prevIndex uint64) error {
	return g.changeConfiguration(ctx, func(r *raftRun) raft.IndexFuture {
		return r.AddVoter(raft.ServerID(id), raft.ServerAddress(id), prevIndex, configWaitMax)
	})
}

// AddNonvoter makes id a member that receives the log and does not vote.
func (g *Group) AddNonvoter(ctx context.Context, id string, prevIndex uint64) error {
	return g.changeConfiguration(ctx, func(r *raftRun) raft.IndexFuture {
		return r.AddNonvoter(raft.ServerID(id), raft.ServerAddress(id), prevIndex, configWaitMax)
	})
}

// DemoteVoter takes a member's vote. It goes on to receive the log.
func (g *Group) DemoteVoter(ctx context.Context, id string, prevIndex uint64) error {
	return g.changeConfiguration(ctx, func(r *raftRun) raft.IndexFuture {
		return r.DemoteVoter(raft.ServerID(id), prevIndex, configWaitMax)
	})
}

// RemoveServer ends id's membership. The removed node is often never told.
func (g *Group) RemoveServer(ctx context.Context, id string, prevIndex uint64) error {
	return g.changeConfiguration(ctx, func(r *raftRun) raft.IndexFuture {
		return r.RemoveServer(raft.ServerID(id), prevIndex, configWaitMax)
	})
}

func (g *Group) changeConfiguration(ctx context.Context, f func(*raftRun) raft.IndexFuture) error {
	r := g.raft.Load()
	if r == nil {
		return ErrClosed
	}
	ctx, cancel := context.WithTimeout(ctx, configWaitMax)
	defer cancel()
	return r.awaitFuture(ctx, func() raft.Future { return f(r) }, nil)
}
