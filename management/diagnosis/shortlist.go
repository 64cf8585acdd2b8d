package diagnosis

import (
	"cmp"
	"context"
	"sync"
	"time"

	"warren/broker/route/address"
	"warren/fsm/meta"
	"warren/internal/sortby"
	"warren/management/role"
	"warren/mq"
)

const (
	// chosenMax is how many queues of each ranking a request examines.
	chosenMax = 100
	// A shortlist is reused for shortlistTTL, plus ttlPerQueue for each queue of the cluster, up to ttlMax.
	// The cost of building one grows with the number of queues, so this keeps the CPU load about constant.
	shortlistTTL = 2 * time.Second
	ttlPerQueue  = 500 * time.Microsecond
	ttlMax       = time.Minute
	// overdueMax is how long an expired shortlist is used while its successor is not ready.
	overdueMax = 15 * time.Second
)

// shortlist ranks the queues of the whole cluster. It only selects the queues that a request examines. Their
// statistics are read on each request, so an outdated shortlist can delay a finding, but cannot keep a
// resolved finding visible. A shortlist is immutable.
type shortlist struct {
	rankings    [3][]*meta.Queue // sorted by depth, by growth and by rate, the highest first
	deadLetters map[mq.QueueID]bool
	expires     time.Time
}

func (d *Doctor) newShortlist(v *meta.View) *shortlist {
	l := &shortlist{deadLetters: address.DeadLetterTargets(v, v.AllQueues())}
	var wg sync.WaitGroup
	for i, column := range [len(l.rankings)]string{"messages", "backlog_rate", "message_stats.publish_details.rate"} {
		wg.Go(func() { l.rankings[i] = ranking(v, d.History.Rank(context.Background(), column)) }) // Rank has a timeout
	}
	wg.Wait()
	l.expires = time.Now().Add(min(shortlistTTL+time.Duration(v.QueueCount())*ttlPerQueue, ttlMax))
	return l
}

// ranking returns the clients' queues whose value is positive, the highest first.
func ranking(v *meta.View, values map[mq.QueueID]float64) []*meta.Queue {
	type entry struct {
		queue *meta.Queue
		value float64
	}
	var all []entry
	for id, value := range values {
		if q := v.QueueByID(id); q != nil && q.Role == meta.ClientQueue && value > 0 {
			all = append(all, entry{q, value})
		}
	}
	sortby.Func(all, func(a, b entry) int {
		return cmp.Or(cmp.Compare(b.value, a.value), cmp.Compare(a.queue.ID, b.queue.ID))
	})
	queues := make([]*meta.Queue, len(all))
	for i, e := range all {
		queues[i] = e.queue
	}
	return queues
}

// choose returns the first queues of each ranking that are in vhosts and visible to the operator.
func (l *shortlist) choose(v role.View, vhosts []string) (chosen []*meta.Queue) {
	wanted, taken := map[string]bool{}, map[mq.QueueID]bool{}
	for _, vhost := range vhosts {
		wanted[vhost] = true
	}
	for _, ranked := range l.rankings {
		remaining := chosenMax
		for _, old := range ranked {
			if remaining == 0 {
				break
			}
			if !wanted[old.VHost] || taken[old.ID] {
				continue
			}
			if q := v.Queue(old.VHost, old.Name); q != nil && q.ID == old.ID {
				chosen, taken[q.ID] = append(chosen, q), true
				remaining--
			}
		}
	}
	return chosen
}

// shortlistCache shares one shortlist among requests. The zero value is ready for use.
type shortlistCache struct {
	mu       sync.Mutex
	latest   *shortlist
	building chan struct{} // closed when the next one is ready; nil if no build is running
}

// get returns a recent shortlist, or nil if none is ready within shortlistWait. The build outlives a request
// that gives up, so that a later request gets the result.
func (s *shortlistCache) get(ctx context.Context, build func() *shortlist) *shortlist {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.latest != nil && time.Now().Before(s.latest.expires) {
		return s.latest
	}
	if s.building == nil {
		s.building = make(chan struct{})
		go func() {
			l := build()
			s.mu.Lock()
			defer s.mu.Unlock()
			close(s.building)
			s.latest, s.building = l, nil
		}()
	}
	ready := s.building
	s.mu.Unlock()
	select {
	case <-ready:
	case <-ctx.Done():
	case <-time.After(shortlistWait):
	}
	s.mu.Lock()
	if s.latest == nil || time.Since(s.latest.expires) > overdueMax {
		return nil
	}
	return s.latest
}
