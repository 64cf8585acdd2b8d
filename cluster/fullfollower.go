package cluster

import (
	"context"
	"encoding/binary"
	"math"
	"slices"

	"warren/cluster/raftgroup"
	"warren/cluster/rpc"
	"warren/cluster/wire"
	"warren/internal/fields"
)

// replacementRequest follows the group's number in a call of rpc.KindReplica, and precedes a
// raftgroup.FullFollower.
const replacementRequest = positionRequest + 1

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
	req := append(binary.BigEndian.AppendUint64(nil, g.ID()), replacementRequest)
	req = binary.AppendUvarint(binary.AppendUvarint(req, f.LastIndex), uint64(f.Bytes))
	response, err := c.Call(ctx, leader, rpc.KindReplica, req)
	d := wire.Decode(response)
	return err == nil && d.Bool()
}

// onReplicaCall serves rpc.KindReplica.
func (c *Cluster) onReplicaCall(ctx context.Context, from string, req []byte) ([]byte, error) {
	if len(req) < 9 || req[8] != replacementRequest {
		return c.onReplica(ctx, from, req)
	}
	d := wire.Decode(req[9:])
	f := raftgroup.FullFollower{LastIndex: d.Uint(), Bytes: int64(min(d.Uint(), math.MaxInt64))}
	if err := d.Err(); err != nil {
		return nil, err
	}
	g := c.groups.get(binary.BigEndian.Uint64(req))
	if g != nil && c.onFullFollower != nil && g.IsTooLargeFor(f) {
		c.onFullFollower(ctx, g.ID(), from, f.Bytes)
	}
	return fields.AppendBool(nil, g != nil && g.PrepareReplacement(ctx, f, c.freeBytes)), nil
}

// OnFullFollower sets what a leader calls if its messages exceed bytesMax, and so cannot replace those of a full
// follower. It must be called before Start.
func (c *Cluster) OnFullFollower(shrink func(ctx context.Context, group uint64, follower string, bytesMax int64)) {
	c.onFullFollower = shrink
}
