package recovery

import (
	"context"
	"errors"
	"slices"

	"warren/fsm/meta"
	"warren/mq"
)

// membersMax is the number of survivors that bootstrap a group again after all its replicas were lost. If the
// cluster has more replicas per group, placement adds the others.
const membersMax = 3

// Propose commits operations in one entry, and returns once this node has applied them.
type Propose func(context.Context, ...meta.Op) error

// Finish updates the metadata once the survivors are running. It redeclares the queues that have no replica
// left as empty queues, and removes the lost nodes. Only one survivor calls Finish. An interrupted call can
// be repeated: a queue that was already redeclared has an ID newer than the plan, and is skipped. Once the
// plan is Done, Finish changes nothing.
func (p *Plan) Finish(ctx context.Context, view func() *meta.View, propose Propose) error {
	if p.Done(view()) {
		return nil
	}
	if err := commitDeferred(ctx, view(), propose); err != nil {
		return err
	}
	var initial []mq.NodeID
	for _, id := range p.Survivors[:min(membersMax, len(p.Survivors))] {
		initial = append(initial, mq.NodeID(id))
	}
	for _, o := range p.Groups {
		id := mq.GroupID(o.Group)
		// Mark the group as bootstrapped, so that initial members without a replica wait for o.Alone, the
		// group's only voter. If they bootstrapped the group themselves, they could elect a second leader.
		if pending, _ := view().InitialMembers(id); o.Alone != "" && len(pending) > 0 {
			if err := propose(ctx, meta.MarkGroupStarted(id)); err != nil {
				return err
			}
		}
		if !o.Gone || view().Group(id) == nil {
			continue
		}
		if err := propose(ctx, meta.AddGroup(id, initial)...); err != nil {
			return err
		}
		if view().Site().Role != meta.SitePrimary {
			continue // its definitions cannot change, and it will be copied again or promoted as it is
		}
		for _, q := range slices.Collect(view().QueuesOf(id)) {
			if isDeclaredUpTo(q.ID, p.Metadata+view().Site().IndexOffset) {
				if err := commitAll(ctx, redeclareQueueOps(view(), q), view, propose); err != nil {
					return err
				}
			}
		}
	}
	// The marker also tells a standby that seqs may be used again, so it must precede the step that ends the plan.
	if err := propose(ctx, meta.MarkRecovered(p.Term)); err != nil {
		return err
	}
	var errs []error
	for _, id := range p.Lost {
		if !view().IsForgotten(mq.NodeID(id)) {
			errs = append(errs, propose(ctx, view().ForgetNode(mq.NodeID(id))...))
		}
	}
	return errors.Join(errs...)
}

// Done reports whether Finish has completed, on this node or another. It checks for the last step of Finish:
// the removal of the lost nodes or, if there are none, a marker in the metadata.
func (p *Plan) Done(v *meta.View) bool {
	if len(p.Lost) == 0 {
		return v.IsRecovered(p.Term) || !slices.ContainsFunc(p.Groups, func(o Outcome) bool { return o.Gone || o.Alone != "" })
	}
	return !slices.ContainsFunc(p.Lost, func(id string) bool { return !v.IsForgotten(mq.NodeID(id)) })
}
