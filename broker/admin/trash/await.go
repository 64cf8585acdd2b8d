package trash

import (
	"context"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/mq"
)

// An entry leaves the trash when its last message has returned, and also when it is erased. The eraser therefore first
// audits that it stops an undo, which tells the two apart on every node.
const (
	undoAction     = "trash.undo"
	stopUndoAction = "trash.stop_undo"
)

// AwaitUndo waits until the messages of an entry have returned, and returns how many have not. If ctx ends first, the
// error is ErrStillRunning.
func (s *Service) AwaitUndo(ctx context.Context, e *Entry) (remaining uint64, err error) {
	remaining = e.Messages
	err = poll(ctx, func() (bool, error) {
		latest, err := s.find(ctx, e.ID)
		switch {
		case err != nil:
			return false, nil // an election does not stop the undo
		case latest == nil:
			remaining = 0
			return true, s.checkSources(e)
		case latest.isFinished():
			remaining = 0
			_ = s.removeFinished(ctx, []*Entry{latest}) // otherwise the metadata leader does it
			return true, nil
		case latest.recurs:
			return s.observeRecurring(ctx, latest, &remaining)
		}

		remaining = latest.Messages
		if !latest.isSending() {
			return false, stoppedError(e, remaining)
		}
		return false, nil
	})
	if err != nil {
		return remaining, err
	}
	return remaining, s.CheckNotStopped(e.ID)
}

// observeRecurring asks for the progress of the undo itself, because later messages may have joined the entry.
func (s *Service) observeRecurring(ctx context.Context, e *Entry, remaining *uint64) (isDone bool, _ error) {
	report, err := s.ask(ctx, e.Parts[0].Queue, e.Parts[0].Group, Request{Action: Observe})
	if err != nil {
		return false, nil
	}

	progress := report.Recall
	*remaining = progress.Total - progress.Sent
	if !progress.IsRunning && *remaining > 0 {
		return false, stoppedError(e, *remaining)
	}
	return !progress.IsRunning, nil
}

func stoppedError(e *Entry, remaining uint64) error {
	if e.resumption != nil {
		return mq.Errorf(mq.PreconditionFailed, "%d messages reach no queue, or only one that has dead-lettered them, and are still in entry %s. Any others were sent on. To send these too, declare and bind a queue for them, or undo with --to QUEUE", remaining, e.ID)
	}
	return mq.Errorf(mq.PreconditionFailed, "the undo has stopped, probably because a destination was deleted: %d messages are still in entry %s", remaining, e.ID)
}

// checkSources returns an error if an entry that is gone may have been erased with its queue.
func (s *Service) checkSources(e *Entry) error {
	if e.IsDeletion() {
		return nil
	}

	v := s.o.Meta.View()
	for _, p := range e.Parts {
		if !p.wasDeleted && v.QueueByID(p.Queue) == nil && v.DeletionOf(p.Queue) == nil {
			return mq.Errorf(mq.PreconditionFailed, "queue '%s' was deleted permanently during the undo, which has erased the messages that had not returned", p.Name)
		}
	}
	return nil
}

// CheckNotStopped returns an error if the latest undo of an entry that is gone has ended by its erasure.
func (s *Service) CheckNotStopped(id mq.TrashID) error {
	audits := slices.DeleteFunc(s.o.Meta.View().Audits(), func(a meta.Audit) bool {
		return a.Action != undoAction && a.Action != stopUndoAction || !strings.HasPrefix(a.Detail, nameEntry(id))
	})
	if len(audits) == 0 || audits[0].Action != stopUndoAction {
		return nil
	}
	return mq.Errorf(mq.PreconditionFailed, "the undo has stopped, because entry %s was erased: the messages that had not returned are gone", id)
}

// auditStoppedUndos must precede the erasure of entries.
func (s *Service) auditStoppedUndos(ctx context.Context, entries []*Entry) {
	for _, e := range entries {
		if e.isSending() {
			s.audit(ctx, stopUndoAction, e, "")
		}
	}
}
