package admin

import (
	"context"
	"errors"
	"slices"

	"warren/broker/admin/trash"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// Undo starts to bring an entry back, and waits a few seconds for its messages. If that is already in progress, it only
// waits. The permissions are checked once, because the leaders of the queues finish an undo by themselves.
func (s Trash) Undo(ctx context.Context, caller api.Caller, id mq.TrashID, o api.UndoOptions) (api.Undo, error) {
	rights, e, err := s.find(ctx, caller, id)
	if err != nil {
		return api.Undo{}, err
	}
	if err := rights.checkTransfers(ctx, e, o.To); err != nil {
		return api.Undo{}, err
	}

	out := api.Undo{ID: id.String(), Messages: e.Messages, Notes: []string{"an earlier undo of this entry is in progress, and continues with its own options"}}
	if !isFullyUndoing(e) {
		plan, err := s.startUndo(ctx, rights, e, o)
		if err != nil {
			return api.Undo{}, err
		}
		out.Recreated, out.Notes = countRecreated(plan.Ops), rights.visibleNotes(plan)
	}

	if !o.DryRun {
		out.Remaining, err = s.awaitUndo(ctx, e)
	}
	return out, err
}

// isFullyUndoing reports whether all messages of an entry are on their way.
func isFullyUndoing(e *trash.Entry) bool {
	return e.IsUndoing && !slices.ContainsFunc(e.Parts, func(p trash.Part) bool { return !p.IsUndoing && p.Messages > 0 })
}

func (s Trash) startUndo(ctx context.Context, rights *trashRights, e *trash.Entry, o api.UndoOptions) (*trash.Plan, error) {
	plan, err := s.Broker.Trash().PlanUndo(ctx, e, trash.UndoOptions{To: o.To, Force: o.Force, JoinsVHost: o.JoinVHost, SeesAllQueues: rights.isAdministrator()})
	if plan == nil {
		return nil, err
	}

	// A refusal comes before an objection that --force would overcome.
	if err := rights.checkRecreation(ctx, plan); err != nil {
		return nil, err
	}
	if err != nil || o.DryRun {
		return plan, err
	}
	return plan, s.Broker.Trash().Undo(ctx, plan)
}

// AwaitUndo waits a few seconds for an undo that is in progress, and returns how many messages have not returned.
func (s Trash) AwaitUndo(ctx context.Context, caller api.Caller, id mq.TrashID) (remaining uint64, _ error) {
	rights, e, err := s.find(ctx, caller, id)
	if hasCode(err, mq.NotFound) {
		return 0, s.Broker.Trash().CheckNotStopped(id) // an entry leaves the trash with its last message
	}
	if err != nil {
		return 0, err
	}

	if err := rights.checkSeesAll(ctx, e); err != nil {
		return 0, err
	}
	return s.awaitUndo(ctx, e)
}

func (s Trash) awaitUndo(ctx context.Context, e *trash.Entry) (remaining uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, recallWait)
	defer cancel()

	remaining, err = s.Broker.Trash().AwaitUndo(ctx, e)
	if errors.Is(err, trash.ErrStillRunning) {
		return remaining, nil
	}
	return remaining, err
}

func countRecreated(ops []meta.Op) (n api.Recreated) {
	for _, op := range ops {
		switch op.(type) {
		case meta.VHostPut:
			n.VHosts++
		case meta.ExchangeDeclare, meta.ExchangeDeclareWithQueue:
			n.Exchanges++
		case meta.QueueDeclare:
			n.Queues++
		case meta.Bind:
			n.Bindings++
		case meta.PolicySet:
			n.Policies++
		case meta.PermissionSet, meta.TopicPermissionSet:
			n.Permissions++
		}
	}
	return n
}
