package trash

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"warren/fsm/meta"
	"warren/fsm/stream"
	"warren/mq"
)

// Undo recreates the objects of a plan, and starts the return of its messages. After an error, the entry is still in the
// trash with all that has not returned, and the undo can be repeated.
func (s *Service) Undo(ctx context.Context, plan *Plan) error {
	start := s.undoSets
	if plan.Entry.IsDeletion() {
		start = s.undoDeletion
	}
	if err := start(ctx, plan); err != nil {
		return err
	}

	s.audit(ctx, undoAction, plan.Entry, plan.options.To)
	return nil
}

// undoDeletion changes only the metadata. The leaders of the deleted queues then send their messages.
func (s *Service) undoDeletion(ctx context.Context, plan *Plan) error {
	e := plan.Entry
	claim := func(count int) meta.Op {
		return meta.TrashClaim{ID: e.ID, Joins: plan.joins, Count: uint64(count)}
	}

	// The last operation must not take effect if another has failed, so that nothing is lost with the entry.
	if err := s.o.Operator.CommitGuarded(ctx, claim, slices.Concat(plan.deferrals, withStreamsRestored(plan))); err != nil {
		return err
	}

	var last meta.Op = meta.TrashUndo{ID: e.ID, To: plan.options.To}
	if len(e.Parts) == 0 {
		last = meta.TrashErase{ID: e.ID}
	}
	return s.o.Operator.CommitGuarded(ctx, claim, []meta.Op{last})
}

func (s *Service) undoSets(ctx context.Context, plan *Plan) error {
	e := plan.Entry
	return forEach(len(plan.Transfers), func(i int) error {
		t := &plan.Transfers[i]
		if t.IsStream() {
			return s.commandStream(ctx, t.Group, t.Queue, stream.Undo(e.ID, t.into.ID))
		}

		r := Request{Action: Recall, Selection: e.selection(), Recall: rand.Uint64(), VHost: e.VHost, Name: t.Name, Into: t.into.ID}

		report, err := s.ask(ctx, t.Queue, t.Group, r)
		if err == nil && report.Recall.IsRunning && report.Recall.ID != r.Recall {
			return busyError(e.VHost, t.Name)
		}
		return err
	})
}

func busyError(vhost, name string) error {
	return mq.Errorf(mq.PreconditionFailed, "queue '%s' in vhost '%s' has another undo or replay in progress: try again when that has ended", name, vhost)
}

// audit records a command about an entry. to is the destination that the command has named, if any.
func (s *Service) audit(ctx context.Context, action string, e *Entry, to string) {
	detail := describeEntry(e)
	if to != "" {
		detail += fmt.Sprintf(", to queue %q", to)
	}
	s.o.Operator.Audit(ctx, meta.Audit{Action: action, VHost: e.VHost, Name: e.Name, Detail: detail})
}

func describeEntry(e *Entry) string {
	return fmt.Sprintf("%s, %s, %d messages", nameEntry(e.ID), e.Kind, e.Messages)
}

func nameEntry(id mq.TrashID) string { return "entry " + id.String() }
