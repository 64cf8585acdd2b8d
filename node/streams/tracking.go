package streams

import (
	"cmp"
	"context"
	"slices"

	"warren/broker/stream/streamclient"
	"warren/fsm/meta"
	"warren/fsm/stream"
	"warren/management/api"
	"warren/mq"
	"warren/node/peers"
)

// Tracking implements api.Streams. It returns a stream's stored consumer offsets and publishing IDs.
func (r *Reporter) Tracking(ctx context.Context, q *meta.Queue) ([]api.StreamTracking, error) {
	if err := r.Broker.CheckResponds(ctx, q); err != nil {
		return nil, err
	}
	// Stats waits until the offsets that this node has submitted are stored.
	s := r.Broker.Streams.Open(q)
	defer s.Close()
	if _, err := s.Stats(ctx); err != nil {
		return nil, err
	}
	leader, _, ok := r.Broker.Leader(q.Group)
	switch {
	case !ok:
		return nil, mq.Errorf(mq.InternalError, "the stream has no leader; try again")
	case leader == r.ID:
		return r.localTracking(q), nil
	}
	return listTracking.Fetch(ctx, r.Peers, string(leader), peers.Filter{VHost: q.VHost, Queue: q.Name})
}

func (r *Reporter) localTracking(q *meta.Queue) (all []api.StreamTracking) {
	if q == nil || !q.IsStream() {
		return nil
	}
	shard := r.Broker.Shard(q.Group)
	if shard == nil {
		return nil
	}
	shard.Streams().Inspect(q.ID, func(st *stream.Stream) {
		if st == nil {
			return
		}
		for name, offset := range st.Offsets() {
			all = append(all, api.StreamTracking{Kind: api.TrackedOffset, Name: name, Value: offset})
		}
		for reference, id := range st.Sequences() {
			all = append(all, api.StreamTracking{Kind: api.TrackedWriter, Name: reference, Value: id})
		}
	})
	slices.SortFunc(all, func(a, b api.StreamTracking) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
	})
	return all
}

// ResetOffset implements api.Streams.
func (r *Reporter) ResetOffset(ctx context.Context, q *meta.Queue, name string) (bool, error) {
	s := r.Broker.Streams.OpenFor(q, streamclient.User{})
	defer s.Close()
	if _, known, err := s.StoredOffset(ctx, name); err != nil || !known {
		return false, err
	}
	if err := s.ResetOffset(ctx, name); err != nil {
		return false, err
	}
	offset, _, err := s.StoredOffset(ctx, name) // waits for the commit
	if err == nil && offset != 0 {
		err = api.Refused(api.ExitUnavailable, "the offset is %d again. Stop the consumers that store it, and repeat the command", offset)
	}
	return true, err
}
