package cluster

import (
	"context"
	"slices"

	"warren/cluster/raftgroup"
	"warren/cluster/rpc"
)

// ReplaceFullFollowers starts the rebuild of the replicas that have no space to catch up, if their leader's copy fits in
// their place. It does not depend on the disk alarm, because a snapshot can lack space on a disk that is half empty.
func (c *Cluster) ReplaceFullFollowers(ctx context.Context) {
	gainMin := c.freeBytesMin()
	describe := func(g *raftgroup.Group) (f raftgroup.FullFollower, isFull bool) {
		f, isFull = g.FullFollower(c.freeBytesFor(g), gainMin)
		return f, isFull && !c.hasRoomForRefused(g)
	}

	for _, g := range c.groups.all() {
		asked, isFull := describe(g)
		if !isFull || !c.requestReplacement(ctx, g, asked) {
			continue
		}

		fitsBeside := c.freeBytes() >= asked.Bytes+gainMin
		if fitsBeside || c.CanRebuild(ctx, g.ID()) != nil || g.IsAhead() {
			continue
		}

		current, isFull := describe(g)
		stillFits := current.Bytes+gainMin >= asked.Bytes
		if isFull && stillFits && current.LastIndex == asked.LastIndex {
			g.MarkOutOfSpace()
		}
	}
}

// hasRoomForRefused reports whether the next snapshot will fit. The leader can take seconds to try again.
func (c *Cluster) hasRoomForRefused(g *raftgroup.Group) bool {
	return g.RefusedBytes() > 0 && g.RefusedBytes() <= c.usableBytes()
}

// freeBytesFor returns the free space that may make a replacement larger than the data that it replaces. Only a refused
// snapshot needs that, and only one replica at a time can count on it.
func (c *Cluster) freeBytesFor(g *raftgroup.Group) int64 {
	isTaken := c.IncomingBytes() > 0 || slices.ContainsFunc(c.groups.all(), func(other *raftgroup.Group) bool {
		return other.Damaged() != nil || other.IsRebuilding() || c.hasRoomForRefused(other)
	})
	if isTaken || g.RefusedBytes() == 0 {
		return 0
	}
	return c.freeBytes()
}

func (c *Cluster) requestReplacement(ctx context.Context, g *raftgroup.Group, f raftgroup.FullFollower) (ready bool) {
	leader, _, known := g.Leader()
	if !known || leader == c.id {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, raftgroup.ReportTimeout)
	defer cancel()
	ready, _ = replacementCall.Send(ctx, rpc.To(c, leader), replicaQuery{group: g.ID(), question: asksForReplacement, follower: f})
	return ready
}

// prepareReplacement is the leader's side of requestReplacement.
func (c *Cluster) prepareReplacement(ctx context.Context, from string, gid uint64, f raftgroup.FullFollower) (ready bool) {
	g := c.groups.get(gid)
	if g == nil {
		return false
	}
	if c.onFullFollower != nil && g.IsTooLargeFor(f) {
		c.onFullFollower(ctx, gid, from, f.Bytes)
	}
	return g.PrepareReplacement(ctx, f, c.freeBytes)
}

// OnFullFollower sets what a leader calls if its messages exceed bytesMax, and so cannot replace those of a full
// follower. It must be called before Start.
func (c *Cluster) OnFullFollower(shrink func(ctx context.Context, group uint64, follower string, bytesMax int64)) {
	c.onFullFollower = shrink
}
