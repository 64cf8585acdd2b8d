package diagnosis

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"warren/broker/route/address"
	"warren/fsm/meta"
	"warren/management/role"
	"warren/mq"
)

const (
	// queuesPerRankingMax is how many queues of each ranking a request examines.
	queuesPerRankingMax = 100
	// A shortlist is reused for shortlistTTL, plus ttlPerQueue for each queue of the cluster, up to ttlMax.
	// The cost of building one grows with the number of queues, so this keeps the CPU load about constant.
	shortlistTTL = 2 * time.Second
	ttlPerQueue  = 500 * time.Microsecond
	ttlMax       = time.Minute
	// expiredUseMax is how long an expired shortlist is used while its successor is not ready.
	expiredUseMax = 15 * time.Second
)

// shortlist ranks the queues of the whole cluster. It only selects the queues that a request examines. Their
// statistics are read on each request, so an outdated shortlist can delay a finding, but cannot keep a
// resolved finding visible. A shortlist is immutable.
type shortlist struct {
	rankings          [5][]*meta.Queue // sorted by depth, growth, rate, rate of redeliveries and age, the highest first
	deserted          []*meta.Queue    // see findDeserted
	deadLetterTargets map[mq.QueueID]bool
	sizeRequests      []*meta.Queue // the durable queues that ask for several replicas
	paused            []*meta.Queue
	misdeclared       misdeclared
	expiresAt         time.Time
}

func (d *Doctor) newShortlist(v *meta.View) *shortlist {
	l := &shortlist{deadLetterTargets: address.DeadLetterTargets(v, v.AllQueues())}
	var wg sync.WaitGroup
	for i, column := range [len(l.rankings)]string{"messages", "backlog_rate", "message_stats.publish_details.rate", "message_stats.redeliver_details.rate", "oldest_message_age"} {
		wg.Go(func() { l.rankings[i] = rankQueues(v, d.History.Rank(context.Background(), column)) }) // Rank has a timeout
	}
	for q := range v.AllQueues() {
		if q.IsPaused() {
			l.paused = append(l.paused, q)
		}
		if _, transient := q.Group.Local(); !transient && q.Role == meta.ClientQueue && requestedReplicas(q) > 1 {
			l.sizeRequests = append(l.sizeRequests, q)
		}
	}
	l.misdeclared = findMisdeclared(v)
	wg.Wait()
	l.deserted = d.findDeserted(v, l.rankings[0])
	l.expiresAt = time.Now().Add(min(shortlistTTL+time.Duration(v.QueueCount())*ttlPerQueue, ttlMax))
	return l
}

// requestedReplicas returns the number of replicas that a queue's arguments or policies ask for, or 0.
func requestedReplicas(q *meta.Queue) (replicas int64) {
	keys := []string{"x-quorum-initial-group-size", "x-quorum-target-group-size", "x-target-group-size"}
	if q.IsStream() {
		keys = []string{"x-initial-cluster-size"}
	}
	args := q.EffectiveArgs()
	for _, key := range keys {
		n, _ := args.Int(key)
		replicas = max(replicas, n)
	}
	return replicas
}

// selectSizeRequests returns the requests of the queues that are in vhosts and visible to the operator.
func (l *shortlist) selectSizeRequests(v role.View, vhosts []string) (requests []SizeRequest) {
	inScope := setOf(vhosts)
	for _, candidate := range l.sizeRequests {
		if q := v.Queue(candidate.VHost, candidate.Name); q != nil && inScope[q.VHost] {
			requests = append(requests, SizeRequest{Name{q.VHost, q.Name}, uint64(q.Group), requestedReplicas(q)})
		}
	}
	return requests
}

func setOf(names []string) map[string]bool {
	set := map[string]bool{}
	for _, name := range names {
		set[name] = true
	}
	return set
}

// rankQueues returns the clients' queues whose value is positive, the highest first.
func rankQueues(v *meta.View, values map[mq.QueueID]float64) []*meta.Queue {
	type entry struct {
		queue *meta.Queue
		value float64
	}
	var entries []entry
	for id, value := range values {
		if q := v.QueueByID(id); q != nil && q.Role == meta.ClientQueue && value > 0 {
			entries = append(entries, entry{q, value})
		}
	}
	slices.SortFunc(entries, func(a, b entry) int {
		return cmp.Or(cmp.Compare(b.value, a.value), cmp.Compare(a.queue.ID, b.queue.ID))
	})
	queues := make([]*meta.Queue, len(entries))
	for i, e := range entries {
		queues[i] = e.queue
	}
	return queues
}

// selectQueues returns the deserted queues and the first of each ranking, as far as they are in vhosts and visible to the operator.
func (l *shortlist) selectQueues(v role.View, vhosts []string) (selected []*meta.Queue) {
	inScope, seen := setOf(vhosts), map[mq.QueueID]bool{}
	add := func(candidates []*meta.Queue, remaining int) {
		for _, candidate := range candidates {
			if remaining == 0 {
				break
			}
			if !inScope[candidate.VHost] || seen[candidate.ID] {
				continue
			}
			if q := v.Queue(candidate.VHost, candidate.Name); q != nil && q.ID == candidate.ID {
				selected, seen[q.ID] = append(selected, q), true
				remaining--
			}
		}
	}

	add(l.deserted, len(l.deserted))
	for _, ranking := range l.rankings {
		add(ranking, queuesPerRankingMax)
	}
	return selected
}

// shortlistCache shares one shortlist among requests. The zero value is ready for use.
type shortlistCache struct {
	mu        sync.Mutex
	cached    *shortlist
	buildDone chan struct{} // closed when the next one is ready; nil if no build is running
}

// get returns a recent shortlist, or nil if none is ready within shortlistWait. The build outlives a request
// that gives up, so that a later request gets the result.
func (s *shortlistCache) get(ctx context.Context, build func() *shortlist) *shortlist {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cached != nil && time.Now().Before(s.cached.expiresAt) {
		return s.cached
	}
	if s.buildDone == nil {
		s.buildDone = make(chan struct{})
		go func() {
			l := build()
			s.mu.Lock()
			defer s.mu.Unlock()
			close(s.buildDone)
			s.cached, s.buildDone = l, nil
		}()
	}
	buildDone := s.buildDone
	s.mu.Unlock()
	select {
	case <-buildDone:
	case <-ctx.Done():
	case <-time.After(shortlistWait):
	}
	s.mu.Lock()
	if s.cached == nil || time.Since(s.cached.expiresAt) > expiredUseMax {
		return nil
	}
	return s.cached
}
