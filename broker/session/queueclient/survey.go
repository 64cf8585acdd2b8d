package queueclient

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

const (
	// surveySilence is how long a leader may respond to no request before Survey omits its remaining queues.
	surveySilence = time.Second
	// surveyBusyMax is the longest that Survey waits for a leader that is only busy.
	surveyBusyMax = 10 * time.Second
	// surveyResultsWait is how long Survey first waits until this node's publishes are counted.
	surveyResultsWait = 400 * time.Millisecond
	// surveyRequestsMax limits the concurrent requests to one group.
	surveyRequestsMax = 8
	// respondTimeout is how long CheckResponds waits for a group to confirm its majority.
	respondTimeout = 1500 * time.Millisecond
)

// Survey returns the counts of queues for a listing, and omits the queues whose leader is missing or does not
// respond. Unavailable groups delay it by less than two seconds, however many queues they have.
func (c *Client) Survey(ctx context.Context, queues []*meta.Queue) map[mq.QueueID]peer.QueueStat {
	byGroup := map[mq.GroupID][]*meta.Queue{}
	for _, q := range queues {
		g := c.GroupOf(q)
		byGroup[g] = append(byGroup[g], q)
	}
	stats := make(map[mq.QueueID]peer.QueueStat, len(queues))
	var mu sync.Mutex // guards stats
	var wg sync.WaitGroup
	for g, queues := range byGroup {
		if _, ok := c.peers.ActiveLeader(g); !ok {
			continue
		}
		wg.Go(func() {
			c.surveyGroup(ctx, g, queues, func(id mq.QueueID, st peer.QueueStat) {
				mu.Lock()
				defer mu.Unlock()
				stats[id] = st
			})
		})
	}
	wg.Wait()
	return stats
}

// surveyGroup calls add concurrently with the counts of one group's queues.
func (c *Client) surveyGroup(ctx context.Context, g mq.GroupID, queues []*meta.Queue, add func(mq.QueueID, peer.QueueStat)) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	resultsCtx, stop := context.WithTimeout(ctx, surveyResultsWait)
	_ = c.outboxes.AwaitResults(resultsCtx, g) // a group that commits slowly still has counts
	stop()
	responded := make(chan struct{}, 1)
	go func() { // ends with ctx
		c.awaitSilence(ctx, g, responded)
		cancel()
	}()
	var taken atomic.Int64
	var wg sync.WaitGroup
	for range min(surveyRequestsMax, len(queues)) {
		wg.Go(func() {
			for i := taken.Add(1) - 1; i < int64(len(queues)) && ctx.Err() == nil; i = taken.Add(1) - 1 {
				if st, err := peer.CallStat.Send(ctx, c.To(queues[i]), peer.StatReason{}); err == nil {
					select {
					case responded <- struct{}{}:
					default:
					}
					add(queues[i].ID, st)
				}
			}
		})
	}
	wg.Wait()
}

// awaitSilence returns when ctx ends, or g has gone too long without a signal on responded.
func (c *Client) awaitSilence(ctx context.Context, g mq.GroupID, responded <-chan struct{}) {
	timer := time.NewTimer(surveySilence)
	defer timer.Stop()
	for last := time.Now(); ; timer.Reset(surveySilence) {
		select {
		case <-responded:
			last = time.Now()
		case <-timer.C:
			if time.Since(last) >= surveyBusyMax || !c.isOnlyBusy(ctx, g) {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// isOnlyBusy reports whether all nodes are connected, and g has a leader with a majority. The counts of its
// queues are then late, but not unknown.
func (c *Client) isOnlyBusy(ctx context.Context, g mq.GroupID) bool {
	ctx, cancel := context.WithTimeout(ctx, surveyResultsWait)
	defer cancel()
	return len(c.peers.Peers())+1 >= len(c.meta.View().Nodes()) && c.peers.Verify(ctx, g)
}

// Unavailable returns those of groups that have no leader with a majority; see peer.Peers.Unavailable.
func (c *Client) Unavailable(ctx context.Context, groups ...mq.GroupID) []mq.GroupID {
	return c.peers.Unavailable(ctx, groups...)
}

// CheckResponds returns an error if q is unavailable. A listing calls it before a request that would wait for a
// leader.
func (c *Client) CheckResponds(ctx context.Context, q *meta.Queue) error {
	ctx, cancel := context.WithTimeout(ctx, respondTimeout)
	defer cancel()
	if g := c.GroupOf(q); len(c.Unavailable(ctx, g)) > 0 {
		return mq.Errorf(mq.InternalError, "the messages are unavailable, because group %d has no leader: check that a majority of its nodes is running", uint64(g))
	}
	return nil
}
