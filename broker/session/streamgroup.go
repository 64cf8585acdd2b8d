package session

import (
	"context"
	"math"

	"warren/broker/stream/streamactive"
	"warren/fsm/meta"
	"warren/mq"
)

// JoinStreamGroup makes a consumer a member of a group of single active consumers.
func (s *Session) JoinStreamGroup(ctx context.Context, spec mq.StreamGroupSpec) (mq.StreamMember, error) {
	q, err := s.topology.Readable(ctx, spec.Stream)
	if err != nil {
		return nil, err
	}
	if !q.Group.Streams() {
		return nil, meta.NoQueue(s.vhost, spec.Stream)
	}
	c := streamactive.Consumer{
		Stream: q.ID, Name: spec.Name, Partition: streamactive.NoPartition, Connection: spec.Connection, Subscription: spec.Subscription,
	}
	if index, ok := s.topology.PartitionIndex(spec.SuperStream, q); ok {
		c.Partition = index
	}
	return s.home.StreamGroups.Join(ctx, q.Group, c)
}

// Partitions returns the streams of a super stream, in order.
func (s *Session) Partitions(ctx context.Context, superStream string) ([]string, error) {
	return s.topology.Partitions(ctx, superStream)
}

// RouteToStreams returns the streams that a routing key reaches from a super stream.
func (s *Session) RouteToStreams(ctx context.Context, superStream, key string) (names []string, err error) {
	v, x, err := s.topology.SuperStream(ctx, superStream, true)
	if err != nil || len(key) > math.MaxUint8 { // no binding has a longer key
		return nil, err
	}
	noProperties := []byte{0, 0}
	routed, _, err := s.home.router.Route(v, x, mq.NewContent(x.Name, key, noProperties, 0), [][]byte{[]byte(key)})
	for _, target := range routed.Targets {
		for _, id := range target.Queues {
			if q := v.QueueByID(id); q != nil && q.Group.Streams() {
				names = append(names, q.Name)
			}
		}
	}
	return names, err
}
