// Package streams reports on the cluster's streams for operators: their replicas, clients, stored offsets
// and messages. It does not know HTTP or permissions.
package streams

import (
	"cmp"
	"context"
	"slices"
	"time"

	"warren/broker"
	"warren/cluster/rpc"
	"warren/frontend"
	"warren/fsm/meta"
	"warren/internal/remote"
	"warren/management/api"
	"warren/mq"
	"warren/node/peers"
)

var (
	sharesCall   = remote.JSON[[]mq.QueueID, []api.StreamShare](peers.StreamShares)
	listClients  = peers.List[api.StreamClient](peers.StreamClients)
	listTracking = peers.List[api.StreamTracking](peers.StreamTracking)
)

const (
	// peerTimeout is how long other nodes may take to respond. Slower nodes are omitted.
	peerTimeout = 2 * time.Second
	// streamsPerRequest keeps a response below peers.PageBytesMax.
	streamsPerRequest = 2000
)

// Reporter implements api.Streams.
type Reporter struct {
	ID              mq.NodeID // of this node
	Name            string
	Broker          *broker.Broker
	Frontend        *frontend.Server
	Peers           peers.Network
	MaxMessageBytes func() int
}

// HandlePeers registers the handlers for other nodes' requests.
func (r *Reporter) HandlePeers() {
	sharesCall.Handle(r.Peers, func(_ context.Context, _ string, ids []mq.QueueID) ([]api.StreamShare, error) {
		return r.LocalShares(ids), nil
	})
	listClients.Handle(r.Peers, func(_ context.Context, f peers.Filter) []api.StreamClient { return r.localClients(f) })
	listTracking.Handle(r.Peers, func(_ context.Context, f peers.Filter) []api.StreamTracking {
		return r.localTracking(r.Broker.View().Queue(f.VHost, f.Queue))
	})
}

// Shares implements api.Streams. For each stream it returns the replica and reader state of each node.
func (r *Reporter) Shares(ctx context.Context, streams []*meta.Queue) map[mq.QueueID]api.StreamShares {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	ids := make([]mq.QueueID, len(streams))
	for i, q := range streams {
		ids[i] = q.ID
	}
	all := r.LocalShares(ids)
	peers.CallAll(r.Peers, func(peer string) (remote []api.StreamShare, err error) {
		for batch := range slices.Chunk(ids, streamsPerRequest) {
			more, err := sharesCall.Send(ctx, rpc.To(r.Peers, peer), batch)
			if err != nil {
				return remote, err
			}
			remote = append(remote, more...)
		}
		return remote, nil
	}, func(_ string, remote []api.StreamShare, _ error) { all = append(all, remote...) })
	slices.SortFunc(all, func(a, b api.StreamShare) int { return cmp.Compare(a.Node, b.Node) })
	byStream := map[mq.QueueID]api.StreamShares{}
	for _, s := range all {
		byStream[s.ID] = append(byStream[s.ID], s)
	}
	return byStream
}

// LocalShares returns this node's state for each of the given streams that has a replica or a reader here.
func (r *Reporter) LocalShares(ids []mq.QueueID) (all []api.StreamShare) {
	v, shares := r.Broker.View(), map[mq.QueueID]api.StreamShare{}
	for _, c := range r.localClients(peers.Filter{}) {
		q := v.Queue(c.VHost, c.Stream)
		if q == nil || c.Publisher {
			continue
		}
		s := shares[q.ID]
		s.Readers++
		if c.Active() && (s.Slowest == nil || c.Next < *s.Slowest) {
			s.Slowest = new(c.Next)
		}
		shares[q.ID] = s
	}
	for _, id := range ids {
		q, s := v.QueueByID(id), shares[id]
		if q == nil || !q.IsStream() {
			continue
		}
		if shard := r.Broker.Shard(q.Group); shard != nil {
			_, s.Leads = shard.Leading()
			s.Replica, s.AtMs = new(shard.Streams().Stats(id)), r.Broker.Metadata().NowMs()
		}
		if s.Replica != nil || s.Readers > 0 {
			s.ID, s.Node = id, r.Name
			all = append(all, s)
		}
	}
	return all
}
