package topology

import (
	"context"
	"errors"
	"fmt"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq"
)

// changeAttemptsMax limits how often a change begins again because another one has come first.
const changeAttemptsMax = 8

// relocationAttemptsMax bridges the failure of a node, which stops a relocation until the cluster has noticed it. Each
// attempt can pause the queue's clients.
const relocationAttemptsMax = 3

// ChangePlan has the records of a queue before and after a change.
type ChangePlan struct{ Before, After *meta.Queue }

// Differences lists what the change does to the declaration.
func (p ChangePlan) Differences() []meta.Difference {
	return meta.CompareDeclarations(p.Before.Durable, p.Before.Args, p.After.Durable, p.After.Args)
}

// changesForm reports whether a value is spelled differently afterwards, as "5" instead of 5.
func (p ChangePlan) changesForm() bool {
	_, before := meta.CutGiven(p.Before.Args)
	_, after := meta.CutGiven(p.After.Args)
	return len(meta.CompareDeclarations(true, before, true, after)) > 0
}

// PlanChange checks a change as ChangeQueue does, and changes nothing. The user needs the permissions to declare the
// queue as it would be afterwards.
func (t *Editor) PlanChange(ctx context.Context, change mq.QueueChange) (ChangePlan, error) {
	c, q, err := t.configurableQueue(ctx, change.Name)
	if err != nil {
		return ChangePlan{}, err
	}

	next, err := arguments.ApplyChange(t.meta.View(), q, change)
	if err != nil {
		return ChangePlan{}, err
	}
	if err := t.checkDeadLetter(c, q.Name, next.Args); err != nil {
		return ChangePlan{}, err
	}

	// A policy may have given the queue its dead-letter exchange, which a declaration does not check.
	if deadLettersBacklog(q, next) {
		if err := t.access.Read(c, QueueResource, q.Name); err != nil {
			return ChangePlan{}, err
		}
	}
	return ChangePlan{Before: q, After: next}, nil
}

// deadLettersBacklog reports whether a change may send present messages to other queues.
func deadLettersBacklog(q, next *meta.Queue) bool {
	oldArgs, nextArgs := q.EffectiveArgs(), next.EffectiveArgs()
	removes := meta.HasTighterLimits(oldArgs, nextArgs) || meta.HasLowerDeliveryLimit(oldArgs, nextArgs)
	return removes && arguments.RulesOf(next).DeadLetter
}

// ChangeQueue changes the declaration of a queue. When it returns, every live node and every leader of the queue acts on
// the new one. After an error, the same request completes what is missing.
func (t *Editor) ChangeQueue(ctx context.Context, change mq.QueueChange) (ChangePlan, error) {
	plan, err := t.PlanChange(ctx, change)
	if err != nil {
		return ChangePlan{}, err
	}
	before := t.meta.View()

	// Durability comes first: it is the step that can fail for long, and only a durable queue has a trash.
	makesDurable := !plan.Before.Durable && plan.After.Durable
	if makesDurable {
		if err := t.makeDurable(ctx, plan.After); err != nil {
			return ChangePlan{}, err
		}
	}

	if err := t.commitChange(ctx, plan.Before.ID, change, makesDurable); err != nil {
		if makesDurable {
			return ChangePlan{}, withContext("the queue is durable now, but the rest of the change has failed", err)
		}
		return ChangePlan{}, err
	}

	if err := t.requireCurrentRecord(ctx, plan.Before); err != nil {
		return ChangePlan{}, err
	}
	if t.afterRulesChange == nil || arguments.KeepAcksMs(plan.Before) == 0 {
		return plan, nil
	}
	return plan, t.afterRulesChange(ctx, before, []string{t.identity.VHost})
}

// makeDurable relocates a transient queue to a Raft group. The step that ends the relocation also changes the record.
func (t *Editor) makeDurable(ctx context.Context, q *meta.Queue) (err error) {
	// The relocation outlives an interrupted request, and does not know its author.
	auditAction(ctx, t.meta, meta.Audit{Action: "queue.change", VHost: q.VHost, Name: q.Name, Detail: "copying its messages, to make it durable"})

	for range relocationAttemptsMax {
		if err = t.relocateToRaftGroup(ctx, q); err == nil {
			return t.meta.ReadIndex(ctx)
		}
		if ctx.Err() != nil {
			break
		}
	}
	return withContext("cannot make the queue durable", err)
}

func (t *Editor) relocateToRaftGroup(ctx context.Context, planned *meta.Queue) error {
	v := t.meta.View()
	q := v.QueueByID(planned.ID)
	switch {
	case q == nil:
		return meta.NoQueue(planned.VHost, planned.Name)
	case q.Durable: // by another request, or by an attempt whose response was lost
		return nil
	case q.Leaving != nil && v.Group(q.Leaving.To) != nil: // a repeated request joins the earlier one's relocation
		return t.queues.RelocateQueue(ctx, q, q.Leaving.To)
	}

	group, err := t.placement.GroupFor(ctx, planned.EffectiveArgs())
	if err != nil {
		return err
	}
	return t.queues.RelocateQueue(ctx, q, group)
}

// commitChange applies a change to the latest arguments of a queue.
func (t *Editor) commitChange(ctx context.Context, id mq.QueueID, change mq.QueueChange, madeDurable bool) error {
	for range changeAttemptsMax {
		plan, err := t.PlanChange(ctx, change)
		switch {
		case err != nil:
			return err
		case plan.Before.ID != id:
			return mq.Errorf(mq.NotFound, "queue '%s' in vhost '%s' was deleted during the change", change.Name, t.identity.VHost)
		case len(plan.Differences()) == 0 && !plan.changesForm() && !madeDurable:
			return t.meta.AwaitVisible(ctx, t.meta.View().Index()) // another request may still be making this change
		}

		r, err := t.propose(ctx, meta.QueueChange{ID: id, Was: plan.Before.Args, Args: plan.After.Args, MadeDurable: madeDurable})
		if err != nil || r.Value == true {
			return err
		}
	}
	return mq.Errorf(mq.PreconditionFailed, "other requests keep changing queue '%s' in vhost '%s': try again", change.Name, t.identity.VHost)
}

// withContext says how far a request has come. Users see only the text of an mq.Error, and not what wraps it.
func withContext(progress string, err error) error {
	cause, ok := errors.AsType[*mq.Error](err)
	if !ok {
		return fmt.Errorf("%s: %w", progress, err)
	}

	extended := *cause
	extended.Text = progress + ": " + cause.Text
	return &extended
}

// FinishChange ends the acceptance of a queue's former declarations, and returns them.
func (t *Editor) FinishChange(ctx context.Context, name string) (ended []mq.FormerDeclaration, err error) {
	_, q, err := t.configurableQueue(ctx, name)
	if err != nil {
		return nil, err
	}
	if len(q.Former) == 0 {
		return nil, t.meta.AwaitVisible(ctx, t.meta.View().Index())
	}

	if _, err := t.propose(ctx, meta.QueueAccept{VHost: q.VHost, Name: q.Name}); err != nil {
		return nil, err
	}
	return q.Former, nil
}

// configurableQueue returns the current record of a queue that the user may configure.
func (t *Editor) configurableQueue(ctx context.Context, name string) (meta.Current, *meta.Queue, error) {
	c, err := t.meta.Current(ctx)
	if err != nil {
		return c, nil, err
	}
	if err := t.access.Configure(c, QueueResource, name); err != nil {
		return c, nil, err
	}

	q, err := t.usableQueue(ctx, name)
	return c, q, err
}

// formerUseIntervalMs is the precision of mq.FormerDeclaration.LastUsedMs. It limits the log entries of a program that
// declares its queue before each publish.
const formerUseIntervalMs = 1000

// recordFormerUse records the time of a declaration that is a former one. The declaration succeeds even if that fails.
func (t *Editor) recordFormerUse(ctx context.Context, q *meta.Queue, d *meta.QueueDeclare) {
	i := q.FindFormer(d.Durable, d.Args, t.meta.View().Level())
	if i < 0 {
		return
	}

	former, nowMs := q.Former[i], t.meta.NowMs()
	if max(nowMs-former.LastUsedMs, former.LastUsedMs-nowMs) >= formerUseIntervalMs { // the nodes' clocks may differ
		_, _ = t.meta.ProposeOnce(ctx, meta.QueueUseFormer{ID: q.ID, Durable: former.Durable, Args: former.Args, AtMs: nowMs})
	}
}

// checkDeclaredFormer validates the declaration of a queue that begins with former declarations.
func checkDeclaredFormer(d *meta.QueueDeclare, former []mq.FormerDeclaration) error {
	q := meta.Queue{VHost: d.VHost, Name: d.Name, Former: former}
	if err := q.CheckFormerCount(); err != nil { // a nil *mq.Error is not a nil error
		return err
	}
	return nil
}

// PlanChange is Editor.PlanChange for any queue.
func (o *Operator) PlanChange(ctx context.Context, vhost string, change mq.QueueChange) (ChangePlan, error) {
	return o.Editor(mq.User{}, vhost, true).PlanChange(ctx, change)
}

// ChangeQueue is Editor.ChangeQueue for any queue.
func (o *Operator) ChangeQueue(ctx context.Context, vhost string, change mq.QueueChange) (ChangePlan, error) {
	return o.Editor(mq.User{}, vhost, true).ChangeQueue(ctx, change)
}

// FinishChange is Editor.FinishChange for any queue.
func (o *Operator) FinishChange(ctx context.Context, vhost, name string) ([]mq.FormerDeclaration, error) {
	return o.Editor(mq.User{}, vhost, true).FinishChange(ctx, name)
}
