package command

import (
	"context"
	"fmt"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/definitions"
	"warren/management/role"
	"warren/mq"
)

// MoveTimeout is the default limit of a request that may copy all messages of a queue.
const MoveTimeout = moveQueueTimeoutSeconds * time.Second

// QueueChanger changes the declarations of existing queues, with a caller's permissions. All methods are idempotent.
type QueueChanger interface {
	// PlanChange returns the queue's present record, and the one that the change would give it.
	PlanChange(ctx context.Context, caller api.Caller, vhost string, change mq.QueueChange) (before, after *meta.Queue, err error)
	// ChangeQueue returns when the change is in effect on all nodes. Making a queue durable takes as long as moving it.
	ChangeQueue(ctx context.Context, caller api.Caller, vhost string, change mq.QueueChange) error
	// FinishChange stops accepting the queue's former declarations, and returns them.
	FinishChange(ctx context.Context, caller api.Caller, vhost, queue string) ([]mq.FormerDeclaration, error)
	// DeadLetterRouter returns a function that routes the dead letters of a queue through the bindings of v.
	DeadLetterRouter(v *meta.View) func(*meta.Queue) DeadLetterRoute
}

// DeadLetterRoute is where the dead-letter routing key of a queue leads.
type DeadLetterRoute uint8

// The routes of dead letters.
const (
	RouteUnknown DeadLetterRoute = iota // the route depends on each message, or there is no exchange
	RouteToOtherQueue
	RouteToSameQueue // a cycle, which drops a message unless a consumer has rejected it
	RouteToNoQueue
)

// QueueChanges changes queues for one request, which may be a command, an HTTP request or an import.
type QueueChanges struct {
	Changer    QueueChanger
	Explainer  Explainer
	Metadata   Metadata
	Caller     api.Caller
	Visibility *role.Visibility // of the caller
	Removal    Removal
}

// Preview returns what a change would do. It makes all checks of Apply.
func (s QueueChanges) Preview(ctx context.Context, vhost string, change mq.QueueChange) (api.QueueChange, error) {
	before, after, err := s.Changer.PlanChange(ctx, s.Caller, vhost, change)
	if err != nil {
		return api.QueueChange{}, err
	}

	v := s.Metadata.View()
	if v.Queue(vhost, change.Name) == nil { // it was deleted after the plan
		return api.QueueChange{}, meta.NoQueue(vhost, change.Name)
	}
	forecasts := s.Explainer.Forecast(ctx, v, []*meta.Queue{after})
	result := s.describe(v, before, after, forecasts, s.Changer.DeadLetterRouter(v)(after))
	result.Notes = append(result.Notes, notesOnAbsent(before, change.Unset)...)
	return result, nil
}

// notesOnAbsent names the arguments that a change cannot remove. That is no error, because a change may be repeated.
func notesOnAbsent(q *meta.Queue, unset []string) (notes []string) {
	for _, name := range unset {
		_, isSet := q.Args.Get(name)
		_, isInEffect := q.EffectiveArgs().Get(name)
		switch {
		case isSet:
		case isInEffect:
			notes = append(notes, fmt.Sprintf("'%s' is not set on the queue, so there is nothing to remove. It comes from a policy, and stays in effect.", name))
		default:
			notes = append(notes, fmt.Sprintf("'%s' is not set on the queue, so there is nothing to remove.", name))
		}
	}
	return notes
}

// Apply makes a change, and returns what it did.
func (s QueueChanges) Apply(ctx context.Context, vhost string, change mq.QueueChange) (api.QueueChange, error) {
	result, err := s.Preview(ctx, vhost, change)
	if err != nil {
		return result, err
	}

	if err := s.Removal.Bound.checkChange(result); err != nil {
		return result, err
	}

	// Also a change without differences is made: it may be the repetition of one that some leader has not confirmed.
	if err := s.Changer.ChangeQueue(ctx, s.Caller, vhost, change); err != nil {
		return result, err
	}

	s.addOutcome(&result)
	return result, nil
}

// addOutcome completes the preview of a change that has been made since.
func (s QueueChanges) addOutcome(result *api.QueueChange) {
	v := s.Metadata.View()
	if q := v.Queue(result.VHost, result.Name); q != nil {
		result.Former = api.FormerDeclarations(q.Former)
	}

	// The entry can get messages whatever the preview says: dead letters that reach no queue, and those that have arrived since.
	if ids := s.Removal.OfObject(v, meta.TrashedByChange, result.VHost, result.Name); len(ids) > 0 {
		result.Trash = ids[0]
	}
}

// ForImport returns the function with which an import changes its queues. Only administrators can import, and an import
// needs no permissions in a vhost.
func (s QueueChanges) ForImport() definitions.QueueUpdater {
	caller := api.Caller{User: s.Caller.User, Command: true}
	return func(ctx context.Context, vhost string, change mq.QueueChange) error {
		return s.Changer.ChangeQueue(ctx, caller, vhost, change)
	}
}

// PreviewImport returns the effects of an import's policies, and of its changes of existing queues, which follow them.
func (s QueueChanges) PreviewImport(ctx context.Context, plan *definitions.Plan) ([]PolicyChange, []api.QueueChange, error) {
	byPolicies, err := PreviewImport(ctx, s.Explainer, s.Visibility.View, plan)
	if err != nil {
		return nil, nil, err
	}

	updates, err := s.previewUpdates(ctx, plan, byPolicies)
	return byPolicies, updates, err
}

func (s QueueChanges) previewUpdates(ctx context.Context, plan *definitions.Plan, byPolicies []PolicyChange) ([]api.QueueChange, error) {
	next, updates, err := plan.PreviewUpdates(ctx)
	if err != nil || len(updates) == 0 {
		return nil, err
	}

	proposed := make([]*meta.Queue, len(updates))
	for i, u := range updates {
		proposed[i] = u.After
	}
	forecasts := s.Explainer.Forecast(ctx, next, proposed)

	// The forecasts count the present messages, of which the policies remove some first.
	for _, c := range byPolicies {
		q := next.Queue(c.VHost, c.Name)
		if c.Type != "queue" || q == nil {
			continue
		}
		if f, isKnown := forecasts[q.ID]; isKnown {
			f.Removed = max(0, f.Removed-c.Removals.Deleted-c.Removals.DeadLettered)
			forecasts[q.ID] = f
		}
	}

	results := make([]api.QueueChange, len(updates))
	routeOf := s.Changer.DeadLetterRouter(next)
	for i, u := range updates {
		results[i] = s.describe(next, u.Before, u.After, forecasts, routeOf(u.After))
	}
	return results, nil
}

// describe compares two records of a queue. v has the destinations of its dead letters.
func (s QueueChanges) describe(v *meta.View, before, after *meta.Queue, forecasts map[mq.QueueID]api.Forecast, route DeadLetterRoute) api.QueueChange {
	effects := changeEffects{
		view:        v,
		visibility:  s.Visibility,
		before:      before,
		after:       after,
		differences: meta.CompareDeclarations(before.Durable, before.Args, after.Durable, after.Args),
		removals:    removalsOf(v, after, forecasts),
		route:       route,
		isPermanent: s.Removal.Permanent,
	}
	result := api.QueueChange{
		VHost:       after.VHost,
		Name:        after.Name,
		Changes:     []api.Difference{},
		Removed:     effects.removed(),
		RemovedTo:   effects.removedTo(),
		IsUncounted: effects.removals.UnknownQueues > 0,
		Notes:       effects.notes(),
		Former:      api.FormerDeclarations(after.Former),
	}
	for _, d := range effects.differences {
		result.Changes = append(result.Changes, api.Difference{Name: d.Name, Old: api.FieldJSON(d.Old), New: api.FieldJSON(d.New)})
	}
	return result
}
