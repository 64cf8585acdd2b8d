package session

import (
	"context"
	"strings"
	"sync"

	"warren/broker/session/directreply"
	"warren/broker/topology"
	"warren/fsm/meta"
	"warren/mq"
)

// InspectQueue describes a queue, or a requester of direct replies. Any permission for the name is enough.
func (s *Session) InspectQueue(ctx context.Context, name string) (mq.QueueDetails, error) {
	h := s.home
	if strings.HasPrefix(name, directreply.Prefix) {
		r, err := s.Change(ctx, mq.QueueDeclare{Name: name, Passive: true})
		return mq.QueueDetails{Name: name, VHost: s.vhost, Type: "classic", Exclusive: true, AutoDelete: true, Consumers: r.Consumers}, err
	}
	if err := s.awaitHeldPublishes(ctx); err != nil {
		return mq.QueueDetails{}, err
	}
	c, err := h.meta.Leased(ctx)
	if err != nil {
		return mq.QueueDetails{}, err
	}
	if err := s.topology.Access().Any(c, topology.QueueResource, name); err != nil {
		return mq.QueueDetails{}, err
	}
	q := c.View().Queue(s.vhost, name)
	if q == nil {
		return mq.QueueDetails{}, meta.NoQueue(s.vhost, name)
	}
	stat, err := h.Queues.Stat(ctx, q)
	if err != nil {
		return mq.QueueDetails{}, err
	}
	d := mq.QueueDetails{
		Name: q.Name, VHost: q.VHost, Type: q.Type(), Durable: q.Durable, Exclusive: q.Exclusive, AutoDelete: q.AutoDelete,
		Args: q.Args, Replicas: h.Streams.ReplicaNames(q), Messages: stat.Ready, Consumers: stat.Consumers,
	}
	if leader, known := h.peers.Leader(q.Group); known {
		if n := c.View().NodeByID(leader.Node); n != nil {
			d.Leader = n.Name
		}
	}
	if len(d.Replicas) == 0 && d.Leader != "" { // a transient queue
		d.Replicas = []string{d.Leader}
	}
	return d, nil
}

// ListBindings returns the bindings that differ from like only in their arguments.
func (s *Session) ListBindings(ctx context.Context, like mq.Binding) ([]mq.Binding, error) {
	return s.topology.ListBindings(ctx, like)
}

// CheckTarget returns an error unless the user may publish to an exchange.
func (s *Session) CheckTarget(ctx context.Context, exchange string) error {
	c, err := s.home.meta.Leased(ctx)
	if err == nil {
		_, err = s.checkExchange(ctx, c.View(), exchange)
	}
	return err
}

// WatchQueue calls deleted once when a queue is deleted, unless stop was called before. A reply-to name counts
// as a queue that is never deleted, because replies to a requester that has left are dropped without an error.
func (s *Session) WatchQueue(ctx context.Context, name string, deleted func()) (stop func(), err error) {
	h := s.home
	if strings.HasPrefix(name, directreply.Prefix) && h.Replies.Routable(name) {
		return func() {}, nil
	}
	c, err := h.meta.Leased(ctx)
	if err != nil {
		return nil, err
	}
	q := c.View().Queue(s.vhost, name)
	if q == nil {
		return nil, meta.NoQueue(s.vhost, name)
	}
	stop = h.watches.add(q.ID, deleted)
	if h.meta.View().QueueByID(q.ID) == nil { // the View changes before the watches are notified
		stop()
		return nil, meta.NoQueue(s.vhost, name)
	}
	return stop, nil
}

// queueWatches holds the callbacks of WatchQueue. The zero value is ready for use.
type queueWatches struct {
	mu      sync.Mutex
	byQueue map[mq.QueueID]map[*func()]struct{}
}

func (w *queueWatches) add(id mq.QueueID, deleted func()) (remove func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byQueue == nil {
		w.byQueue = map[mq.QueueID]map[*func()]struct{}{}
	}
	if w.byQueue[id] == nil {
		w.byQueue[id] = map[*func()]struct{}{}
	}
	w.byQueue[id][&deleted] = struct{}{}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if delete(w.byQueue[id], &deleted); len(w.byQueue[id]) == 0 {
			delete(w.byQueue, id)
		}
	}
}

// notify calls and removes the callbacks of a deleted queue.
func (w *queueWatches) notify(id mq.QueueID) {
	w.mu.Lock()
	callbacks := w.byQueue[id]
	delete(w.byQueue, id)
	w.mu.Unlock()
	for deleted := range callbacks {
		(*deleted)()
	}
}
