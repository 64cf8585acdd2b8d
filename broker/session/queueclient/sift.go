package queueclient

import (
	"context"
	"slices"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

// siftTimeout limits what a leader that does not respond adds to a search.
const siftTimeout = time.Second

// Sift returns those of some queues that certainly have no message with a text. It leaves out long queues, and those whose
// leader cannot tell at once. The shortest queues should come first.
func (c *Client) Sift(ctx context.Context, queues []*meta.Queue, search string) (ruledOut []mq.QueueID) {
	if c.meta.View().Level() < meta.LevelManyQueues {
		return nil
	}

	byGroup := map[mq.GroupID][]mq.QueueID{}
	for _, q := range queues {
		byGroup[q.Group] = append(byGroup[q.Group], q.ID)
	}

	var mu sync.Mutex
	var groups sync.WaitGroup
	for group, ids := range byGroup {
		groups.Go(func() {
			ofGroup := c.siftGroup(ctx, group, ids, search)

			mu.Lock()
			defer mu.Unlock()
			ruledOut = append(ruledOut, ofGroup...)
		})
	}
	groups.Wait()
	return ruledOut
}

// siftGroup stops at the first failure, and at the first request that rules out nothing, since longer queues follow.
func (c *Client) siftGroup(ctx context.Context, group mq.GroupID, ids []mq.QueueID, search string) (ruledOut []mq.QueueID) {
	to := c.peers.ToShard(group).After(func(ctx context.Context) error { return c.outboxes.AwaitResults(ctx, group) })
	for some := range slices.Chunk(ids, peer.SiftMax) {
		requestCtx, cancel := context.WithTimeout(ctx, siftTimeout)
		ofRequest, err := peer.CallSift.Send(requestCtx, to, peer.Sift{Search: search, Queues: some})
		cancel()
		if err != nil || len(ofRequest) == 0 {
			break
		}
		ruledOut = append(ruledOut, ofRequest...)
	}
	return ruledOut
}
