package topology

import (
	"context"

	"warren/fsm/meta"
	"warren/mq"
)

// handleQueuePause pauses or resumes a queue. It needs the configure permission, as deleting the queue does,
// because it affects all consumers.
//
// The change is first committed to the metadata, and then required of the queue's leaders. If the second step
// fails, the change still takes effect when the leader's View has it. Repeating the request repeats that step.
func (t *Editor) handleQueuePause(ctx context.Context, c meta.Current, op mq.QueuePause) error {
	if err := t.access.Configure(c, QueueResource, op.Name); err != nil {
		return err
	}
	q, err := t.usableQueue(ctx, op.Name)
	if err != nil {
		return err
	}
	if q.IsStream() {
		return meta.StreamPauseError(q.VHost, q.Name)
	}
	if _, err := t.propose(ctx, meta.QueuePause{VHost: q.VHost, Name: q.Name, Paused: op.Paused}); err != nil {
		return err
	}
	return t.requireCurrentRecord(ctx, q)
}

// requireCurrentRecord returns once no leader of a queue can act on an older record than this node has. The leader of a
// stream needs no such step: it removes messages only by current metadata.
func (t *Editor) requireCurrentRecord(ctx context.Context, old *meta.Queue) error {
	v := t.meta.View()
	q := v.Queue(old.VHost, old.Name)
	if q == nil {
		return meta.NoQueue(old.VHost, old.Name)
	}
	if q.IsStream() {
		return nil
	}

	if err := t.queues.RequireView(ctx, q, v.Index()); err != nil {
		return withContext("the change is stored, but the queue's leader has not confirmed it", err)
	}
	return nil
}

// checkDeclaredPaused validates the declaration of a queue that begins paused.
func checkDeclaredPaused(vhost string, op mq.QueueDeclare) error {
	if op.Paused && meta.DeclaresStream(op.Args) {
		return meta.StreamPauseError(vhost, op.Name)
	}
	return nil
}

// PauseQueue pauses or resumes any queue for an operator. After it has returned, every leader of the queue
// acts on the new state.
func (o *Operator) PauseQueue(ctx context.Context, q *meta.Queue, paused bool) error {
	_, err := o.Editor(mq.User{}, q.VHost, true).Change(ctx, mq.QueuePause{Name: q.Name, Paused: paused})
	return err
}
