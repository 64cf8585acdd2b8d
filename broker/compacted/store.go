package compacted

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"warren/broker/metadata"
	"warren/broker/outbox"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

// Name identifies a compacted queue.
type Name struct{ VHost, Queue string }

// NameOf returns the name of a compacted queue.
func NameOf(q *meta.Queue) Name { return Name{q.VHost, q.Name} }

// Lead describes a compacted queue that this node leads.
type Lead struct {
	Name
	Term         uint64
	NextDueMs    int64 // the earliest Entry.DueMs, or 0
	Count, Bytes uint64
}

// Options are the dependencies of a Store.
type Options struct {
	Peers    *peer.Peers
	Meta     *metadata.Replica
	Outboxes *outbox.Set
	Log      *slog.Logger
	// Place picks an available group for a new queue.
	Place func(context.Context, mq.Table) (mq.GroupID, error)
	// AwaitAlarms waits until no resource alarm blocks messages for a group.
	AwaitAlarms func(context.Context, mq.GroupID) error
	// LeadOf describes a queue if this node leads it.
	LeadOf func(*meta.Queue) (Lead, bool)
}

// Store reads and writes the compacted queues of all vhosts. It is safe for concurrent use.
type Store struct {
	options      Options
	visibleIndex atomic.Uint64 // all nodes have applied the metadata up to this index
	declaring    chan struct{} // a semaphore, so that a crowd of first writers declares a queue once
	ctx          context.Context
	stop         context.CancelFunc
	tasksDone    sync.WaitGroup

	mu        sync.Mutex
	tasks     map[task]bool
	readSlots map[mq.GroupID]chan struct{}
}

type task struct {
	Name
	purpose string
}

// New returns a Store, which the caller must close.
func New(o Options) *Store {
	s := &Store{options: o, declaring: make(chan struct{}, 1), tasks: map[task]bool{}, readSlots: map[mq.GroupID]chan struct{}{}}
	s.ctx, s.stop = context.WithCancel(context.Background())
	return s
}

// Close ends the background tasks, and waits for them.
func (s *Store) Close() {
	s.mu.Lock()
	s.stop()
	s.mu.Unlock()
	s.tasksDone.Wait()
}

// StartTask runs f in the background, unless a task with that purpose is running for the queue.
func (s *Store) StartTask(name Name, purpose string, f func(context.Context) error) {
	t := task{name, purpose}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tasks[t] || s.ctx.Err() != nil {
		return
	}
	s.tasks[t] = true
	s.tasksDone.Go(func() {
		if err := f(s.ctx); err != nil && s.ctx.Err() == nil {
			s.options.Log.Debug("a task of a compacted queue failed, and will be repeated", "vhost", name.VHost, "queue", name.Queue, "task", purpose, "err", err)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.tasks, t)
	})
}

// Led returns the queues that this node leads.
func (s *Store) Led() (all []Lead) {
	for q := range s.options.Meta.View().CompactedQueues() {
		if lead, ok := s.options.LeadOf(q); ok {
			all = append(all, lead)
		}
	}
	return all
}

// findQueue returns a queue, or nil if no write to it can have been applied.
func (s *Store) findQueue(ctx context.Context, name Name) (*meta.Queue, error) {
	if q := s.options.Meta.View().CompactedQueue(name.VHost, name.Queue); q != nil {
		return q, nil
	}
	current, err := s.options.Meta.Leased(ctx)
	if err != nil {
		return nil, s.options.Peers.ClientError(ctx, mq.MetadataGroup, err)
	}
	return current.View().CompactedQueue(name.VHost, name.Queue), nil
}

// openQueue returns a queue that all nodes know, and declares it if necessary. Until then, another node's findQueue
// could miss a write.
func (s *Store) openQueue(ctx context.Context, name Name) (*meta.Queue, error) {
	q := s.options.Meta.View().CompactedQueue(name.VHost, name.Queue)
	if q != nil && meta.DeclaredAt(q.ID) <= s.visibleIndex.Load() {
		return q, nil
	}
	ctx, cancel := context.WithTimeout(ctx, peer.ResponseTimeout)
	defer cancel()
	select {
	case s.declaring <- struct{}{}:
		defer func() { <-s.declaring }()
	case <-ctx.Done():
		return nil, s.options.Peers.ClientError(ctx, mq.MetadataGroup, ctx.Err())
	}
	q, err := s.declareQueue(ctx, name)
	if err == nil && meta.DeclaredAt(q.ID) > s.visibleIndex.Load() {
		if err = s.options.Meta.AwaitVisible(ctx, meta.DeclaredAt(q.ID)); err == nil {
			s.visibleIndex.Store(meta.DeclaredAt(q.ID))
		}
	}
	return q, s.options.Peers.ClientError(ctx, mq.MetadataGroup, err)
}

func (s *Store) declareQueue(ctx context.Context, name Name) (*meta.Queue, error) {
	v := s.options.Meta.View()
	if q := v.CompactedQueue(name.VHost, name.Queue); q != nil {
		return q, nil
	}
	g, err := s.options.Place(ctx, mq.Table{{Key: "x-queue-leader-locator", Value: "balanced"}})
	if err != nil {
		return nil, err
	}
	results, err := s.options.Meta.Propose(ctx, meta.CompactedQueueDeclare{VHost: name.VHost, Name: name.Queue, Group: g})
	if err != nil {
		return nil, err
	}
	if q := s.options.Meta.View().CompactedQueue(name.VHost, name.Queue); q != nil {
		return q, nil
	}
	return nil, cmp.Or[error](results[0].Error(), meta.NoVHost(name.VHost))
}
