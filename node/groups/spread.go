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

// relocateTimeout limits the move of a queue to another group. The queue may have many messages.
const relocateTimeout = time.Hour

// Bounds of the backoff after a queue fails to move.
const (
	spreadWaitMin = 5 * time.Second
	spreadWaitMax = 10 * time.Minute
)

// Spreader moves queues between groups, on the metadata leader, until the groups have similar numbers of them.
type Spreader struct {
	host

	mu             sync.Mutex
	balancedView   *meta.View // the last View in which there was nothing to do
	moveInProgress bool
	rebalancing    bool   // an imbalance was found and is not resolved yet
	lastRequest    string // the latest known operator request to spread queues
	checkedOnce    bool
	backoff        time.Duration // after the last failed move
	nextMoveAt     time.Time     // earliest time of the next move
}

// NewSpreader returns a Spreader for the node that owns r.
func NewSpreader(r *Replicas) *Spreader { return &Spreader{host: r.host} }

// SpreadQueues moves queues from the fullest group to the emptiest if the imbalance is large or an operator
// requests it. A cluster that has grown has new, empty groups. The metadata leader moves one queue at a time,
// and only while all nodes are available.
func (s *Spreader) SpreadQueues(ctx context.Context) error {
	return s.broker.Metadata().Decide(ctx, func(c meta.Current) ([]meta.Op, error) {
		return s.startNextMove(ctx, c), nil
	})
}

// startNextMove starts the next move. If none is needed, it returns the operation that marks an operator's
// rebalance request as done.
func (s *Spreader) startNextMove(ctx context.Context, c meta.Current) []meta.Op {
	v := c.View()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.moveInProgress || s.balancedView == v || time.Now().Before(s.nextMoveAt) || v.Level() < meta.LevelRelocation || !s.allNodesAvailable() {
		return nil
	}
	if requestID := v.SpreadRequestID(); requestID != s.lastRequest { // older builds do not mark their request as pending
		s.rebalancing = s.rebalancing || s.checkedOnce // a request seen in the first check was meant for the previous leader
		s.lastRequest = requestID
	}
	s.checkedOnce = true
	count := countQueues(v)
	from, to, largeImbalance := placement.Imbalance(count)
	s.rebalancing = (s.rebalancing || largeImbalance || v.SpreadPending()) && count[from]-count[to] > 1
	if !s.rebalancing && v.SpreadPending() {
		return []meta.Op{meta.MarkSpreadDone()}
	}
	if !s.rebalancing {
		s.balancedView = v
		return nil
	}
	if q := randomQueue(v, mq.GroupID(from), count[from]); q != nil {
		s.moveInProgress = true
		go s.relocateQueue(ctx, q, mq.GroupID(to)) // ends within relocateTimeout
	}
	return nil
}

// countQueues returns the number of queues in each queue group, excluding the internal queues of exchanges.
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

// Emptiest returns the group other than except that has the fewest queues, or 0 if there is none.
func Emptiest(v *meta.View, except mq.GroupID) mq.GroupID {
	count := countQueues(v)
	delete(count, uint64(except))
	_, least, _ := placement.Imbalance(count)
	return mq.GroupID(least)
}

func (s *Spreader) allNodesAvailable() bool {
	for _, n := range s.placementNodes(s.broker.View()) {
		if !n.Alive || n.Cordoned {
			return false
		}
	}
	return true
}

// randomQueue returns one of the n queues of a group at random, so that a queue that cannot move does not
// block the others.
func randomQueue(v *meta.View, g mq.GroupID, n int) *meta.Queue {
	skip := rand.IntN(n)
	for q := range v.QueuesOf(g) {
		if q.Role != meta.ClientQueue {
			continue
		}
		if skip == 0 {
			return q
		}
		skip--
	}
	return nil
}

func (s *Spreader) relocateQueue(ctx context.Context, q *meta.Queue, to mq.GroupID) {
	ctx, cancel := context.WithTimeout(ctx, relocateTimeout)
	defer cancel()
	err := s.broker.RelocateQueue(ctx, q, to)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.moveInProgress = false
	if err == nil {
		s.backoff = 0
		return
	}
	s.backoff = min(max(2*s.backoff, spreadWaitMin), spreadWaitMax) // even a failed move blocks the queue's clients
	s.nextMoveAt = time.Now().Add(s.backoff)
	if ctx.Err() == nil {
		s.slog.Info("failed to move a queue to another Raft group; retrying later", "vhost", q.VHost, "queue", q.Name, "to", uint64(to), "retry", s.backoff, "err", err)
	}
}
