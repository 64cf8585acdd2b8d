package topology

import (
	"context"
	"fmt"

	"warren/fsm/meta"
	"warren/mq"
)

// handleQueueDelete implements queue.delete (AMQP 0-9-1 §1.7.2.9). Deleting a missing queue succeeds. As in
// RabbitMQ, if-empty considers only ready messages.
func (t *Editor) handleQueueDelete(ctx context.Context, c meta.Current, op mq.QueueDelete) (mq.Reply, error) {
	name := Clean(op.Name)
	if err := t.access.Configure(c, QueueResource, name); err != nil {
		return mq.Reply{}, err
	}
	q := t.meta.View().Queue(t.identity.VHost, name)
	if q == nil {
		return mq.Reply{}, t.awaitDeletionVisible(ctx)
	}
	if op.IfStream && !q.IsStream() {
		return mq.Reply{}, mq.Errorf(mq.NotFound, "no stream '%s' in vhost '%s'", name, q.VHost)
	}
	if !t.mayUse(q) {
		if t.deletedWithOwner(ctx, q) {
			return t.handleQueueDelete(ctx, c, op)
		}
		return mq.Reply{}, q.LockedError()
	}
	return t.deleteQueue(ctx, q, op)
}

// deleteQueue deletes a queue. The caller has checked the permissions.
func (t *Editor) deleteQueue(ctx context.Context, q *meta.Queue, op mq.QueueDelete) (mq.Reply, error) {
	if op.IfUnused || op.IfEmpty {
		n, err := t.queues.DeleteIf(ctx, q, op.IfUnused, op.IfEmpty)
		if err == nil {
			err = t.recordDeletionByLeader(ctx, q)
		}
		return mq.Reply{Queue: q.Name, Messages: clampUint32(n)}, err
	}
	// An unconditional delete proceeds even if the queue's leader does not respond. The count is then
	// reported as 0.
	s, err := t.queues.Deleting(ctx, q)
	if err != nil && ctx.Err() != nil {
		return mq.Reply{}, err
	}
	if _, err := t.propose(ctx, meta.QueueDelete{VHost: q.VHost, Name: q.Name, IfID: q.ID}); err != nil {
		return mq.Reply{}, err
	}
	return mq.Reply{Queue: q.Name, Messages: clampUint32(s.Ready)}, nil
}

// recordDeletionByLeader audits a deletion that the queue's leader has made, and completes its entry of the trash.
func (t *Editor) recordDeletionByLeader(ctx context.Context, q *meta.Queue) error {
	var amend []meta.Op
	if t.meta.View().DeletionOf(q.ID) != nil {
		author, _ := mq.AuthorOf(ctx)
		amend = []meta.Op{meta.TrashAmend{Queue: q.ID, Author: author.User, Erases: mq.DisposalOf(ctx).Permanent}}
	}

	// Only an erasure is worth an error, because the queue is deleted.
	if len(amend) > 0 && mq.DisposalOf(ctx).Permanent {
		if _, err := propose(ctx, t.meta, amend...); err != nil {
			return fmt.Errorf("the queue is deleted, but may be in the trash: %w", err)
		}
		amend = nil
	}

	auditQueueAction(ctx, t.meta, "queue.delete", q, amend...)
	return nil
}

// handleQueuePurge implements queue.purge (AMQP 0-9-1 §1.7.2.7).
func (t *Editor) handleQueuePurge(ctx context.Context, c meta.Current, op mq.QueuePurge) (mq.Reply, error) {
	name := Clean(op.Name)
	q, err := t.readableQueue(ctx, c, name)
	if err != nil {
		return mq.Reply{}, err
	}
	n, err := t.queues.Purge(ctx, q)
	if err != nil {
		return mq.Reply{}, err
	}
	auditQueueAction(ctx, t.meta, "queue.purge", q)
	return mq.Reply{Queue: name, Messages: n}, nil
}

// handleExchangeDelete implements exchange.delete (AMQP 0-9-1 §1.6.2.3). Deleting a missing exchange succeeds.
func (t *Editor) handleExchangeDelete(ctx context.Context, c meta.Current, op mq.ExchangeDelete) error {
	name := Clean(op.Name)
	if err := checkNotDefault(name); err != nil {
		return err
	}
	if isReserved(name) {
		return mq.Errorf(mq.AccessRefused, "deletion of system exchange '%s' in vhost '%s' not allowed", name, t.identity.VHost)
	}
	if err := t.access.Configure(c, exchangeResource, name); err != nil {
		return err
	}
	x := t.meta.View().Exchange(t.identity.VHost, name)
	if x == nil {
		return t.awaitDeletionVisible(ctx)
	}
	_, err := t.propose(ctx, meta.ExchangeDelete{VHost: x.VHost, Name: x.Name, IfUnused: op.IfUnused})
	return err
}
