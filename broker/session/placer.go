package session

import (
	"context"
	"slices"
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
	return p.addStreamGroups(ctx)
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

// GroupFor picks the group of a new durable queue or stream, round-robin. It prefers groups that this node
// leads, so that a client's messages do not cross the network twice. With x-queue-leader-locator=balanced it
// uses all groups that have a leader.
func (p *Placer) GroupFor(_, _ string, args mq.Table) mq.GroupID {
	groups, counter := meta.QueueGroups(p.view()), &p.queueCounter
	if meta.DeclaresStream(args) {
		groups, counter = meta.StreamGroups(p.view()), &p.streamCounter
	}
	if len(groups) == 0 {
		return 0
	}
	groups = p.preferGroups(groups, func(leader mq.NodeID) bool { return leader != "" })
	if locator, _ := args.String("x-queue-leader-locator"); locator != "balanced" {
		groups = p.preferGroups(groups, func(leader mq.NodeID) bool { return leader == p.peers.Self() })
	}
	return groups[int(counter.Add(1))%len(groups)].ID
}

// preferGroups returns the groups whose leader matches, or all groups if none does.
func (p *Placer) preferGroups(groups []meta.Group, match func(leader mq.NodeID) bool) []meta.Group {
	preferred := slices.DeleteFunc(slices.Clone(groups), func(g meta.Group) bool {
		leader, _ := p.peers.Leader(g.ID)
		return !match(leader.Node)
	})
	if len(preferred) == 0 {
		return groups
	}
	return preferred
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
