package admin

import (
	"context"
	"slices"

	"warren/broker/route"
	"warren/broker/topology"
	"warren/broker/topology/arguments"
	"warren/broker/topology/exchange"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/command"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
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

// DeadLetterRouter implements command.QueueChanger. v may be a proposed View, so it must not reach the broker's router,
// which caches the bindings.
func (Queues) DeadLetterRouter(v *meta.View) func(*meta.Queue) command.DeadLetterRoute {
	router := route.New(v.NowMs, func(*meta.Queue) exchange.Locality { return exchange.Here })
	return func(q *meta.Queue) command.DeadLetterRoute { return routeDeadLetter(router, v, q) }
}

func routeDeadLetter(router *route.Router, v *meta.View, q *meta.Queue) command.DeadLetterRoute {
	name, hasExchange := q.EffectiveArgs().String(arguments.DeadLetterExchange)
	key, hasKey := q.EffectiveArgs().String(arguments.DeadLetterRoutingKey)
	x := v.Exchange(q.VHost, name)
	if !hasExchange || !hasKey || x == nil {
		return command.RouteUnknown
	}

	result, byKey, err := router.Route(v, x, format.Encode(name, key, basic.Properties{}, nil), [][]byte{[]byte(key)})
	hasOtherQueue := func(t route.Target) bool { return !slices.Equal(t.Queues, []mq.QueueID{q.ID}) }
	switch {
	case err != nil || !byKey:
		return command.RouteUnknown
	case len(result.Targets) == 0:
		return command.RouteToNoQueue
	case slices.ContainsFunc(result.Targets, hasOtherQueue):
		return command.RouteToOtherQueue
	}
	return command.RouteToSameQueue
}

// editorFor checks that the caller may use a vhost. The Editor checks the permissions on its objects.
func (s Queues) editorFor(ctx context.Context, caller api.Caller, vhost string) (*topology.Editor, error) {
	permit := newPermit(s.Broker, caller, vhost)
	if _, err := permit.Check(ctx); err != nil {
		return nil, err
	}
	return s.Broker.Operator().Editor(caller.User, vhost, permit.Unrestricted()), nil
}
