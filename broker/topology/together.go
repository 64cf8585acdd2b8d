package topology

import (
	"context"
	"iter"
	"slices"
	"time"

	"warren/broker/topology/arguments"
	"warren/broker/topology/exchange"
	"warren/fsm/meta"
	"warren/mq"
)

// Declarations that a client sends without waiting share a commit. They first pass the usual checks in order, each on a
// private View that has the effects of the earlier ones. Their operations are then committed as one meta.Sequence.
//
// That is as safe as one commit for each. A check can be outdated by the time of its commit in both cases, and the state
// machine repeats those that matter. After an operation that it rejects, the sequence has no further effect.

const (
	// togetherMax is the most changes in one commit.
	togetherMax = 256
	// rehearsalTimeout leaves most of a request's time for the commit. The placement of each queue asks a group's leader.
	rehearsalTimeout = time.Second
)

// ChangeTogether executes the first few of some changes in one commit, and returns their replies, which may be none. The
// next change has had no effect, and needs a call of Change, which also reports what is wrong with it.
func (t *Editor) ChangeTogether(ctx context.Context, changes iter.Seq[mq.Op]) (replies []mq.Reply, _ error) {
	c, err := t.meta.Leased(ctx)
	if err != nil || c.View().Level() < meta.LevelSequences {
		return nil, err
	}

	steps := t.rehearse(ctx, c, changes)
	results, err := t.commitSteps(ctx, steps)
	if err != nil {
		t.noteUnsure(steps, err)
		return nil, err
	}

	for _, s := range steps {
		if slices.ContainsFunc(results[:len(s.ops)], func(r meta.Result) bool { return r.Err != nil }) {
			break
		}

		for _, e := range s.events {
			t.meta.Note(e)
		}
		replies, results = append(replies, s.reply), results[len(s.ops):]
	}
	return replies, nil
}

// step is what one change has done in a rehearsal. It has no operations if its object exists.
type step struct {
	ops    []meta.Op // with those that store its audit
	events []mq.Event
	reply  mq.Reply
}

func (t *Editor) noteUnsure(steps []step, err error) {
	for _, s := range steps {
		for _, e := range s.events {
			e.Result, e.Reason = mq.EventUnsure, err.Error()
			t.meta.Note(e)
		}
	}
}

// rehearse returns the steps before the first change that fails, or that needs more than a commit.
func (t *Editor) rehearse(ctx context.Context, c meta.Current, changes iter.Seq[mq.Op]) (steps []step) {
	ctx, cancel := context.WithTimeout(ctx, rehearsalTimeout)
	defer cancel()

	r := &rehearsal{Catalog: t.meta, view: t.meta.View()}
	editor := *t
	editor.meta = r

	ops, bytes := 0, 0
	for change := range changes {
		isFull := len(steps) == togetherMax || ops >= meta.OpsMax/2 || bytes >= maxChangeBytes/2
		if isFull || !editor.needsOnlyCommit(change) {
			break
		}

		reply, err := editor.change(ctx, c, change)
		if err != nil || ctx.Err() != nil {
			break
		}

		r.step.reply = reply
		ops, bytes = ops+len(r.step.ops), bytes+len(meta.AppendOps(nil, r.step.ops...))
		steps, r.step = append(steps, r.step), step{}
	}
	return steps
}

// needsOnlyCommit reports whether a change belongs in the log, and is complete once it is committed.
func (t *Editor) needsOnlyCommit(change mq.Op) bool {
	v := t.meta.View()
	switch change := change.(type) {
	case mq.QueueDeclare:
		change.Name = Clean(change.Name)
		isNew := !change.Passive && change.Name != "" && v.Queue(t.identity.VHost, change.Name) == nil
		return isNew && !meta.DeclaresStream(t.argsWithDefaultType(change))
	case mq.ExchangeDeclare:
		return true
	case mq.QueueBind:
		_, isUnlogged := v.ReservationOf(v.Queue(t.identity.VHost, Clean(change.Queue)))
		return !isUnlogged && t.hasPlainBindings(change.Exchange)
	case mq.ExchangeBind:
		return t.hasPlainBindings(change.Source)
	}
	return false
}

// hasPlainBindings is false if a new binding of an exchange gets messages, or replaces other bindings.
func (t *Editor) hasPlainBindings(name string) bool {
	x, err := t.lookupExchange(Clean(name))
	return err == nil && x.Type != arguments.HistoryExchange && arguments.RoutedAs(x) != exchange.JMSTopic
}

// commitSteps returns the results of the steps' operations, once every live node has them and the objects that existed.
func (t *Editor) commitSteps(ctx context.Context, steps []step) ([]meta.Result, error) {
	var ops []meta.Op
	for _, s := range steps {
		ops = append(ops, s.ops...)
	}

	switch {
	case len(steps) == 0:
		return nil, nil
	case len(ops) == 0:
		return nil, t.meta.AwaitVisible(ctx, t.meta.View().Index())
	}

	ops = slices.Insert(ops, 0, meta.Op(meta.Sequence{Count: uint64(len(ops))}))
	results, err := retryWhileStale(func() ([]meta.Result, error) { return t.meta.ProposeOnce(ctx, ops...) })
	if err != nil {
		return nil, err
	}
	return results[1:], nil
}

// rehearsal is a Catalog that commits nothing.
type rehearsal struct {
	Catalog

	view *meta.View
	step step // the current one
}

func (r *rehearsal) View() *meta.View { return r.view }

// AwaitVisible is left to commitSteps.
func (*rehearsal) AwaitVisible(context.Context, uint64) error { return nil }

func (r *rehearsal) Note(e mq.Event) { r.step.events = append(r.step.events, e) }

func (r *rehearsal) ProposeOnce(_ context.Context, ops ...meta.Op) (results []meta.Result, _ error) {
	for _, op := range ops {
		// If another client creates the queue first, this becomes a redeclaration, which must ask the queue's leader.
		if _, declaresQueue := op.(meta.QueueDeclare); declaresQueue {
			ref := r.view.RefOf(op)
			r.step.ops = append(r.step.ops, meta.IfVersion{Ref: ref, Version: r.view.Version(ref)})
		}
		r.step.ops = append(r.step.ops, op)
	}

	r.view, results = r.view.Rehearse(ops...)
	return results, nil
}
