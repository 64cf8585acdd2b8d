package groups

import (
	"context"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"warren/cluster/placement"
	"warren/fsm/meta"
	"warren/mq"
	"warren/node/fitness"
)

// relocateTimeout limits the move of a queue to another group. The queue may have many messages.
const relocateTimeout = time.Hour

// Bounds of the backoff after a queue fails to move.
const (
	spreadWaitMin = 5 * time.Second
	spreadWaitMax = 10 * time.Minute
)

// longLivedAge is the age from which a queue may move without a request. A move copies a queue and delays its clients,
// which is wasted on one that is soon deleted.
const longLivedAge = 5 * time.Minute

// Queue IDs rise with time, so an ID selects the queues that existed at some moment. allQueues selects all.
const allQueues = mq.QueueID(math.MaxUint64)

// Spreader moves queues between groups, on the metadata leader. It evens out their numbers on request, and otherwise
// moves queues only to relieve a node that is short of CPU time.
type Spreader struct {
	host
	fitness *fitness.Monitor

	requestedMoves, reliefMoves atomic.Uint64

	mu             sync.Mutex
	moveInProgress bool
	rebalancing    bool       // a request is not complete yet
	lastRequest    string     // the latest known request to spread queues
	requestedUpTo  mq.QueueID // the newest queue when that request was seen; later ones would prolong it without end
	checkedOnce    bool
	backoff        time.Duration // after the last failed move
	nextMoveAt     time.Time     // earliest time of the next move

	markedAt      time.Time
	markedUpTo    mq.QueueID // the newest queue at markedAt
	longLivedUpTo mq.QueueID // the previous markedUpTo
}

// NewSpreader returns a Spreader for the node that owns r.
func NewSpreader(r *Replicas, f *fitness.Monitor) *Spreader {
	return &Spreader{host: r.host, fitness: f}
}

// Moves returns how many moves this node has started on request, and how many to relieve a node.
func (s *Spreader) Moves() (requested, relief uint64) {
	return s.requestedMoves.Load(), s.reliefMoves.Load()
}

// SpreadQueues moves queues from the fullest group to the emptiest. The metadata leader moves one queue at a time,
// and only while all nodes are available.
func (s *Spreader) SpreadQueues(ctx context.Context) error {
	return s.broker.Metadata().Decide(ctx, func(c meta.Current) ([]meta.Op, error) {
		return s.startNextMove(ctx, c), nil
	})
}

// startNextMove starts the next move. If none is needed, it returns the operation that marks a request as done.
func (s *Spreader) startNextMove(ctx context.Context, c meta.Current) []meta.Op {
	v := c.View()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.moveInProgress || time.Now().Before(s.nextMoveAt) || !s.allNodesAvailable() {
		return nil
	}
	if requestID := v.SpreadRequestID(); requestID != s.lastRequest {
		s.rebalancing = s.rebalancing || s.checkedOnce // a request seen in the first check was meant for the previous leader
		s.lastRequest, s.requestedUpTo = requestID, newestQueue(v)
	}
	s.checkedOnce = true
	if !s.rebalancing && !v.SpreadPending() {
		s.relieveLocked(ctx, v)
		return nil
	}
	count := countQueues(v, s.requestedUpTo)
	from, to, _ := placement.Imbalance(count)
	s.rebalancing = count[from]-count[to] > 1
	switch {
	case s.rebalancing:
		s.startMoveLocked(ctx, queuesOf(v, mq.GroupID(from), s.requestedUpTo), mq.GroupID(to), &s.requestedMoves)
	case v.SpreadPending():
		return []meta.Op{meta.MarkSpreadDone()}
	}
	return nil
}

// relieveLocked moves a long-lived queue if its leader is short of CPU time, and a leader that is not has far fewer.
func (s *Spreader) relieveLocked(ctx context.Context, v *meta.View) {
	if time.Since(s.markedAt) >= longLivedAge {
		s.longLivedUpTo = s.markedUpTo
		s.markedAt, s.markedUpTo = time.Now(), newestQueue(v)
	}
	count := sync.OnceValue(func() map[uint64]int { return countQueues(v, s.longLivedUpTo) })
	for _, pair := range s.reliefPairs(v) {
		busy, idle := uint64(pair.busy), uint64(pair.idle)
		fuller, _, isLarge := placement.Imbalance(map[uint64]int{busy: count()[busy], idle: count()[idle]})
		if isLarge && fuller == busy {
			s.startMoveLocked(ctx, queuesOf(v, pair.busy, s.longLivedUpTo), pair.idle, &s.reliefMoves)
			return
		}
	}
}

type reliefPair struct{ busy, idle mq.GroupID }

// reliefPairs pairs each group whose leader is short of CPU time with each whose leader has some to spare, in a
// random order.
func (s *Spreader) reliefPairs(v *meta.View) (pairs []reliefPair) {
	byState := map[fitness.CPUState][]mq.GroupID{}
	for _, g := range meta.QueueGroups(v) {
		leader, _, _ := s.broker.Leader(g.ID)
		state := s.fitness.CPUOf(string(leader))
		byState[state] = append(byState[state], g.ID)
	}
	for _, busy := range byState[fitness.CPUShort] {
		for _, idle := range byState[fitness.CPUSpare] {
			pairs = append(pairs, reliefPair{busy, idle})
		}
	}
	rand.Shuffle(len(pairs), func(i, j int) { pairs[i], pairs[j] = pairs[j], pairs[i] })
	return pairs
}

// startMoveLocked moves one of the queues that fit on the disks of a group. The choice is random, so that a queue that
// cannot move does not block the others.
func (s *Spreader) startMoveLocked(ctx context.Context, queues []*meta.Queue, to mq.GroupID, moves *atomic.Uint64) {
	for _, i := range rand.Perm(len(queues)) {
		if s.broker.MayFit(queues[i], to) {
			moves.Add(1)
			s.moveInProgress = true
			go s.relocateQueue(ctx, queues[i], to) // ends within relocateTimeout
			return
		}
	}

	s.postponeLocked()
	s.slog.Info("no queue can move to another Raft group, because its disks lack room for a copy; retrying later", "to", uint64(to), "retry", s.backoff)
}

func (s *Spreader) postponeLocked() {
	s.backoff = min(max(2*s.backoff, spreadWaitMin), spreadWaitMax)
	s.nextMoveAt = time.Now().Add(s.backoff)
}

// fillGroupOps returns the request that gives a new group its part of the queues, if there are enough. It is the
// request of an operator's rebalance, so it outlives this leader.
func fillGroupOps(v *meta.View, added mq.GroupID) []meta.Op {
	count := countQueues(v, allQueues)
	count[uint64(added)] = 0
	_, _, isLarge := placement.Imbalance(count)
	if !isLarge || v.IsPassive() {
		return nil
	}
	return v.RequestSpread()
}

func newestQueue(v *meta.View) (newest mq.QueueID) {
	for _, g := range meta.QueueGroups(v) {
		for q := range v.QueuesOf(g.ID) {
			newest = max(newest, q.ID)
		}
	}
	return newest
}

// countQueues returns the number of queues in each queue group, excluding the internal queues of exchanges.
func countQueues(v *meta.View, upTo mq.QueueID) map[uint64]int {
	count := map[uint64]int{}
	for _, g := range meta.QueueGroups(v) {
		count[uint64(g.ID)] = 0
		for q := range v.QueuesOf(g.ID) {
			if q.Role == meta.ClientQueue && q.ID <= upTo {
				count[uint64(g.ID)]++
			}
		}
	}
	return count
}

// Emptiest returns the group other than except that has the fewest queues, or 0 if there is none.
func Emptiest(v *meta.View, except mq.GroupID) mq.GroupID {
	count := countQueues(v, allQueues)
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

// queuesOf returns the queues that countQueues counts for a group.
func queuesOf(v *meta.View, g mq.GroupID, upTo mq.QueueID) (queues []*meta.Queue) {
	for q := range v.QueuesOf(g) {
		if q.Role == meta.ClientQueue && q.ID <= upTo {
			queues = append(queues, q)
		}
	}
	return queues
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
	s.postponeLocked() // even a failed move blocks the queue's clients
	if ctx.Err() == nil {
		s.slog.Info("failed to move a queue to another Raft group; retrying later", "vhost", q.VHost, "queue", q.Name, "to", uint64(to), "retry", s.backoff, "err", err)
	}
}
