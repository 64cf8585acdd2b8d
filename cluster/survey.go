package cluster

import (
	"context"
	"sync"
	"time"

	"warren/cluster/raftgroup"
	"warren/cluster/rpc"
	"warren/cluster/transport"
)

const (
	// awaitNodesFraction is the fraction of the heartbeat timeout by which an unreachable node delays the first
	// elections after a start.
	awaitNodesFraction = 0.8
)

// awaitNodesDeadline returns the time until which first elections wait for unreachable nodes. It is called once,
// when the first group opens. The wait begins when the previous process's promises end, because this node would not
// vote earlier without those nodes anyway.
func (c *Cluster) awaitNodesDeadline() time.Time {
	promised := max(c.priorLeases.remainingLeaseTime(), 0)
	return time.Now().Add(promised + transport.FractionOf(c.cfg.HeartbeatTimeout, awaitNodesFraction))
}

// survey implements raftgroup.Environment.Survey. It asks all nodes, because a restored replica may not know the
// group's latest members.
func (in *inspector) survey(ctx context.Context, gid uint64) map[string]raftgroup.Position {
	ctx, cancel := context.WithTimeout(ctx, raftgroup.ReportTimeout)
	defer cancel()
	peers := in.peers()
	responses := make([]raftgroup.Position, len(peers))
	var calls sync.WaitGroup
	for i, id := range peers {
		calls.Go(func() { responses[i] = in.requestPosition(ctx, id, gid) })
	}
	calls.Wait()
	positions := map[string]raftgroup.Position{}
	for id := range in.identity.Get().Members {
		positions[id] = raftgroup.Position{Presence: raftgroup.Unreachable}
	}
	for i, id := range peers {
		positions[id] = responses[i]
	}
	return positions
}

// requestPosition asks a connected node for its position.
func (in *inspector) requestPosition(ctx context.Context, id string, gid uint64) raftgroup.Position {
	p, err := positionCall.Send(ctx, rpc.To(in.caller, id), replicaQuery{group: gid, question: asksForPosition})
	if err != nil {
		return raftgroup.Position{Presence: raftgroup.Opening}
	}
	return p
}

// position returns this node's response to a survey.
func (in *inspector) position(gid uint64) raftgroup.Position {
	isPending := in.groups.isFirstOpenPending(gid) // read first, because the group may open meanwhile
	if g := in.groups.get(gid); g != nil {
		return g.Position()
	}
	if isPending && in.hasGroup(gid) {
		return raftgroup.Position{Presence: raftgroup.Opening}
	}
	return raftgroup.Position{Presence: raftgroup.Ineligible}
}
