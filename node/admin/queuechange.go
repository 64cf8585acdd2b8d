package admin

import (
	"context"

	"warren/broker/topology"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// PlanChange implements command.QueueChanger.
func (s Queues) PlanChange(ctx context.Context, caller api.Caller, vhost string, change mq.QueueChange) (before, after *meta.Queue, err error) {
	editor, err := s.editorFor(ctx, caller, vhost)
	if err != nil {
		return nil, nil, err
	}

	plan, err := editor.PlanChange(ctx, change)
	return plan.Before, plan.After, err
}

// ChangeQueue implements command.QueueChanger.
func (s Queues) ChangeQueue(ctx context.Context, caller api.Caller, vhost string, change mq.QueueChange) error {
	editor, err := s.editorFor(ctx, caller, vhost)
	if err != nil {
		return err
	}

	_, err = editor.ChangeQueue(ctx, change)
	return err
}

// FinishChange implements command.QueueChanger.
func (s Queues) FinishChange(ctx context.Context, caller api.Caller, vhost, queue string) ([]mq.FormerDeclaration, error) {
	editor, err := s.editorFor(ctx, caller, vhost)
	if err != nil {
		return nil, err
	}
	return editor.FinishChange(ctx, queue)
}

// editorFor checks that the caller may use a vhost. The Editor checks the permissions on its objects.
func (s Queues) editorFor(ctx context.Context, caller api.Caller, vhost string) (*topology.Editor, error) {
	permit := newPermit(s.Broker, caller, vhost)
	if _, err := permit.Check(ctx); err != nil {
		return nil, err
	}
	return s.Broker.Operator().Editor(caller.User, vhost, permit.Unrestricted()), nil
}
