package cluster

import (
	"context"
	"math"

	"warren/cluster/raftgroup"
	"warren/cluster/rpc"
	"warren/internal/fields"
	"warren/internal/remote"
)

// Three questions about a replica share one number. They are no variants of it, because the group comes first.
var (
	reportCall      = remote.New(rpc.KindReplica, (*replicaQuery).layout, (*raftgroup.Report).Layout)
	positionCall    = remote.New(rpc.KindReplica, (*replicaQuery).layout, (*raftgroup.Position).Layout)
	replacementCall = remote.New(rpc.KindReplica, (*replicaQuery).layout, fields.Bool)
	replicaCall     = remote.New(rpc.KindReplica, (*replicaQuery).layout, fields.Raw) // serves them all
)

type replicaQuestion uint8

const (
	asksForReport replicaQuestion = iota
	asksForPosition
	asksForReplacement
)

type replicaQuery struct {
	group    uint64
	question replicaQuestion
	follower raftgroup.FullFollower // for asksForReplacement
}

func (q *replicaQuery) layout(c *fields.Codec) {
	c.Fixed64(&q.group)
	if c.Follows(q.question != asksForReport) {
		c.UpTo(asksForReplacement, &q.question)
	}
	if q.question == asksForReplacement {
		c.Uint(&q.follower.LastIndex)
		c.UpTo(math.MaxInt64, &q.follower.Bytes)
	}
}

func (c *Cluster) onReplica(ctx context.Context, from string, q replicaQuery) ([]byte, error) {
	switch q.question {
	case asksForPosition:
		return positionCall.AppendResponse(nil, c.position(q.group)), nil
	case asksForReplacement:
		return replacementCall.AppendResponse(nil, c.prepareReplacement(ctx, from, q.group, q.follower)), nil
	}

	report, err := c.ownReport(q.group)
	return reportCall.AppendResponse(nil, report), err
}
