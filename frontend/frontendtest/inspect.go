package frontendtest

import (
	"context"

	"warren/mq"
)

func (s *session) InspectQueue(_ context.Context, name string) (mq.QueueDetails, error) {
	s.broker.mu.Lock()
	defer s.broker.mu.Unlock()
	q, err := s.broker.findQueue(name)
	if err != nil {
		return mq.QueueDetails{}, err
	}
	return mq.QueueDetails{
		Name: name, VHost: "/", Type: "classic", Exclusive: q.owner != nil,
		Messages: uint64(len(q.ready)), Consumers: uint32(len(q.consumers)),
	}, nil
}

// ListBindings returns bindings without arguments, because the Broker keeps none.
func (s *session) ListBindings(_ context.Context, like mq.Binding) (found []mq.Binding, _ error) {
	s.broker.mu.Lock()
	defer s.broker.mu.Unlock()
	if x := s.broker.exchanges[like.Source]; x != nil && !like.ToExchange {
		for _, b := range x.bindings {
			if b == (binding{like.Destination, like.Key}) {
				found = append(found, mq.Binding{Source: like.Source, Destination: b.queue, Key: b.key})
			}
		}
	}
	return found, nil
}

func (s *session) CheckTarget(ctx context.Context, exchange string) error {
	return s.Check(ctx, &mq.Publish{Content: mq.NewContent(exchange, "", nil, 0)})
}

func (s *session) WatchQueue(_ context.Context, name string, deleted func()) (stop func(), _ error) {
	s.broker.mu.Lock()
	defer s.broker.mu.Unlock()
	q, err := s.broker.findQueue(name)
	if err != nil {
		return nil, err
	}
	if q.watches == nil {
		q.watches = map[*func()]struct{}{}
	}
	q.watches[&deleted] = struct{}{}
	return func() {
		s.broker.mu.Lock()
		defer s.broker.mu.Unlock()
		delete(q.watches, &deleted)
	}, nil
}
