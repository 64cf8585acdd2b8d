package groups

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"warren/cluster/placement"
	"warren/fsm/meta"
	"warren/mq"
)

// relocateTimeout is how long a queue may take to go to another group: it may have many messages.
const relocateTimeout = time.Hour

// Waits before another queue goes after one that did not: the first, and the longest.
const (
	spreadWaitMin = 5 * time.Second
	spreadWaitMax = 10 * time.Minute
)

// Spreader moves queues between groups, on the metadata leader, until the groups have similar numbers of them.
type Spreader struct {
	host

	mu          sync.Mutex
	view        *meta.View // as of which nothing was to be done
	busy        bool       // a queue is on its way
	active      bool       // groups were far apart, and are not even yet
	lastOrder   string     // the last order to spread that is known
	checkedOnce bool
	wait        time.Duration // after the last queue that did not go
	next        time.Time     // not before
}

// NewSpreader returns the Spreader of the node that has r.
func NewSpreader(r *Replicas) *Spreader { return &Spreader{host: r.host} }

// SpreadQueues has queues go from the group that has most of them to the one that has least, if they are
// far apart or an operator wants it: a cluster that has grown has new groups, which are empty. One
// queue goes at a time, by the decision of the metadata leader, while all nodes are there.
func (s *Spreader) SpreadQueues(ctx context.Context) error {
	return s.broker.Metadata().Decide(ctx, func(c meta.Current) ([]meta.Op, error) {
		return s.spreadOne(ctx, c), nil
	})
}

// spreadOne begins the next move. If none is needed, it returns the operation that ends an operator's order.
func (s *Spreader) spreadOne(ctx context.Context, c meta.Current) []meta.Op {
	v := c.View()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.busy || s.view == v || time.Now().Before(s.next) || v.Level() < meta.LevelRegroup || !s.allNodesAvailable() {
		return nil
	}
	if order := v.SpreadOrder(); order != s.lastOrder { // an older build's order is not marked as pending
		s.active = s.active || s.checkedOnce // else it was for the metadata leader before
		s.lastOrder = order
	}
	s.checkedOnce = true
	count := countQueues(v)
	from, to, far := placement.Apart(count)
	s.active = (s.active || far || v.SpreadPending()) && count[from]-count[to] > 1
	if !s.active && v.SpreadPending() {
		return []meta.Op{meta.SpreadDone()}
	}
	if !s.active {
		s.view = v
		return nil
	}
	if q := randomQueue(v, mq.GroupID(from), count[from]); q != nil {
		s.busy = true
		go s.relocateQueue(ctx, q, mq.GroupID(to)) // ends after relocateTimeout at the latest
	}
	return nil
}

// countQueues counts the queues of each queue group, without those that exchanges keep.
func countQueues(v *meta.View) map[uint64]int {
	count := map[uint64]int{}
	for _, g := range meta.QueueGroups(v) {
		count[uint64(g.ID)] = 0
		for q := range v.QueuesOf(g.ID) {
			if q.Role == meta.ClientQueue {
				count[uint64(g.ID)]++
			}
		}
	}
	return count
}

// Emptiest is the group with the fewest queues besides one; 0 if there is no other.
func Emptiest(v *meta.View, except mq.GroupID) mq.GroupID {
	count := countQueues(v)
	delete(count, uint64(except))
	_, least, _ := placement.Apart(count)
	return mq.GroupID(least)
}

func (s *Spreader) allNodesAvailable() bool {
	for _, n := range s.nodes(s.broker.View()) {
		if !n.Alive || n.Resting {
			return false
		}
	}
	return true
}

// randomQueue is any of the n queues of a group: one that cannot go must not keep the others.
func randomQueue(v *meta.View, g mq.GroupID, n int) *meta.Queue {
	at := rand.IntN(n)
	for q := range v.QueuesOf(g) {
		if q.Role != meta.ClientQueue {
			continue
		}
		if at == 0 {
			return q
		}
		at--
	}
	return nil
}

func (s *Spreader) relocateQueue(ctx context.Context, q *meta.Queue, to mq.GroupID) {
	ctx, cancel := context.WithTimeout(ctx, relocateTimeout)
	defer cancel()
	err := s.broker.Regroup(ctx, q, to)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.busy = false; err == nil {
		s.wait = 0
		return
	}
	s.wait = min(max(2*s.wait, spreadWaitMin), spreadWaitMax) // its clients have waited for nothing
	s.next = time.Now().Add(s.wait)
	if ctx.Err() == nil {
		s.slog.Info("failed to move a queue to another Raft group; retrying later", "vhost", q.VHost, "queue", q.Name, "to", uint64(to), "retry", s.wait, "err", err)
	}
}
