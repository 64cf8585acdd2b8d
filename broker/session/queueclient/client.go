// Package queueclient sends requests about a queue to its leader, which may be any node. A request follows
// the queue through elections and relocations. The caller checks permissions.
package queueclient

import (
	"cmp"
	"context"
	"errors"

	"warren/broker/metadata"
	"warren/broker/outbox"
	"warren/broker/outbox/alarm"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/remote"
	"warren/mq"
)

// Client sends one node's requests. It has no state of its own.
type Client struct {
	peers              *peer.Peers
	meta               *metadata.Replica
	outboxes           *outbox.Set
	alarms             *alarm.Table
	nowMs              func() int64
	hasBufferedReturns func(mq.QueueID) bool
}

// New returns a Client. hasBufferedReturns reports whether this node is buffering requeued messages for a
// queue until the queue's move to another group ends.
func New(peers *peer.Peers, m *metadata.Replica, outboxes *outbox.Set, alarms *alarm.Table, nowMs func() int64, hasBufferedReturns func(mq.QueueID) bool) *Client {
	return &Client{peers, m, outboxes, alarms, nowMs, hasBufferedReturns}
}

// GroupOf returns a queue's current group, which may have changed since q was looked up.
func (c *Client) GroupOf(q *meta.Queue) mq.GroupID {
	return cmp.Or(c.meta.View().QueueByID(q.ID), q).Group
}

// HasBufferedReturns reports whether AwaitReturns may wait.
func (c *Client) HasBufferedReturns(q *meta.Queue) bool { return c.hasBufferedReturns(q.ID) }

// AwaitReturns waits until this node has sent the requeued messages that it buffered while q was moving to
// another group.
func (c *Client) AwaitReturns(ctx context.Context, q *meta.Queue) error {
	if !c.hasBufferedReturns(q.ID) {
		return nil
	}
	g := c.GroupOf(q)
	if o := c.outboxes.Get(g); o != nil {
		return c.peers.ClientError(ctx, g, o.SendSettled(ctx, q.ID))
	}
	return nil
}

// To returns the route to a queue's leader. Its requests follow the queue's buffered returns.
func (c *Client) To(q *meta.Queue) remote.Route { return c.afterReturns(q, c.ToUnordered(q)) }

// ToUnordered is like To, but a request may overtake the buffered returns.
func (c *Client) ToUnordered(q *meta.Queue) remote.Route {
	return c.peers.ToQueue(q.ID, c.locate(q), nil)
}

func (c *Client) locate(q *meta.Queue) peer.Locator {
	return func() mq.GroupID { return c.GroupOf(q) }
}

func (c *Client) afterReturns(q *meta.Queue, to remote.Route) remote.Route {
	return to.After(func(ctx context.Context) error { return c.AwaitReturns(ctx, q) })
}

// afterResults is like To, but also waits for the results of this node's publishes and settlements.
func (c *Client) afterResults(q *meta.Queue) remote.Route {
	return c.To(q).After(func(ctx context.Context) error { return c.outboxes.AwaitResults(ctx, c.GroupOf(q)) })
}

// Stat returns a queue's counts.
func (c *Client) Stat(ctx context.Context, q *meta.Queue) (peer.QueueStat, error) {
	return c.stat(ctx, q, peer.StatReason{})
}

// Declared returns a queue's counts for a redeclaration, which counts as a use of the queue.
func (c *Client) Declared(ctx context.Context, q *meta.Queue, passive bool) (peer.QueueStat, error) {
	return c.stat(ctx, q, peer.StatReason{Declares: true, IsPassive: passive})
}

// Deleting returns a queue's counts before its deletion. The leader responds only once the queue's dead
// letters are in the log. To that end it may close the queue, so the caller must go on to delete it.
func (c *Client) Deleting(ctx context.Context, q *meta.Queue) (peer.QueueStat, error) {
	return c.stat(ctx, q, peer.StatReason{Deletes: true})
}

func (c *Client) stat(ctx context.Context, q *meta.Queue, reason peer.StatReason) (peer.QueueStat, error) {
	await := c.outboxes.AwaitResults
	if reason.Declares && !reason.IsPassive {
		// Many programs declare before each publish, and must not wait for the commit of deferred acknowledgements.
		// The leader's counts already omit those messages.
		await = c.outboxes.AwaitPublishesAndRejects
	}
	err := await(ctx, c.GroupOf(q))
	if err != nil {
		return peer.QueueStat{}, err
	}
	return peer.CallStat.Send(ctx, c.To(q), reason)
}

// Purge drops a queue's ready messages and returns their number.
func (c *Client) Purge(ctx context.Context, q *meta.Queue) (uint32, error) {
	if q.IsStream() {
		return 0, q.StreamUnsupportedError(mq.NotImplemented, "queue.purge")
	}
	count, err := peer.CallPurge.Send(ctx, c.afterResults(q), c.describeTrashing(ctx, q, queue.ByPurge))
	return uint32(count), err
}

// describeTrashing returns the queue.Trashing for a removal from q, or nil if its messages are not to be kept.
// q is nil if the leaders choose the queues.
func (c *Client) describeTrashing(ctx context.Context, q *meta.Queue, cause queue.Cause) *queue.Trashing {
	disposal := mq.DisposalOf(ctx)
	if disposal.Permanent || q != nil && !q.IsKeptOnDeletion() || c.meta.View().TrashRetentionMs() == 0 {
		return nil
	}

	author, _ := mq.AuthorOf(ctx)
	return &queue.Trashing{Entry: cmp.Or(disposal.Entry, mq.NewTrashID()), Cause: cause, Author: author.User}
}

// RequireView returns once no leader of a queue can deliver by a View that is older than index.
func (c *Client) RequireView(ctx context.Context, q *meta.Queue, index uint64) error {
	_, err := peer.CallRequireView.Send(ctx, c.To(q), index)
	return err
}

// RelocateQueue moves a queue to another group, and returns when the move has ended.
func (c *Client) RelocateQueue(ctx context.Context, q *meta.Queue, to mq.GroupID) error {
	route := c.afterReturns(q, c.peers.ToLeader(c.locate(q)))
	_, err := peer.CallRelocate.Send(ctx, route, peer.Relocate{Queue: q.ID, To: to})
	return err
}

// DeleteIf deletes a queue if it has no consumers (unused), no ready messages (empty), or both.
// It returns the number of deleted messages.
func (c *Client) DeleteIf(ctx context.Context, q *meta.Queue, unused, empty bool) (uint64, error) {
	if q.IsStream() { // RabbitMQ ignores both conditions and deletes the stream; here the leader does not know the stream's readers
		return 0, q.StreamUnsupportedError(mq.PreconditionFailed, "queue.delete with if-unused or if-empty")
	}
	removed, err := peer.CallRemove.Send(ctx, c.afterResults(q), peer.Remove{IfUnused: unused, IfEmpty: empty})
	if err != nil {
		if err = IgnoreNotFound(err); err == nil { // deleted by another client, or by a duplicate of this request
			_, err = c.meta.Propose(ctx) // returns once every live node has applied the deletion
		}
		return 0, err
	}
	return removed.Ready, c.peers.ClientError(ctx, mq.MetadataGroup, c.meta.Await(ctx, removed.Index))
}

// IgnoreNotFound returns err, or nil if err means that the queue does not exist.
func IgnoreNotFound(err error) error {
	if e, ok := errors.AsType[*mq.Error](err); ok && e.Code == mq.NotFound {
		return nil
	}
	return err
}

// AwaitDemand waits until a queue's demand differs from known, and returns it. A queue has demand while
// it is empty and a consumer of priority 0 or more has credit.
func (c *Client) AwaitDemand(ctx context.Context, q *meta.Queue, known bool) (bool, error) {
	_, err := peer.CallDemand.Send(ctx, c.To(q), known)
	return !known, err
}
