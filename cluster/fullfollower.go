package cluster

import (
	"cmp"
	"context"
	"encoding/binary"
	"math"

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
	for _, g := range c.groups.all() {
		asked, isFull := g.FullFollower(c.usableBytes())
		if !isFull {
			continue
		}

		bytes, isReady := c.requestReplacement(ctx, g, asked)
		fitsBeside := bytes <= c.usableBytes()
		if !isReady || fitsBeside || c.CanRebuild(ctx, g.ID()) != nil || g.IsAhead() {
			continue
		}

		current, isFull := g.FullFollower(c.usableBytes())
		if isFull && current.LastIndex == asked.LastIndex {
			g.MarkOutOfSpace()
		}
	}
}

func (c *Cluster) requestReplacement(ctx context.Context, g *raftgroup.Group, f raftgroup.FullFollower) (bytes int64, ready bool) {
	leader, _, known := g.Leader()
	if !known || leader == c.id {
		return 0, false
	}
	ctx, cancel := context.WithTimeout(ctx, raftgroup.ReportTimeout)
	defer cancel()
	req := append(binary.BigEndian.AppendUint64(nil, g.ID()), replacementRequest)
	req = binary.AppendUvarint(binary.AppendUvarint(req, f.LastIndex), uint64(f.Bytes))
	response, err := c.Call(ctx, leader, rpc.KindReplica, req)
	d := wire.Decode(response)
	ready = err == nil && d.Bool()
	return cmp.Or(d.Int(), f.Bytes), ready // the last release sends no size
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
	if g == nil {
		return fields.AppendBool(nil, false), nil
	}

	if c.onFullFollower != nil && g.IsTooLargeFor(f) {
		c.onFullFollower(ctx, g.ID(), from, f.Bytes)
	}
	bytes, ready := g.PrepareReplacement(ctx, f, c.freeBytes)
	return binary.AppendVarint(fields.AppendBool(nil, ready), bytes), nil
}

// OnFullFollower sets what a leader calls if its messages exceed bytesMax, and so cannot replace those of a full
// follower. It must be called before Start.
func (c *Cluster) OnFullFollower(shrink func(ctx context.Context, group uint64, follower string, bytesMax int64)) {
	c.onFullFollower = shrink
}
