package streams

import (
	"cmp"
	"context"
	"slices"

	"warren/frontend"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/node/peers"
)

// Clients implements api.Streams.
func (r *Reporter) Clients(ctx context.Context, vhost, stream string) []api.StreamClient {
	f := peers.Filter{VHost: vhost, Queue: stream}
	callCtx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	all := r.localClients(f)
	peers.CallAll(r.Peers, func(peer string) ([]api.StreamClient, error) {
		return listClients.Fetch(callCtx, r.Peers, peer, f)
	}, func(_ string, remote []api.StreamClient, _ error) { all = append(all, remote...) })
	slices.SortStableFunc(all, func(a, b api.StreamClient) int {
		return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Stream, b.Stream), cmp.Compare(a.Node, b.Node))
	})
	r.addLags(ctx, all)
	return all
}

// addLags sets the lag of each reader. The stream ends are fetched after the readers' positions, so that no
// lag is understated.
func (r *Reporter) addLags(ctx context.Context, all []api.StreamClient) {
	v, readerStreams := r.Broker.View(), make([]*meta.Queue, len(all))
	for i := range all {
		if c := &all[i]; !c.Publisher && c.Active() {
			readerStreams[i] = v.Queue(c.VHost, c.Stream)
		}
	}
	shares := api.SharesOfStreams(ctx, r, slices.Compact(slices.DeleteFunc(slices.Clone(readerStreams), func(q *meta.Queue) bool { return q == nil })))
	for i, q := range readerStreams {
		if q == nil {
			continue
		}
		if stats := shares[q.ID].Stats(); stats != nil {
			all[i].Lag = new(api.StreamLag(stats, all[i].Next))
		}
	}
}

// localClients returns the stream protocol's clients on this node, and then the readers of other protocols.
func (r *Reporter) localClients(f peers.Filter) (all []api.StreamClient) {
	for _, c := range r.Frontend.StreamClients() {
		all = append(all, api.StreamClient{
			VHost: c.VHost, Stream: c.Stream, Node: r.Name, Connection: c.Connection, Protocol: api.StreamProtocol, User: c.User,
			Publisher: c.Publisher, Name: c.Reference, Status: c.Status, Next: c.Offset, ID: c.ID,
			Published: c.Published, Confirmed: c.Confirmed, Errored: c.Errored, Consumed: c.Consumed, Credits: c.Credits, Properties: c.Properties,
		})
	}
	if readers := r.Broker.Streams.Readers(); len(readers) > 0 {
		v, connections := r.Broker.View(), map[uint64]*frontend.ConnectionInfo{}
		for _, c := range r.Frontend.Connections() {
			connections[c.SessionID] = &c
		}
		for _, reader := range readers {
			if q, c := v.QueueByID(reader.Queue), connections[reader.Conn]; q != nil && c != nil && c.Protocol != api.StreamProtocol {
				all = append(all, api.StreamClient{
					VHost: q.VHost, Stream: q.Name, Node: r.Name, Connection: c.Name, Protocol: c.Protocol, User: c.User,
					Name: reader.Name, Status: "up", Next: reader.Offset,
				})
			}
		}
	}
	return slices.DeleteFunc(all, func(c api.StreamClient) bool {
		return f.VHost != "" && c.VHost != f.VHost || f.Queue != "" && c.Stream != f.Queue
	})
}
