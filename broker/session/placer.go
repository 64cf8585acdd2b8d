package session

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"warren/broker/peer"
	"warren/broker/topology/exchange"
	"warren/fsm/meta"
	"warren/mq"
)

// Placer chooses the groups of new queues, and locates existing queues for routing.
type Placer struct {
	peers           *peer.Peers
	view            func() *meta.View
	watch           func() (*meta.View, <-chan struct{})
	rules           *atomic.Pointer[Rules]
	addStreamGroups func(context.Context) error // see Options.AddStreamGroups

	// The round-robin counters are separate. With a shared one, a client that declares streams and queues
	// alternately would use only every second group.
	queueCounter, streamCounter atomic.Uint32
}

// PrepareStreams adds the stream groups before the cluster's first stream.
func (p *Placer) PrepareStreams(ctx context.Context) error {
	if p.rules.Load().NoStreams {
		return mq.Errorf(mq.PreconditionFailed, "streams are disabled on this node: queue_types.stream.enabled is false")
	}
	v := p.awaitFeatureLevel(ctx)
	if err := meta.CheckStreamsLevel(v); err != nil || len(meta.StreamGroups(v)) > 0 {
		return err
	}
	if err := p.addStreamGroups(ctx); err != nil {
		return err
	}
	// Wait for the elections, or the first group with a leader would get all partitions of a super stream.
	var groups []mq.GroupID
	for _, g := range meta.StreamGroups(p.view()) {
		groups = append(groups, g.ID)
	}
	p.peers.Unavailable(ctx, groups...)
	return nil
}

const featureLevelWait = 5 * time.Second

// awaitFeatureLevel returns the View once the cluster's feature level exceeds 1, or after featureLevelWait.
// The followers of a new cluster can admit clients before its leader has raised the level.
func (p *Placer) awaitFeatureLevel(ctx context.Context) *meta.View {
	ctx, cancel := context.WithTimeout(ctx, featureLevelWait)
	defer cancel()
	for {
		v, changed := p.watch()
		if v.Level() > 1 {
			return v
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return v
		}
	}
}

const (
	// groupWait is how long a declaration waits for any group to become available.
	groupWait = 10 * time.Second
	// firstVerifyTimeout is how long a group may take to confirm its majority before the next one is tried.
	firstVerifyTimeout = 500 * time.Millisecond
)

// GroupFor picks the group of a new durable queue or stream. The group has just confirmed its majority, because
// its leader takes a while to notice that other replicas have failed.
func (p *Placer) GroupFor(ctx context.Context, args mq.Table) (mq.GroupID, error) {
	waitCtx, cancel := context.WithTimeout(ctx, groupWait)
	defer cancel()
	retry := time.NewTicker(peer.CallRetryMin)
	defer retry.Stop()
	for timeout := firstVerifyTimeout; ; timeout = min(2*timeout, groupWait) { // all groups may be slow
		if g, ok := p.firstVerified(waitCtx, args, timeout); ok {
			return g, nil
		}
		select {
		case <-retry.C:
		case <-waitCtx.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				return 0, ctx.Err()
			}
			e := mq.Errorf(mq.InternalError, "nothing was declared, because no Raft group for it has a majority of its replicas: start the stopped nodes")
			e.ChannelOnly = true
			return 0, e
		}
	}
}

// firstVerified tries each group that has a leader once, round-robin. It prefers groups that this node leads,
// so that a client's messages do not cross the network twice, except with x-queue-leader-locator=balanced.
func (p *Placer) firstVerified(ctx context.Context, args mq.Table, timeout time.Duration) (_ mq.GroupID, ok bool) {
	groups, counter := meta.QueueGroups(p.view()), &p.queueCounter
	if meta.DeclaresStream(args) {
		groups, counter = meta.StreamGroups(p.view()), &p.streamCounter
	}
	locator, _ := args.String("x-queue-leader-locator")
	var preferred, others []mq.GroupID
	for _, g := range groups {
		switch leader, ok := p.peers.ActiveLeader(g.ID); {
		case !ok:
		case locator == "balanced" || leader.Node == p.peers.Self():
			preferred = append(preferred, g.ID)
		default:
			others = append(others, g.ID)
		}
	}
	turn := counter.Add(1)
	for _, candidates := range [][]mq.GroupID{preferred, others} {
		for i := range candidates {
			g := candidates[(int(turn%uint32(len(candidates)))+i)%len(candidates)]
			verifyCtx, cancel := context.WithTimeout(ctx, timeout)
			ok := p.peers.Verify(verifyCtx, g)
			cancel()
			if ok {
				return g, true
			}
		}
	}
	return 0, false
}

// queueLocality reports where a queue is, relative to this node.
func (p *Placer) queueLocality(q *meta.Queue) exchange.Locality {
	if q.Owner != 0 {
		if q.Owner == p.peers.IncarnationID() {
			return exchange.Here
		}
		return exchange.Elsewhere
	}
	if leader, ok := p.peers.Leader(q.Group); ok && leader.Node == p.peers.Self() {
		return exchange.Here
	}
	return exchange.Anywhere
}
