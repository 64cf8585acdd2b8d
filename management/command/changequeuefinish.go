package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

func (t changeTask) finishChange(ctx context.Context, q *meta.Queue) (api.Reply, error) {
	ended, err := t.finishQueue(ctx, q)
	return api.Reply{Ended: ended}, markFinal(err)
}

func (t changeTask) finishQueue(ctx context.Context, q *meta.Queue) (_ []api.FormerDeclaration, err error) {
	former := q.Former
	if t.Options["dry-run"] == "" {
		former, err = t.changer.FinishChange(ctx, t.changes().Caller, t.VHost, q.Name)
	}
	return api.FormerDeclarations(former), err
}

// finishAllChanges continues after a refusal, so that a user who may configure only some queues can finish those.
func (t changeTask) finishAllChanges(ctx context.Context) (r api.Reply, failure error) {
	queues := t.changingQueues()
	for _, q := range queues {
		ended, err := t.finishQueue(ctx, q)
		if err == nil {
			r.Finished = append(r.Finished, api.FinishedQueue{Name: q.Name, Ended: ended})
			continue
		}

		e, isKnown := errors.AsType[*mq.Error](err)
		if isKnown && e.Code == mq.NotFound { // it was deleted meanwhile
			continue
		}
		if !isKnown || e.Code != mq.AccessRefused {
			failure = err
			break
		}
		failure = cmp.Or(failure, err)
	}

	if failure != nil {
		return r, addProgress(failure, fmt.Sprintf("Finished %d of %d queues.", len(r.Finished), len(queues)))
	}
	return r, nil
}

// addProgress keeps the kind of an error, which selects the status and the audit of a refusal. A response has only the
// text of an mq.Error, so wrapping one would add nothing.
func addProgress(err error, progress string) error {
	e, isKnown := errors.AsType[*mq.Error](err)
	if !isKnown {
		return fmt.Errorf("%w\n%s", err, progress)
	}

	extended := *e
	extended.Text += "\n" + progress
	return &extended
}

func (t changeTask) changingQueues() (queues []*meta.Queue) {
	for q := range t.view.EachQueue(t.VHost) {
		if len(q.Former) > 0 {
			queues = append(queues, q)
		}
	}

	slices.SortFunc(queues, func(a, b *meta.Queue) int { return cmp.Compare(a.Name, b.Name) })
	return queues
}
