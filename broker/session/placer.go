package session

import (
	"context"
	"errors"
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
	if len(meta.StreamGroups(p.view())) > 0 {
		return nil
	}
	if err := p.addStreamGroups(ctx); err != nil {
		return err
	}
	// Wait for the elections, or the first group with a leader would get all partitions of a super stream.
	var groups []mq.GroupID
	for _, g := range meta.StreamGroups(p.view()) {
		groups = append(groups, g.ID)
	}
	if len(p.peers.Unavailable(ctx, groups...)) == 0 {
		p.awaitSpreadLeaders(ctx)
	}
	return nil
}

// spreadWait is how long the first stream waits for the transfers that spread the leaders of new groups.
const spreadWait = 4 * time.Second

// awaitSpreadLeaders waits until no stream group's leadership is about to move. A node that opens its replicas
// late misses its turn in the first elections. A stream that is placed before that is corrected may not get, or
// not keep, the leader that its locator asks for.
func (p *Placer) awaitSpreadLeaders(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, spreadWait)
	defer cancel()
	retry := time.NewTicker(peer.CallRetryMin)
	defer retry.Stop()
	for ctx.Err() == nil && !p.hasSpreadLeaders() {
		select {
		case <-retry.C:
		case <-ctx.Done():
		}
	}
}

// hasSpreadLeaders reports whether each stream group has a leader, which leads at most one group more than any
// available replica.
func (p *Placer) hasSpreadLeaders() bool {
	v, connected := p.view(), append(p.peers.Peers(), p.peers.Self())
	leaders, ledCount := map[mq.GroupID]mq.NodeID{}, map[mq.NodeID]int{}
	for _, g := range meta.StreamGroups(v) {
		leader, ok := p.peers.ActiveLeader(g.ID)
		if !ok {
			return false
		}
		leaders[g.ID] = leader.Node
		ledCount[leader.Node]++
	}
	for id, leader := range leaders {
		for _, node := range v.Group(id).Replicas {
			if ledCount[leader]-ledCount[node] > 1 && slices.Contains(connected, node) && !v.InMaintenance(node) {
				return false
			}
		}
	}
	return true
}

const (
	// groupWait is how long a declaration waits for any group to confirm its majority.
	groupWait = 10 * time.Second
	// verifyStagger is how long a group may take to confirm its majority before the next one is asked too.
	verifyStagger = 500 * time.Millisecond
)

// GroupFor picks the group of a new durable queue or stream. The group has just confirmed its majority, because
// its leader takes a while to notice that other replicas have failed. If none does, a group whose nodes are
// running is chosen, since it is only slow or still starting.
func (p *Placer) GroupFor(ctx context.Context, args mq.Table) (mq.GroupID, error) {
	waitCtx, cancel := context.WithTimeout(ctx, groupWait)
	defer cancel()
	retry := time.NewTicker(peer.CallRetryMin)
	defer retry.Stop()
	for {
		candidates := p.candidates(args)
		if g, ok := firstConfirmed(waitCtx, candidates, p.peers.Verify); ok {
			return g, nil
		}
		select {
		case <-retry.C:
		case <-waitCtx.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				return 0, ctx.Err()
			}
			if i := slices.IndexFunc(candidates, p.hasConnectedMajority); i >= 0 {
				return candidates[i], nil
			}
			e := mq.Errorf(mq.InternalError, "nothing was declared, because no Raft group for it has a majority of its replicas: start the stopped nodes")
			e.ChannelOnly = true
			return 0, e
		}
	}
}

// candidates returns the groups for a declaration in round-robin order. Those that this node leads come first,
// so that a client's messages do not cross the network twice, except with x-queue-leader-locator=balanced.
// Those without a leader come last.
func (p *Placer) candidates(args mq.Table) (ordered []mq.GroupID) {
	groups, counter := meta.QueueGroups(p.view()), &p.queueCounter
	if meta.DeclaresStream(args) {
		groups, counter = meta.StreamGroups(p.view()), &p.streamCounter
	}
	locator, _ := args.String("x-queue-leader-locator")
	var preferred, others, leaderless []mq.GroupID
	for _, g := range groups {
		switch leader, ok := p.peers.ActiveLeader(g.ID); {
		case !ok:
			leaderless = append(leaderless, g.ID)
		case locator == "balanced" || leader.Node == p.peers.Self():
			preferred = append(preferred, g.ID)
		default:
			others = append(others, g.ID)
		}
	}
	turn := counter.Add(1)
	for _, ids := range [][]mq.GroupID{preferred, others, leaderless} {
		if len(ids) > 0 {
			first := turn % uint32(len(ids))
			ordered = append(append(ordered, ids[first:]...), ids[:first]...)
		}
	}
	return ordered
}

// firstConfirmed returns the first group for which verify succeeds. It asks the next group when one has failed,
// or is slow.
func firstConfirmed(ctx context.Context, groups []mq.GroupID, verify func(context.Context, mq.GroupID) bool) (_ mq.GroupID, ok bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		group mq.GroupID
		ok    bool
	}
	results := make(chan result, len(groups))
	stagger := time.NewTicker(verifyStagger)
	defer stagger.Stop()
	for asked, failed := 0, 0; failed < len(groups); {
		if asked < len(groups) {
			g := groups[asked]
			go func() { results <- result{g, verify(ctx, g)} }() // ends with ctx
			asked++
		}
		select {
		case r := <-results:
			if r.ok {
				return r.group, true
			}
			failed++
		case <-stagger.C:
		}
	}
	return 0, false
}

func (p *Placer) hasConnectedMajority(id mq.GroupID) bool {
	replicas, connected := p.view().Group(id).Replicas, 0
	for _, node := range append(p.peers.Peers(), p.peers.Self()) {
		if slices.Contains(replicas, node) {
			connected++
		}
	}
	return connected > len(replicas)/2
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
