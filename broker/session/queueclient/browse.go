package queueclient

import (
	"context"
	"time"

	"warren/broker/browse"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/remote"
	"warren/mq"
)

// Bounds of one Browse. The caller continues from Page.Next.
const (
	browseTime  = 2 * time.Second
	browseBytes = 4 << 20
)

// Browse returns messages of a queue without affecting its consumers. It requests pages until it
// has enough or reaches a bound. Then Next is the position to continue from, even if nothing matched.
func (c *Client) Browse(ctx context.Context, q *meta.Queue, query browse.Query) (result browse.Page, err error) {
	if err := c.prepareBrowse(ctx, q, &query); err != nil {
		return result, err
	}
	if query.Newest && query.From == 0 {
		query.From = ^mq.Seq(0)
	}
	start, bytes, wanted := time.Now(), 0, query.Count
	for {
		page, err := peer.CallBrowse.Send(ctx, c.toBrowse(q), query)
		if err != nil {
			return result, err
		}
		result.Messages, result.Next, result.Scanned = append(result.Messages, page.Messages...), page.Next, result.Scanned+page.Scanned
		for i := range page.Messages {
			bytes += len(page.Messages[i].Content)
		}
		if result.Next == 0 || uint64(len(result.Messages)) >= wanted || bytes >= browseBytes || time.Since(start) >= browseTime {
			return result, nil
		}
		query.From, query.Skip, query.Count = page.Next, 0, wanted-uint64(len(result.Messages))
	}
}

// Tally counts all messages of a queue that a query with CountBy selects. The queue may change meanwhile.
func (c *Client) Tally(ctx context.Context, q *meta.Queue, query browse.Query) (result browse.Tally, err error) {
	if err := c.prepareBrowse(ctx, q, &query); err != nil {
		return result, err
	}

	for query.From = 1; query.From != 0; query.From = result.Next {
		page, err := peer.CallTally.Send(ctx, c.toBrowse(q), query)
		if err != nil {
			return result, err
		}
		result.Extend(&page)
	}
	return result, nil
}

// prepareBrowse checks a query, and waits for this node's earlier publishes and settlements.
func (c *Client) prepareBrowse(ctx context.Context, q *meta.Queue, query *browse.Query) error {
	if q.IsStream() {
		return q.StreamUnsupportedError(mq.NotImplemented, "basic.get")
	}
	if query.ReadsHeaders() && c.meta.View().Level() < meta.LevelByHeader { // an older leader would select all messages
		return mq.Errorf(mq.PreconditionFailed, "selecting or counting by a header needs feature level %d: finish the upgrade first", meta.LevelByHeader)
	}
	return c.outboxes.AwaitResults(ctx, c.GroupOf(q))
}

func (c *Client) toBrowse(q *meta.Queue) remote.Route {
	return c.afterReturns(q, c.peers.ToQueueLarge(q.ID, c.locate(q)))
}
